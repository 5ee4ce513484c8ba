//! `nuncio check` as the first step of an upgrade.

use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::{Channel, Supports, World};

#[tokio::test]
async fn check_warns_of_a_pending_migration_and_of_older_processes() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let worker = world.start(&config).await;
    let warnings = async || {
        let check = world.nuncio(&config, &["check"]).await;
        assert_eq!(check.code, Some(0), "{check:?}");
        let lines = check
            .stdout
            .lines()
            .filter(|it| it.contains("keys must wait"));
        Vec::from_iter(lines).join("\n")
    };
    assert_eq!(warnings().await, "");
    worker.stop().await;

    let as_before_an_upgrade = "
        insert into process (id, host, pid, version, schema_version, roles, started_at, seen_at)
        select host, host, 1, version, schema, 'worker', now(), now() + interval '1 hour'
        from (values ('by-schema', '99.0.0', 95), ('by-version', '0.5.0', 9999), ('newer', '99.0.0', 9999))
            as p (host, version, schema);
        delete from nuncio_migration where version = (select max(version) from nuncio_migration)";
    sqlx::raw_sql(as_before_an_upgrade)
        .execute(&world.database.pool)
        .await
        .unwrap();
    let found = warnings().await;
    for part in [
        "`nuncio migrate`",
        "running: by-schema (pid 1), by-version (pid 1).",
    ] {
        assert!(found.contains(part), "{found}");
    }
}
