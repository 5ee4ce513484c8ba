//! Rotating the password in a `file:` URL.

use nuncio::domain::phase::Phase;

use super::privileges::sms;
use crate::harness::{Server, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn a_rotated_password_needs_no_restart_and_another_user_is_refused() {
    let (mut world, server) = tokio::join!(World::with_short_intervals(), Server::primary());
    let _route = server.host(&mut world).await;
    let execute = async |sql: &'static str| {
        sqlx::raw_sql(sql)
            .execute(&world.database.pool)
            .await
            .unwrap();
    };
    execute("create role app superuser login password 'first'").await;
    server.require_password("app").await;
    let mut config = sms(&world);
    let file = world.file(&config).with_file_name("database-url");
    let write = |login: &str| {
        let url = world.database.url.as_str().replace("postgres@", login);
        std::fs::write(file.with_extension("new"), url).unwrap();
        std::fs::rename(file.with_extension("new"), &file).unwrap();
    };
    write("app:first@");
    let reference = format!("file:{}", file.display());
    config.end = format!("[outbox.shop]\nurl = \"{reference}\"\n");
    config.whole = Some(
        config
            .toml()
            .replace(world.database.url.as_str(), &reference),
    );
    let installed = world
        .nuncio(&config, &["outbox", "install", "--apply", "shop"])
        .await;
    assert_eq!(installed.code, Some(0), "{installed:?}");
    let mut worker = world.start_with_roles(&config, "worker,outbox").await;

    execute("alter role app password 'PW/MARK'").await;
    write("app:PW%2FMARK@");
    wait_until("both URLs are reloaded", async || {
        (world.count_log_lines("secrets reloaded") == 2).then_some(())
    })
    .await;
    write("postgres:other@");
    worker
        .wait_for_log("differs in more than a new password")
        .await;
    execute("select pg_terminate_backend(pid, 60000) from pg_stat_activity where usename = 'app'")
        .await;
    execute(r#"insert into nuncio.outbox (channel, key, message) values ('sms', 'a', '{"to": "+442079460018", "text": "Hi"}')"#).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    let users =
        "select distinct usename::text from pg_stat_activity where application_name like 'nuncio%'";
    let users: Vec<String> = sqlx::query_scalar(users)
        .fetch_all(&world.database.pool)
        .await
        .unwrap();
    assert_eq!(users, ["app"]);
    assert!(!worker.stop().await.stderr.contains("MARK"));
}
