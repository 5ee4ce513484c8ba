//! TLS to the broker, with a private certificate authority.

use std::sync::{Arc, Mutex};

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use url::Url;

use crate::harness::tls::{CertificateAuthority, Clients, before};
use crate::harness::wording::lines_with;
use crate::harness::{Channel, Config, Supports, World};
use crate::intake::broker::hosts::with_hosts;

/// A configuration with the broker behind a TLS proxy that requires a client certificate from `authority`.
async fn behind_tls(world: &World, authority: &CertificateAuthority) -> Config {
    let server = Arc::new(Mutex::new(authority.server(2100, Clients::Certified)));
    let broker = world.broker.url.socket_addrs(|| Some(5672));
    let address = before(broker.expect("the host has an address")[0], server).await;
    let mut config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing))
        .broker_via(address);
    let url = config.broker_url().as_str().replacen("amqp:", "amqps:", 1);
    *config.broker_url() = Url::parse(&url).expect("a URL");
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_uses_the_certificates_named_in_the_broker_url() {
    let world = World::new().await;
    let authority = CertificateAuthority::new();
    let mut config = behind_tls(&world, &authority).await;
    let folder = world.file(&config).with_extension("certificates");
    std::fs::create_dir(&folder).expect("a new folder");
    let file = |name: &str, pem: &str| {
        let path = folder.join(name);
        std::fs::write(&path, pem).expect("a file");
        path.to_str().expect("a UTF-8 path").to_owned()
    };
    let ca = file("ca.pem", &authority.pem);
    let client_certificate = file("client.pem", &authority.certificate(2100));

    let refused = world.nuncio(&config, &["check"]).await;
    assert!(refused.code != Some(0), "{refused:?}");
    assert!(
        (refused.stdout.clone() + &refused.stderr).contains("?cacertfile="),
        "{refused:?}"
    );

    config
        .broker_url()
        .query_pairs_mut()
        .append_pair("cacertfile", &ca)
        .append_pair("certfile", &client_certificate);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    publisher.send("sms", "order-1").await;
    let rows = world.wait_until_terminal(1).await;
    assert_eq!(rows[0].phase, Phase::Sent, "{rows:#?}");
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_an_unreadable_certificate_file() {
    let world = World::new().await;
    let mut config = behind_tls(&world, &CertificateAuthority::new()).await;
    let mut pairs = config.broker_url().query_pairs_mut();
    pairs.append_pair("cacertfile", "/nowhere/ca.pem");
    drop(pairs);
    let refused = world.nuncio(&config, &["check"]).await;
    assert!(refused.code != Some(0), "{refused:?}");
    insta::assert_snapshot!(lines_with(&(refused.stdout + &refused.stderr), "/nowhere/ca.pem"), @"failed the broker: cacertfile in the broker's URL, /nowhere/ca.pem: No such file or directory (os error 2)");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_host_is_reached_over_tls() {
    let world = World::new().await;
    let authority = CertificateAuthority::new();
    let mut config = behind_tls(&world, &authority).await;
    let mut other = behind_tls(&world, &authority).await;
    for (name, pem) in [
        ("cacertfile", authority.pem.clone()),
        ("certfile", authority.certificate(2100)),
    ] {
        let path = world.file(&config).with_extension(name);
        std::fs::write(&path, pem).expect("a file");
        let mut pairs = config.broker_url().query_pairs_mut();
        pairs.append_pair(name, path.to_str().expect("UTF-8"));
    }
    let address = |url: &Url| url.socket_addrs(|| None).expect("an address")[0];
    let hosts = [address(config.broker_url()), address(other.broker_url())];
    let checked = world.nuncio(&with_hosts(&config, hosts), &["check"]).await;
    assert_eq!(checked.code, Some(0), "{checked:?}");
    for host in hosts {
        assert!(checked.stdout.contains(&host.to_string()), "{checked:?}");
    }
}
