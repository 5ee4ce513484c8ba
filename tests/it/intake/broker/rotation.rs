//! Rotating the user and password in a `file:` broker URL.

use nuncio::domain::phase::Phase;

use super::{IsolatedWorld, sms};
use crate::harness::rabbitmqctl::{add_user, delete_user, rabbitmqctl};
use crate::harness::wait_until;

#[tokio::test(flavor = "multi_thread")]
async fn every_connection_takes_a_rotated_login_and_a_refused_one_keeps_the_last() {
    let isolated = IsolatedWorld::new().await;
    let world = &isolated.world;
    let [first, second] = ["first", "second"].map(|it| format!("{}{it}", world.broker.prefix));
    for user in [&first, &second] {
        add_user(world, user, "MARK1").await;
    }
    let mut config = sms(world);
    config.end = "[events]\n[console]\nlisten = \"127.0.0.1:0\"\n".into();
    let publisher = world.publisher(&config).await;
    let url = config.broker_url().clone();
    let file = world.file(&config).with_file_name("broker-url");
    let write = |user: &str, password: &str| {
        let mut url = url.clone();
        url.set_username(user).unwrap();
        url.set_password(Some(password)).unwrap();
        std::fs::write(file.with_extension("new"), url.as_str()).unwrap();
        std::fs::rename(file.with_extension("new"), &file).unwrap();
    };
    let reference = format!("file:{}", file.display());
    config.whole = Some(config.toml().replace(url.as_str(), &reference));
    let disconnect = async || rabbitmqctl(&["close_all_user_connections", &first, "test"]).await;
    let send = async |key: &str| {
        publisher.send("sms", key).await;
        wait_until(&format!("{key} is sent"), async || {
            (world.find("sms", key).await?.phase == Phase::Sent).then_some(())
        })
        .await;
    };
    write(&first, "MARK1");
    let mut worker = world
        .start_with_roles(&config, "worker,events,console")
        .await;

    rabbitmqctl(&["change_password", &first, "MARK2"]).await;
    write(&first, "MARK2");
    disconnect().await;
    send("new-password").await;

    write(&second, "WRONG-MARK");
    disconnect().await;
    worker.wait_for_log("the new login is refused").await;
    send("wrong-password").await;

    write(&second, "MARK1");
    // This also closes the user's connections.
    delete_user(&first).await;
    send("new-user").await;
    wait_until("all connections are back", async || {
        let listed = rabbitmqctl(&["list_connections", "user", "client_properties"]).await;
        let own = String::from_iter(listed.lines().filter(|it| it.starts_with(&second)));
        ["nuncio sms", "nuncio events", "nuncio console"]
            .iter()
            .all(|name| own.contains(name))
            .then_some(())
    })
    .await;
    assert!(!worker.stop().await.stderr.contains("MARK"));
    delete_user(&second).await;
}
