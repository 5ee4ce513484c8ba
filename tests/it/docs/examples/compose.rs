//! The configuration and the commands of compose.yaml, without containers.

use nuncio::domain::phase::Phase::Sent;

use super::first_steps::{directory, run_step};
use crate::harness::World;

const COMPOSE: &str = include_str!("../../../../compose.yaml");
const CONFIG: &str = include_str!("../../../../examples/compose.toml");

#[test]
fn compose_publishes_each_listener_on_loopback() {
    for rest in CONFIG.split("listen = \"0.0.0.0:").skip(1) {
        let (port, _) = rest.split_once('"').unwrap();
        assert!(
            COMPOSE.contains(&format!("\"127.0.0.1:{port}:{port}\"")),
            "{port}"
        );
    }
}

#[tokio::test]
async fn the_compose_commands_send_a_text_and_an_email_and_the_token_opens_the_console() {
    let world = World::new().await;
    let mut config = world.config();
    let mut text = CONFIG.replace("sandbox:8025", &world.sandbox.address.to_string());
    for port in [8080, 8082, 8083] {
        text = text.replace(&format!("0.0.0.0:{port}"), "127.0.0.1:0");
    }
    for name in ["sms-otp", "sms", "email"] {
        let table = format!("[channels.{name}]\n");
        text = text.replace(
            &table,
            &format!("{table}queue = {:?}\n", config.queue(name)),
        );
    }
    config.whole = Some(format!(
        "{text}\n[database]\nurl = \"{}\"\n[broker]\nurl = \"{}\"\nexchange = \"{}\"\n",
        world.database.url,
        world.broker.url,
        config.exchange()
    ));
    let mut worker = world.spawn(&config, &[]);
    let address = |line: String| line.split_once("address=").unwrap().1.trim().to_owned();
    let intake = address(worker.wait_for_log("listening for notifications").await);
    let console = address(worker.wait_for_log("console listening").await);
    worker.ready().await;

    let directory = directory(&world);
    let variables = [("NUNCIO_CONFIG", world.file(&config).display().to_string())];
    let compose = COMPOSE
        .replace("docker compose exec worker ", "")
        .replace("curl 127.0.0.1:8082", &format!("curl --fail {intake}"));
    let mut commands = compose.lines().filter_map(|it| it.strip_prefix("#   "));
    assert_eq!(commands.next(), Some("docker compose up --build"));
    for (command, sent) in commands.zip([1, 1, 2]) {
        run_step(&directory, command, &variables).await;
        let rows = world.wait_until_terminal(sent).await;
        assert!(rows.iter().all(|row| row.phase == Sent), "{command}");
    }
    assert_eq!(world.sandbox.summary().await["sent"], 2);
    let overview =
        format!("curl --fail -H 'Authorization: Bearer nuncio-trial' {console}/start.json");
    run_step(&directory, &overview, &[]).await;
    worker.stop().await;
}
