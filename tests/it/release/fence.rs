//! After the migration, neither the statements nor the dumps of an earlier release work on the ledger.

use regex::Regex;
use sqlx::{AssertSqlSafe, Executor as _, SqlSafeStr as _};

use crate::harness::World;
use crate::harness::releases::{FIRST, PREVIOUS, RELEASES};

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
    // Each starts a request, takes a row over, or lets a process become ready.
    let is_fenced = Regex::new(
        r"(?s)into entry.*into claim_batch|update entry.*sends \+ 1|stale as.*update entry|update heartbeat set",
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
            // undefined_column, which no release blames on the message
            assert_eq!(code.as_deref(), Some("42703"), "{statement}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_dump_that_is_restored_over_the_ledger_stops_every_process_and_names_the_remedy() {
    const REMEDY: &str = "restore the dump into an empty database";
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
async fn an_older_dump_that_is_restored_into_an_empty_database_is_migrated_and_has_its_gap() {
    let (old, world) = tokio::join!(World::new(), World::new());
    PREVIOUS.restore(&old).await;
    crate::harness::execute(&world, "drop schema public cascade; create schema public").await;
    let backup = old.database.dump().await;
    let restored = world.database.restore_with(&backup, &["--no-owner"]).await;
    assert!(restored.status.success(), "{restored:?}");

    for (world, gaps) in [(&old, false), (&world, true)] {
        let ledger = crate::harness::ledger::open(world, 1);
        ledger.migrate().await.unwrap();
        let query = "select count(*) from gap";
        let count = async || -> i64 {
            let count = sqlx::query_scalar(query).fetch_one(&world.database.pool);
            count.await.unwrap()
        };
        let before = count().await;
        ledger.beat().await.unwrap();
        assert_eq!(count().await > before, gaps);
    }
}
