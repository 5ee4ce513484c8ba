//! STARTTLS, implicit TLS and certificates.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use super::*;
use crate::harness::tls::CertificateAuthority;

/// The paths of a certificate and its key in the world's folder, and the setting that names them.
fn files(world: &World) -> ([PathBuf; 2], String) {
    let beside = world.file(&world.config());
    let [certificate, key] = ["chain.pem", "key.pem"].map(|name| beside.with_file_name(name));
    let setting = format!("tls = {{ certificate = {certificate:?}, key = {key:?} }}");
    ([certificate, key], setting)
}

/// Replaces a file atomically.
fn write(path: &Path, pem: &str) {
    std::fs::write(path.with_extension("new"), pem).unwrap();
    std::fs::rename(path.with_extension("new"), path).unwrap();
}

#[tokio::test]
async fn off_loopback_mail_needs_a_login_and_a_login_needs_tls() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let (authority, (paths, tls)) = (CertificateAuthority::new(), files(&world));
    let pem = authority.certificate(2999);
    paths.iter().for_each(|path| write(path, &pem));
    let smtp =
        format!("listen = \"0.0.0.0:0\"\nlisten_tls = \"127.0.0.1:0\"\nchannel = \"mail\"\n{tls}");
    let config = config(&world, &relay, &smtp);
    let mut worker = world.start_with_roles(&config, "intake").await;

    let port = worker.smtp_address(false).await.port();
    let public = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut client = SmtpClient::connect(public).await.unwrap();
    let offered = client.command("EHLO app").await.unwrap().text;
    assert!(offered.contains("STARTTLS") && !offered.contains("AUTH"));
    assert_eq!(client.log_in("mail", "secret").await.unwrap().code, 538);
    assert_eq!(client.begin(FROM, &[ANN]).await.unwrap().code, 530);
    expect(&mut client, &[("STARTTLS\r\nQUIT", "220 ")]).await;

    let mut client = client.encrypt(&authority.client()).await.unwrap();
    let offered = client.command("EHLO app").await.unwrap().text;
    assert!(offered.contains("AUTH") && !offered.contains("STARTTLS"));
    assert_eq!(client.begin(FROM, &[ANN]).await.unwrap().code, 530);
    assert_eq!(client.log_in("mail", "secret").await.unwrap().code, 235);
    let reply = client.send(FROM, &[ANN], &email("a", "Hi")).await.unwrap();
    assert_eq!(reply.code, 250, "{reply:?}");

    let client = SmtpClient::open(worker.smtp_address(true).await)
        .await
        .unwrap();
    let mut client = client.encrypt(&authority.client()).await.unwrap();
    assert_eq!(client.reply().await.unwrap().code, 220);
    let reply = client.send(FROM, &[ANN], &email("b", "Hi")).await.unwrap();
    assert_eq!(reply.code, 250, "{reply:?}");
}

#[tokio::test]
async fn opting_out_of_tls_still_needs_a_login() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let config = config(
        &world,
        &relay,
        "listen = \"0.0.0.0:0\"\nrequire_tls = false",
    );
    let mut worker = world.start_with_roles(&config, "intake").await;
    let port = worker.smtp_address(false).await.port();
    let mut client = SmtpClient::connect((Ipv4Addr::LOCALHOST, port).into())
        .await
        .unwrap();
    assert_eq!(client.begin(FROM, &[ANN]).await.unwrap().code, 530);
    assert_eq!(client.log_in("mail", "wrong").await.unwrap().code, 535);
    assert_eq!(client.log_in("mail", "secret").await.unwrap().code, 235);
    let reply = client.send(FROM, &[ANN], &email("a", "Hi")).await.unwrap();
    assert_eq!(reply.code, 250, "{reply:?}");
}

#[tokio::test]
async fn a_renewed_certificate_is_served_once_its_key_matches() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let (old, new) = (CertificateAuthority::new(), CertificateAuthority::new());
    let ([certificate, key], tls) = files(&world);
    let (first, renewed) = (old.certificate(2999), new.certificate(2999));
    write(&certificate, &first);
    write(&key, &first);
    let config = config(
        &world,
        &relay,
        &format!("listen_tls = \"127.0.0.1:0\"\n{tls}"),
    );
    let mut worker = world.start_with_roles(&config, "intake").await;
    let address = worker.smtp_address(true).await;
    let is_signed_by = async |authority: &CertificateAuthority| {
        let client = SmtpClient::open(address).await.unwrap();
        client.encrypt(&authority.client()).await.is_ok()
    };

    write(&certificate, &renewed);
    worker
        .wait_for_log("keeping the previous SMTP certificate")
        .await;
    assert!(is_signed_by(&old).await);
    write(&key, &renewed);
    worker.wait_for_log("loaded a new SMTP certificate").await;
    assert!(is_signed_by(&new).await && !is_signed_by(&old).await);
}

#[tokio::test]
async fn check_and_run_report_an_unusable_certificate() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let (authority, ([certificate, key], tls)) = (CertificateAuthority::new(), files(&world));
    let config = config(&world, &relay, &format!("{LOCAL}\n{tls}"));
    let (valid, expired) = (authority.certificate(2999), authority.certificate(2021));
    let pair = rcgen::KeyPair::generate().unwrap();
    let mut expiring = rcgen::CertificateParams::default();
    expiring.not_after =
        (std::time::SystemTime::now() + std::time::Duration::from_hours(13 * 24)).into();
    let expiring = expiring.self_signed(&pair).unwrap().pem() + &pair.serialize_pem();
    for (chain_pem, key_pem, expected) in [
        (&valid, &valid, "ok       the SMTP certificate and its key"),
        (
            &expiring,
            &expiring,
            "warning  the SMTP certificate expires at",
        ),
        (&expired, &expired, "and its key: it expired at 2021-01-01"),
        (&valid, &expired, "cannot be used with the certificate"),
    ] {
        write(&certificate, chain_pem);
        write(&key, key_pem);
        let check = world.nuncio(&config, &["check"]).await;
        assert!(check.stdout.contains(expected), "{check:?}");
    }
    let run = world.nuncio(&config, &["run"]).await;
    assert_eq!(run.code, Some(64), "{run:?}");
    assert!(run.stderr.contains("intake.smtp.tls: the key"), "{run:?}");
}

#[tokio::test]
async fn failed_handshakes_are_logged_with_their_cause_and_probes_are_not() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let (authority, (paths, tls)) = (CertificateAuthority::new(), files(&world));
    let pem = authority.certificate(2999);
    paths.iter().for_each(|path| write(path, &pem));
    let config = config(
        &world,
        &relay,
        &format!("listen_tls = \"127.0.0.1:0\"\n{tls}"),
    );
    let mut worker = world.start_with_roles(&config, "intake").await;
    let address = worker.smtp_address(true).await;
    drop(SmtpClient::open(address).await.unwrap());
    let client = SmtpClient::open(address).await.unwrap();
    assert!(
        client
            .encrypt(&CertificateAuthority::new().client())
            .await
            .is_err()
    );
    worker.wait_for_log("the TLS handshake failed: ").await;
    let log = worker.stop().await.stderr;
    assert_eq!(super::refusals::logged(&log, "tls_handshake"), 1, "{log}");
}
