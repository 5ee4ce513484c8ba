//! After the migration, neither the statements nor the dumps of an earlier release work on the ledger.

use regex::Regex;
use sqlx::{AssertSqlSafe, Executor as _, SqlSafeStr as _};

use crate::harness::releases::{FIRST, PREVIOUS, RELEASES};
use crate::harness::{World, execute};

const REMEDY: &str = "restore the dump into an empty database";
const EMPTY: &str = "drop schema public cascade; create schema public";

/// The SQLSTATE with which preparing each statement fails.
async fn prepare(world: &World, statements: &[String]) -> Vec<Option<String>> {
    let mut session = world.database.session().await;
    let mut codes = Vec::new();
    for statement in statements {
        let text = AssertSqlSafe(statement.clone()).into_sql_str();
        let error = session.prepare(text).await.err();
        codes.push(error.map(|error| error.as_database_error().unwrap().code().unwrap().into()));
    }
    codes
}

#[tokio::test]
async fn no_claim_takeover_or_heartbeat_of_an_earlier_release_works_after_the_migration() {
    // Each precedes a request, takes a row over, or lets a process become ready.
    let is_fenced = Regex::new(
        r"(?s)into entry.*into claim_batch|update entry.*sends \+ 1|stale as.*update entry|update heartbeat set|^select ledger_is",
    )
    .unwrap();
    for release in RELEASES {
        let world = World::new().await;
        release.restore(&world).await;
        let mut statements: Vec<String> =
            serde_json::from_str(&release.read("queries.json")).unwrap();
        statements.retain(|statement| is_fenced.is_match(statement));
        assert!(statements.len() >= 3, "{}", release.commit);
        let mut results = prepare(&world, &statements).await.into_iter();
        assert!(results.all(|code| code.is_none()), "{}", release.commit);

        let ledger = crate::harness::ledger::open(&world, 1);
        ledger.migrate().await.unwrap();
        for (code, statement) in prepare(&world, &statements).await.iter().zip(&statements) {
            // undefined_column and undefined_function, which no release blames on the message
            assert!(
                matches!(code.as_deref(), Some("42703" | "42883")),
                "{statement}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_dump_that_is_restored_over_the_ledger_stops_every_process_and_names_the_remedy() {
    for (release, options) in [
        (PREVIOUS, &[][..]),
        (PREVIOUS, &["--clean", "--if-exists"]),
        (PREVIOUS, &["--data-only"]),
        (FIRST, &["--clean"]),
    ] {
        let world = World::new().await;
        release.restore(&world).await;
        let (config, backup) = (release.config(&world), world.database.dump().await);
        let mut worker = world.start_with_roles(&config, "resolver").await;
        world.database.restore_with(&backup, options).await;

        let mut ended = vec![worker.ended().await];
        for command in ["run", "migrate", "check"] {
            ended.push(world.nuncio(&config, &[command]).await);
        }
        for ended in ended {
            let is_refused = matches!(ended.code, Some(1 | 2));
            let has_remedy = ended.stderr.contains(REMEDY) || ended.stdout.contains(REMEDY);
            assert!(is_refused && has_remedy, "{options:?}: {ended:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_has_failed_or_not_finished_is_not_migrated() {
    let (world, unfinished) = tokio::join!(World::new(), World::new());
    PREVIOUS.restore(&world).await;
    let backup = world.database.dump().await;
    let ledger = crate::harness::ledger::open(&world, 1);
    ledger.migrate().await.unwrap();
    let clean = ["--clean", "--if-exists", "--exit-on-error"];
    let restored = world.database.restore_with(&backup, &clean).await;
    assert!(!restored.status.success());
    execute(&unfinished, EMPTY).await;
    let sections = ["--section=pre-data", "--section=data"];
    unfinished.database.restore_with(&backup, &sections).await;

    for world in [&world, &unfinished] {
        let ended = world.nuncio(&PREVIOUS.config(world), &["migrate"]).await;
        assert!(
            ended.code == Some(2) && ended.stderr.contains(REMEDY),
            "{ended:?}"
        );
    }
    let mut worker = unfinished.spawn(&PREVIOUS.config(&unfinished), &[]);
    worker.wait_for_log(REMEDY).await;
    let rest = ["--section=post-data", "--exit-on-error"];
    let restored = unfinished.database.restore_with(&backup, &rest).await;
    assert!(restored.status.success(), "{restored:?}");
    worker.ready().await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_dump_that_is_restored_into_an_empty_database_is_migrated_and_has_its_gap() {
    let (old, world) = tokio::join!(World::new(), World::new());
    PREVIOUS.restore(&old).await;
    execute(&world, EMPTY).await;
    let backup = old.database.dump().await;
    let restored = world.database.restore_with(&backup, &["--no-owner"]).await;
    assert!(restored.status.success(), "{restored:?}");

    for (world, gaps) in [(&old, false), (&world, true)] {
        let query = "select count(*) from gap";
        let count = async || -> i64 {
            let count = sqlx::query_scalar(query).fetch_one(&world.database.pool);
            count.await.unwrap()
        };
        let before = count().await;
        let worker = world
            .start_with_roles(&PREVIOUS.config(world), "resolver")
            .await;
        worker.stop().await;
        assert_eq!(count().await > before, gaps);
    }
}
