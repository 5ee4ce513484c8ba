//! Several hosts in the broker's URL. Each host is a proxy in front of the same server.

use std::net::SocketAddr;

use nuncio::broker::connection::connect;
use nuncio::broker::pool::close_connection;
use nuncio::domain::phase::Phase::Sent;
use serde_json::Value;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

use super::sms;
use crate::harness::{Config, Flow, Proxy, WAIT_TIMEOUT, World};

async fn two_hosts(world: &World) -> [Proxy; 2] {
    let url = &world.broker.url;
    [Proxy::for_url(url).await, Proxy::for_url(url).await]
}

pub(crate) fn with_hosts(config: &Config, hosts: [SocketAddr; 2]) -> Config {
    let mut config = config.clone().broker_via(hosts[0]);
    let url = config.broker_url().to_string();
    let both = url.replace(&hosts[0].to_string(), &format!("{},{}", hosts[0], hosts[1]));
    config.whole = Some(config.toml().replace(&url, &both));
    config
}

fn broker_settings(config: &Config) -> nuncio::config::Broker {
    let config = nuncio::config::parse("nuncio.toml", &config.toml(), &|_| None);
    config.expect("valid").broker
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_are_spread_over_the_hosts() {
    let world = World::new().await;
    let hosts = two_hosts(&world).await;
    let config = with_hosts(&sms(&world), hosts.each_ref().map(|host| host.address));
    let broker = broker_settings(&config);
    for _ in 0..40 {
        let connection = connect(&broker, "test").await.expect("connected");
        assert!((1..=10).contains(&connection.configuration().heartbeat()));
        close_connection(&connection).await;
        if hosts.iter().all(|host| host.connections() > 0) {
            return;
        }
    }
    panic!("one host got every connection");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_host_is_skipped_and_its_socket_is_closed() {
    let world = World::new().await;
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let working = Proxy::for_url(&world.broker.url).await;
    let hosts = [silent.local_addr().expect("bound"), working.address];
    let broker = broker_settings(&with_hosts(&sms(&world), hosts));
    let connecting = async {
        for _ in 0..60 {
            close_connection(&connect(&broker, "test").await.expect("connected")).await;
        }
    };
    let closed = async {
        let (mut socket, _) = silent.accept().await.expect("a client");
        let _ = socket.read_to_end(&mut Vec::new()).await;
    };
    tokio::select! {
        () = connecting => panic!("the socket to the silent host is still open"),
        closed = tokio::time::timeout(WAIT_TIMEOUT, closed) => closed.expect("closed"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_fails_over_when_its_host_dies_and_when_it_hangs() {
    let world = World::new().await;
    let [first, second] = two_hosts(&world).await;
    let mut plain = sms(&world);
    let publisher = world.publisher(&plain).await;
    plain.broker_url().set_query(Some("heartbeat=2"));
    let config = with_hosts(&plain, [first.address, second.address]);
    second.set_flow(Flow::Refuse);
    let worker = world.start(&config).await;

    second.set_flow(Flow::Pass);
    first.set_flow(Flow::Refuse);
    first.cut();
    publisher.send("sms", "after-death").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);

    // A hung node's cluster would give its deliveries to another consumer. Here the server does, after its heartbeats.
    first.set_flow(Flow::Pass);
    second.set_flow(Flow::Hold);
    publisher.send("sms", "after-hang").await;
    assert!(
        world
            .wait_until_terminal(2)
            .await
            .iter()
            .all(|row| row.phase == Sent)
    );
    second.cut();
    worker.stop().await;
    world.audit(&plain).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_use_a_working_host_and_check_names_the_other() {
    let world = World::new().await;
    let [up, down] = two_hosts(&world).await;
    down.set_flow(Flow::Refuse);
    let config = with_hosts(&sms(&world), [down.address, up.address]);
    let publish = "publish --channel sms --key k --to +442079460018 --text a";
    let publish: Vec<&str> = publish.split(' ').collect();
    let published = world.nuncio(&config, &publish).await;
    assert_eq!(published.code, Some(0), "{published:?}");

    let checked = world.nuncio(&config, &["check", "--json"]).await;
    assert_eq!(checked.code, Some(1), "{checked:?}");
    let report: Value = serde_json::from_str(&checked.stdout).expect("JSON");
    let tests = report["tried"].as_array().expect("tests").iter();
    let failed = tests.filter(|test| test["ok"] == false);
    let failed: Vec<_> = failed.map(|test| test["what"].clone()).collect();
    assert_eq!(failed, [format!("the broker host {}", down.address)]);

    up.set_flow(Flow::Refuse);
    let failed = world.nuncio(&config, &publish).await;
    assert_eq!(failed.code, Some(1));
    for host in [up, down] {
        let address = host.address.to_string();
        assert!(failed.stderr.contains(&address), "{failed:?}");
    }
}
