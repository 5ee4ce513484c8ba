//! TLS to the database, and the other parameters of its URL.

use std::net::SocketAddr;

use nuncio::ledger::Ledger;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::privileges::sms;
use crate::harness::World;
use crate::harness::tls::{CertificateAuthority, Clients};

/// Terminates TLS in front of the world's database, on this loopback address.
async fn serve(world: &World, ip: &str, acceptor: TlsAcceptor) -> SocketAddr {
    let server = world
        .database
        .url
        .socket_addrs(|| Some(5432))
        .expect("an address");
    let listener = TcpListener::bind((ip, 0)).await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let (acceptor, server) = (acceptor.clone(), server.clone());
            tokio::spawn(async move {
                let _ssl_request = client.read_u64().await?;
                client.write_all(b"S").await?;
                let mut client = acceptor.accept(client).await?;
                copy_bidirectional(&mut client, &mut TcpStream::connect(&server[..]).await?).await
            });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn sslrootcert_system_verifies_the_server_with_the_systems_authorities() {
    let world = World::new().await;
    let (issuer, other) = (CertificateAuthority::new(), CertificateAuthority::new());
    let address = serve(&world, "127.0.0.1", issuer.server(2999, Clients::All)).await;
    let mut config = sms(&world).database_via(address);
    let roots = world.file(&config).with_extension("pem");
    for (query, variable) in [
        ("sslrootcert=system", None),
        ("sslmode=verify-full&sslrootcert=system", None),
        ("", Some(("PGSSLROOTCERT", "system".to_owned()))),
    ] {
        config.database_url().set_query(Some(query));
        let mut variables = vec![("SSL_CERT_FILE", roots.display().to_string())];
        variables.extend(variable);
        for (trusted, connects) in [(&issuer, true), (&other, false)] {
            std::fs::write(&roots, &trusted.pem).unwrap();
            let ended = world.nuncio_with(&config, &["workers"], &variables).await;
            assert_eq!(ended.code == Some(0), connects, "{query}: {ended:?}");
            assert_eq!(
                ended.stderr.contains("invalid peer certificate"),
                !connects,
                "{ended:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_connection_reads_the_certificate_files_again() {
    let world = World::new().await;
    let (issuer, other) = (CertificateAuthority::new(), CertificateAuthority::new());
    let address = serve(&world, "127.0.0.1", issuer.server(2999, Clients::All)).await;
    let mut config = sms(&world).database_via(address);
    let roots = world.file(&config).with_extension("pem");
    let query = format!("sslmode=verify-full&sslrootcert={}", roots.display());
    config.database_url().set_query(Some(&query));
    let ledger = Ledger::open(config.database_url().as_str()).unwrap();
    for (trusted, connects) in [(&issuer, true), (&other, false), (&issuer, true)] {
        std::fs::write(&roots, &trusted.pem).unwrap();
        let result = ledger.connect().await;
        assert_eq!(result.is_ok(), connects, "{result:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hostaddr_is_connected_to_and_the_host_is_verified() {
    let world = World::new().await;
    let issuer = CertificateAuthority::new();
    // The certificate is for 127.0.0.1.
    let address = serve(&world, "127.0.0.2", issuer.server(2999, Clients::All)).await;
    let roots = world.file(&sms(&world)).with_extension("pem");
    std::fs::write(&roots, &issuer.pem).unwrap();
    let query = format!(
        "hostaddr=127.0.0.2&sslmode=verify-full&sslrootcert={}",
        roots.display()
    );
    for (host, connects) in [("127.0.0.1", true), ("localhost", false)] {
        let mut config = sms(&world).database_via(address);
        let url = config.database_url();
        url.set_host(Some(host)).unwrap();
        url.set_query(Some(&query));
        let mut with_outbox = sms(&world);
        with_outbox.end = format!("[outbox.shop]\nurl = \"{url}\"\nschema = \"shop\"\n");
        let install = ["outbox", "install", "--apply", "shop"];
        for ended in [
            world.nuncio(&config, &["workers"]).await,
            world.nuncio(&with_outbox, &install).await,
        ] {
            assert_eq!(ended.code == Some(0), connects, "{host}: {ended:?}");
            let is_refused = ended.stderr.contains("not valid for name \"localhost\"");
            assert_eq!(is_refused, !connects, "{host}: {ended:?}");
        }
    }
}

#[tokio::test]
async fn check_and_run_name_ignored_parameters_without_their_values() {
    let world = World::new().await;
    let mut config = sms(&world);
    let mut outbox = world.database.url.clone();
    outbox
        .query_pairs_mut()
        .append_pair("oauth_client_secret", "MARK");
    config.end = format!("[outbox.shop]\nurl = \"{outbox}\"\nschema = \"shop\"\n");
    config
        .database_url()
        .query_pairs_mut()
        .append_pair("sslpassword", "MARK");

    // The outbox is not installed, so the process never becomes ready.
    let mut worker = world.spawn(&config, &[]);
    worker.wait_for_log("outbox.shop.url").await;
    worker.wait_for_log("started").await;
    for ended in [world.nuncio(&config, &["check"]).await, worker.stop().await] {
        let output = ended.stdout + &ended.stderr;
        for warning in [
            "database.url: the parameter \"sslpassword\" is not supported",
            "outbox.shop.url: the parameter \"oauth_client_secret\" is not supported",
        ] {
            assert!(output.contains(warning), "{output}");
        }
        assert!(!output.contains("MARK"), "{output}");
    }
}

#[tokio::test]
async fn a_malformed_line_of_the_password_file_is_not_logged() {
    let world = World::new().await;
    let mut config = sms(&world);
    // sqlx reads the file only for a URL without a password.
    let password = config.database_url().password().map(str::to_owned);
    config.database_url().set_password(None).unwrap();
    let file = world.folder().join("pgpass");
    let lines = format!("*:*:MARK\n*:*:*:*:{}\n", password.unwrap_or_default());
    std::fs::write(&file, lines).unwrap();
    std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let environment = [("PGPASSFILE", file.display().to_string())];
    let mut worker = world.spawn_with(&config, &[], &environment);
    worker.ready().await;
    let log = worker.stop().await.stderr;
    assert!(!log.contains("MARK"), "{log}");
}
