//! Query plans of the frequent statements on a populated ledger.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use sqlx::{AssertSqlSafe, PgConnection};

use nuncio::domain::message::notification::Kind;
use nuncio::ledger::claim::{Claim, ClaimTerms};
use nuncio::ledger::suppression::{SuppressionCause, SuppressionReason};
use nuncio::ledger::transition::Move;
use uuid::Uuid;

use super::{claim, first, open, terms};
use crate::harness::{World, execute, wait_until};

/// Most rows are final. Most open rows are scheduled and have not been attempted.
const POPULATE: &str = "
    insert into entry (id, channel, key, recipient, content, phase, attempt, sends,
        provider, request_hash, token, due_at, settled_at, settled_by)
    select gen_random_uuid(), 'sms', 'k' || n, '+44', '{}',
        p.phase::phase, tried, tried, 'p', '\\x00', case when tried = 1 then gen_random_uuid() end,
        case when p.phase <> 'sent' then now() + make_interval(secs => n % 600 - 60) end,
        case when p.phase = 'sent' then now() end,
        case when p.phase = 'sent' then 'answer' end
    from generate_series(1, 100000) n
    cross join lateral (select case when n % 100 = 0 then 'sending'
        when n % 10 = 1 then 'queued' else 'sent' end as phase) p
    cross join lateral (select (p.phase <> 'queued')::int as tried) t;
    analyze entry;";

const OPEN_IDS: &str = "/* list open ids */";

/// Finds a statement in `.sqlx` by a unique substring.
fn statement(part: &str) -> String {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/.sqlx");
    let found: Vec<String> = std::fs::read_dir(folder)
        .expect(".sqlx exists")
        .filter_map(|file| {
            let text = std::fs::read_to_string(file.ok()?.path()).ok()?;
            let saved: Value = serde_json::from_str(&text).ok()?;
            let query = saved["query"].as_str()?;
            query.contains(part).then(|| query.to_owned())
        })
        .collect();
    assert_eq!(found.len(), 1, "statements with {part:?}");
    found.into_iter().next().expect("one element")
}

/// The indexes that a statement uses. Each array parameter gets `rows` elements.
async fn indexes(session: &mut PgConnection, statement: &str, rows: usize) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    collect_scans(&plan(session, statement, rows).await, &mut found);
    found
}

async fn plan(session: &mut PgConnection, statement: &str, rows: usize) -> Value {
    plan_for(session, statement, |kinds| {
        let arguments: Vec<String> = kinds.iter().map(|kind| argument(kind, rows)).collect();
        arguments.join(", ")
    })
    .await
}

/// The plan for the arguments that `arguments` builds from the parameter types.
async fn plan_for(
    session: &mut PgConnection,
    statement: &str,
    arguments: impl FnOnce(Vec<String>) -> String,
) -> Value {
    let run = async |session: &mut PgConnection, text: String| {
        sqlx::raw_sql(AssertSqlSafe(text))
            .execute(session)
            .await
            .expect("the statement succeeds")
    };
    run(session, format!("prepare asked as {statement}")).await;
    let types: Vec<String> = sqlx::query_scalar(
        "select unnest(parameter_types)::text from pg_prepared_statements where name = 'asked'",
    )
    .fetch_all(&mut *session)
    .await
    .expect("prepared");
    let arguments = match arguments(types) {
        none if none.is_empty() => none,
        some => format!("({some})"),
    };
    let explain = format!("explain (format json) execute asked{arguments}");
    let plan: Value = sqlx::query_scalar(AssertSqlSafe(explain))
        .fetch_one(&mut *session)
        .await
        .expect("a plan");
    run(session, "deallocate asked".into()).await;
    plan[0]["Plan"].clone()
}

fn argument(kind: &str, rows: usize) -> String {
    let one = |kind: &str| match kind {
        "uuid" => uuid::Uuid::new_v4().to_string(),
        "boolean" => "f".into(),
        "phase" => "sending".into(),
        "bytea" => "\\x00".into(),
        "timestamp with time zone" => "2026-01-31T09:00:00Z".into(),
        "text" | "character varying" => "sms".into(),
        _ => "1".into(),
    };
    match kind.strip_suffix("[]") {
        Some(kind) => {
            let all: Vec<_> = (0..rows).map(|_| one(kind)).collect();
            format!("'{{{}}}'", all.join(","))
        }
        None => format!("'{}'", one(kind)),
    }
}

fn collect_scans(plan: &Value, found: &mut BTreeSet<String>) {
    let kind = plan["Node Type"].as_str().unwrap_or_default();
    if kind == "Seq Scan" {
        found.insert(format!("all of {}", plan["Relation Name"]));
    }
    if let Some(index) = plan["Index Name"].as_str() {
        found.insert(index.to_owned());
    }
    for part in plan["Plans"].as_array().into_iter().flatten() {
        collect_scans(part, found);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn settling_uses_the_primary_key_and_due_rows_the_open_index() {
    let world = World::new().await;
    execute(&world, POPULATE).await;
    let mut session = world.database.session().await;
    let settle = statement("phase = u.becomes,");
    let accept = statement("insert into acceptance");
    let stale = statement("/* take over */");
    let due = statement("/* take due rows */");
    let streams = statement("as parked_for");
    let status = statement("as \"attempt!\", owner,");
    let claim = statement("/* claim all */");
    let decide = statement("/* claim each */");
    let behind = statement("n.token = $2 and n.attempt = 1");
    let set = |names: &[&str]| -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    };
    let by_key: BTreeSet<String> = set(&["entry_pkey"]);
    let by_key_record_or_line: BTreeSet<String> = set(&[
        "entry_pkey",
        "history_of_notification",
        "history_pkey",
        "provider_message_id",
        "failed_request_pkey",
        "refusal_pkey",
        "resent_message_id",
        "acceptance_pkey",
        "provider_request_id",
        "provider_request_pkey",
    ]);
    let by_both: BTreeSet<String> = set(&["entry_open", "entry_pkey", "suppression_pkey"]);
    let by_lists: BTreeSet<String> = set(&["forgotten_pkey", "suppression_pkey"]);
    // As in the ledger's sessions. Otherwise these tables are too small for an index scan.
    sqlx::raw_sql("set enable_seqscan = off")
        .execute(&mut session)
        .await
        .expect("set");
    for mode in ["force_custom_plan", "force_generic_plan"] {
        sqlx::raw_sql(AssertSqlSafe(format!("set plan_cache_mode = {mode}")))
            .execute(&mut session)
            .await
            .expect("set");
        for rows in [1, 20, 200] {
            let moves = vec![format!(r#"{{"id":"{}"}}"#, Uuid::new_v4()); rows].join(",");
            let plan = plan_for(&mut session, &settle, |_| {
                format!("'[{moves}]', null, true")
            })
            .await;
            let mut found = BTreeSet::new();
            collect_scans(&plan, &mut found);
            assert_eq!(found, by_key_record_or_line, "settling {rows} rows, {mode}");
            let found = indexes(&mut session, &claim, rows).await;
            assert_eq!(found, &by_lists | &by_key, "claiming {rows} rows, {mode}");
            let found = indexes(&mut session, &decide, rows).await;
            assert_eq!(found, by_lists, "deciding about {rows} rows, {mode}");
            let found = indexes(&mut session, &accept, rows).await;
            assert_eq!(
                found,
                set(&["claim_batch_pkey"]),
                "accepting {rows} rows, {mode}"
            );
            let found = indexes(&mut session, &behind, rows).await;
            let by_stream = &by_key | &set(&["stream_pkey"]);
            assert_eq!(
                found, by_stream,
                "finding superseded rows among {rows}, {mode}"
            );
            let found = indexes(&mut session, &status, rows).await;
            let by_key_and_claim = &by_key | &set(&["acceptance_pkey", "message_copy_pkey"]);
            assert_eq!(found, by_key_and_claim, "reading {rows} rows, {mode}");
        }
        assert_eq!(
            indexes(&mut session, &stale, 1).await,
            set(&[
                "entry_pkey",
                "history_of_notification",
                "last_acceptance_pkey",
                "lost_claim_at",
                "process_scope_pkey",
                "provider_request_pkey",
                "refusal_pkey",
                "request_scope_pkey",
                "stream_pkey",
                "suppression_pkey",
                "unread_answer_of_notification"
            ]),
            "taking over, {mode}"
        );
        assert_eq!(
            indexes(&mut session, &statement("/* rank the backlog */"), 1).await,
            set(&["entry_tried", "recovery_wait_pkey"]),
            "ranking the backlog, {mode}"
        );
        assert_eq!(
            indexes(&mut session, &streams, 20).await,
            set(&[
                "acceptance_pkey",
                "entry_line",
                "entry_pkey",
                "stream_look",
                "stream_pkey"
            ]),
            "rows waiting in streams, {mode}"
        );
        assert_eq!(
            indexes(&mut session, &due, 1).await,
            &by_both | &set(&["history_of_notification", "refusal_pkey"]),
            "due rows, {mode}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_for_attempted_rows_do_not_scan_scheduled_rows() {
    let world = World::new().await;
    execute(&world, POPULATE).await;
    let mut session = world.database.session().await;
    sqlx::raw_sql("set enable_seqscan = off")
        .execute(&mut session)
        .await
        .expect("set");
    for (part, arguments) in [
        ("as \"past_lease!\"", ["null"; 8].join(", ")),
        (
            OPEN_IDS,
            list_arguments(
                &statement(OPEN_IDS),
                &[("stuck", "true"), ("phases", "'{parked,sending}'")],
            ),
        ),
        (
            "doubt_cause as \"cause!\",\n                          count",
            String::new(),
        ),
        (
            "and token = any($2)\n",
            format!("'sms', '{{{}}}', 30, 'queued'", Uuid::nil()),
        ),
        (
            "and phase = 'sending' and is_request_lease(due_at, last_request_at)",
            "'{sms}', 1".to_owned(),
        ),
    ] {
        let plan = plan_for(&mut session, &statement(part), |_| arguments).await;
        let mut found = BTreeSet::new();
        collect_scans(&plan, &mut found);
        let uses = |index: &str| found.contains(index);
        assert!(
            uses("entry_tried") && !uses("entry_open"),
            "{part}: {found:?}"
        );
    }
    // Scheduled rows are counted without heap access.
    let counts = plan(&mut session, &statement("as \"oldest_sending!\""), 1).await;
    let text = counts.to_string();
    let counted = r#""Index Name":"entry_open""#;
    let only = r#""Node Type":"Index Only Scan""#;
    assert!(text.contains(counted) && text.contains(only), "{counts:#}");
    assert!(text.contains("entry_tried"), "{counts:#}");
}

/// A generic plan takes any period for narrow. Without a period, such a scan reads the whole index.
#[tokio::test(flavor = "multi_thread")]
async fn generic_plans_for_open_rows_do_not_scan_the_time_index() {
    let world = World::new().await;
    execute(&world, POPULATE).await;
    let mut session = world.database.session().await;
    sqlx::raw_sql("set enable_seqscan = off; set plan_cache_mode = force_generic_plan")
        .execute(&mut session)
        .await
        .expect("set");
    for part in [
        "as \"past_lease!\"",
        "as \"has_channel!\"",
        "then 'late_retry'",
        OPEN_IDS,
    ] {
        let found = indexes(&mut session, &statement(part), 1).await;
        assert!(!found.contains("entry_accepted"), "{part}: {found:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_keyword_finds_its_recipients_senders_by_index() {
    let world = World::new().await;
    execute(&world, POPULATE).await;
    let mut session = world.database.session().await;
    let search = statement("and may_have_own_sender(recipient, content)");
    let plan = plan_for(&mut session, &search, |_| "'+44', null".into()).await;
    assert!(plan.to_string().contains("entry_own_sender"), "{plan:#}");
}

/// Through the primary key, each erased notification would read everything that is staged.
#[tokio::test(flavor = "multi_thread")]
async fn staging_finds_erased_notifications_by_index_although_statistics_say_that_nothing_is_staged()
 {
    let world = World::new().await;
    let mut session = world.database.session().await;
    for step in [
        "insert into reconcile_row select gen_random_uuid(), gen_random_uuid(), n, n from generate_series(1, 50000) n",
        "delete from reconcile_row",
        "vacuum (analyze, truncate false) reconcile_row",
        "set enable_seqscan = off; set plan_cache_mode = force_generic_plan",
    ] {
        let done = sqlx::raw_sql(step).execute(&mut session).await;
        done.expect("the statement succeeds");
    }
    for part in ["as \"earliest?\"", "insert into reconcile_record as r"] {
        let nulls = |kinds: Vec<String>| vec!["null"; kinds.len()].join(", ");
        let plan = plan_for(&mut session, &statement(part), nulls).await;
        let mut found = BTreeSet::new();
        collect_scans(&plan, &mut found);
        assert!(
            found.contains("reconcile_row_notification") && !found.contains("reconcile_row_pkey"),
            "{part}: {found:?}"
        );
    }
}

/// Through `entry_phase`, each search would read every scheduled row of every channel.
#[tokio::test(flavor = "multi_thread")]
async fn due_row_queries_avoid_the_phase_index_despite_stale_statistics() {
    let world = World::new().await;
    execute(
        &world,
        "insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, request_hash,
            token, due_at)
         select gen_random_uuid(), 'sms', n, '+44', '{}', 'sending', 1, 1, 'p', '\\x00', gen_random_uuid(),
            now() - interval '1 minute'
         from generate_series(1, 1000) n;
         analyze entry",
    )
    .await;
    let mut session = world.database.session().await;
    let ledger_settings = sqlx::raw_sql("set enable_seqscan = off");
    ledger_settings.execute(&mut session).await.expect("set");
    for part in [
        "/* poll */",
        "/* take due rows */",
        "), due as not materialized",
        "where sends = 0 and (send_at",
        "as \"expire!\"",
        "w.minutes, w.counts",
        "limit $2::bigint + 1) due",
        "then 'late_retry'",
    ] {
        let found = indexes(&mut session, &statement(part), 1).await;
        assert!(
            found.contains("entry_open") && !found.contains("entry_phase"),
            "{part}: {found:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_statistics_collector_bounds_a_step_without_sorting() {
    let world = World::new().await;
    execute(&world, POPULATE.trim_end_matches("analyze entry;")).await;
    let mut session = world.database.session().await;
    let ledger_settings = sqlx::raw_sql("set enable_seqscan = off");
    ledger_settings.execute(&mut session).await.expect("set");
    let step = statement("where accepted_at > $1 and accepted_at < $2");
    let arguments = |_| "'2020-01-01', '2020-01-02', 2000".to_owned();
    let plan = plan_for(&mut session, &step, arguments).await;
    assert!(!plan.to_string().contains(r#""Sort""#), "{plan:#}");
}

/// Documents the optional indexes.
const SCALING: &str = "docs/operations/scaling.md";

/// The arguments of a list's statement: those of an empty filter, with `overrides` by name.
fn list_arguments(statement: &str, overrides: &[(&str, &str)]) -> String {
    let (declarations, _) = statement.split_once(')').expect("`arg` comes first");
    let mut overrides = BTreeMap::from_iter(overrides.iter().copied());
    let arguments = Vec::from_iter(declarations.split(", ").map(|declaration| {
        let (parameter, name) = declaration.rsplit_once(" as ").expect("a name");
        overrides.remove(name).unwrap_or(match name {
            "max_rows" => "51",
            "ids" | "channels" => "null",
            _ if parameter.ends_with("[]") => "'{}'",
            _ if parameter.ends_with("bool") => "false",
            _ => "null",
        })
    }));
    assert!(overrides.is_empty(), "unknown arguments: {overrides:?}");
    arguments.join(", ")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_list_filter_uses_an_index() {
    let world = World::new().await;
    execute(&world, POPULATE).await;
    let mut session = world.database.session().await;
    let run = async |session: &mut PgConnection, statements: &str| {
        sqlx::raw_sql(AssertSqlSafe(statements.to_owned()))
            .execute(session)
            .await
            .expect("the statement succeeds");
    };
    let ledger_settings =
        "set enable_seqscan = off; set enable_hashjoin = off; set enable_mergejoin = off";
    run(&mut session, ledger_settings).await;
    let rows = statement("/* list rows */");
    let newest = "entry_accepted";
    for (filters, index) in [
        (vec![], newest),
        (vec![("phases", "'{queued}'")], "entry_phase"),
        (vec![("phases", "'{failed}'")], "entry_phase"),
        (vec![("phases", "'{unconfirmed}'")], "entry_phase"),
        (
            vec![
                ("phases", "'{queued}'"),
                ("metadata_patterns", r#"'{"%spring%"}'"#),
            ],
            "entry_phase",
        ),
        (
            vec![("phases", "'{queued}'"), ("send_before_ago", "-900")],
            "entry_phase",
        ),
        (
            vec![("phases", "'{expired}'"), ("ended_since_ago", "3600")],
            "entry_phase",
        ),
        (
            vec![
                ("phases", "'{unconfirmed}'"),
                ("ended_since_ago", "3600"),
                ("subset", "'lost'"),
            ],
            "history_of_notification",
        ),
        (
            vec![
                ("phases", "'{unconfirmed}'"),
                ("ended_since_ago", "3600"),
                ("subset", "'lost'"),
            ],
            "entry_phase",
        ),
        (vec![("phases", "'{sent}'")], newest),
        (vec![("channels", "'{sms}'")], newest),
        (vec![("provider", "'p'")], newest),
        (vec![("since_ago", "3600")], newest),
        (vec![("until_ago", "3600")], newest),
        (vec![("deliveries", "'{bounced}'")], newest),
        (vec![("to", "'+44'")], newest),
        (vec![("stream", "'order'")], newest),
        (vec![("metadata_patterns", r#"'{"%spring%"}'"#)], newest),
        (vec![("key_prefix", "'order/'")], newest),
        (vec![("send_from_ago", "60")], newest),
        (vec![("recipient_patterns", "'{^[+]33}'")], newest),
        (
            vec![("error", "'30005'"), ("error_pattern", "'30005'")],
            newest,
        ),
        (vec![("ids", "array[gen_random_uuid()]")], "entry_pkey"),
    ] {
        let plan = plan_for(&mut session, &rows, |_| list_arguments(&rows, &filters)).await;
        let mut found = BTreeSet::new();
        collect_scans(&plan, &mut found);
        let seq_scan = found.iter().find(|index| index.starts_with("all of"));
        assert!(
            found.contains(index) && seq_scan.is_none(),
            "{filters:?}: {found:?}"
        );
    }
    let ended = statement("in_period(settled_at, $2, $3");
    let arguments = |_| "'{unconfirmed}', null, 3600, 'sms', 50000".to_owned();
    let mut found = BTreeSet::new();
    collect_scans(&plan_for(&mut session, &ended, arguments).await, &mut found);
    assert_eq!(found, BTreeSet::from(["entry_unsent".to_owned()]));
    let (_, chosen) = crate::harness::manual::page(SCALING)
        .split_once("## Optional indexes")
        .and_then(|(_, section)| section.split_once("```sql"))
        .expect("the page lists optional indexes");
    let (chosen, _) = chosen.split_once("```").expect("the block ends");
    run(&mut session, &chosen.replace(" concurrently", "")).await;
    let by_details = statement("with found as materialized");
    for (arguments, index) in [
        (
            "'+44', null, null, null, null, 51, null, null",
            "entry_recipient",
        ),
        (
            "null, null, null, null, null, 51, 'order', null",
            "entry_stream",
        ),
        (
            "null, null, null, null, null, 51, null, 'order/'",
            "entry_key",
        ),
    ] {
        let plan = plan_for(&mut session, &by_details, |_| arguments.to_owned()).await;
        let mut found = BTreeSet::new();
        collect_scans(&plan, &mut found);
        let has_copies = found.remove("message_copy_key");
        assert_eq!(has_copies, index == "entry_key", "{arguments}");
        assert_eq!(found, BTreeSet::from([index.to_owned()]), "{arguments}");
    }
    let by_metadata = statement("metadata_hashes(content) @>");
    let plan = plan_for(&mut session, &by_metadata, |_| {
        r#"array['{"metadata":{"campaign":"spring"}}'::bytea], null, null, null, null, 51"#
            .to_owned()
    });
    let mut found = BTreeSet::new();
    collect_scans(&plan.await, &mut found);
    assert_eq!(found, BTreeSet::from(["entry_metadata".to_owned()]));
    let receipts = statement("with coded as");
    let plan = plan_for(&mut session, &receipts, |_| {
        "null, 86400, 50, '{bounced}'".to_owned()
    });
    let mut found = BTreeSet::new();
    collect_scans(&plan.await, &mut found);
    assert!(found.contains("receipt_code_delivery"), "{found:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_needs_no_sequential_scan() {
    let world = World::new().await;
    let mut session = world.database.session().await;
    sqlx::raw_sql("set enable_seqscan = off")
        .execute(&mut session)
        .await
        .expect("set");
    for part in ["/* claim all */", "/* claim each */"] {
        let plan = plan(&mut session, &statement(part), 200).await;
        // With `enable_seqscan = off`, a sequential scan costs 10,000,000,000.
        let cost = plan["Total Cost"].as_f64().expect("a cost");
        assert!(cost < 100_000.0, "{plan:#}");
    }
}

/// Waits until this many ledger sessions remain. A session flushes its statistics on exit, shortly after its client
/// disconnects.
pub(super) async fn wait_for_sessions(world: &World, sessions: i64) {
    wait_until(&format!("{sessions} sessions are left"), async || {
        let left: i64 = sqlx::query_scalar(
            "select count(*) from pg_stat_activity
             where datname = current_database() and application_name = 'nuncio'",
        )
        .fetch_one(&world.database.pool)
        .await
        .expect("the query succeeds");
        (left == sessions).then_some(())
    })
    .await;
}

/// The number of sequential scans of the main tables by finished sessions.
async fn seq_scans(world: &World) -> i64 {
    wait_for_sessions(world, 0).await;
    sqlx::query_scalar(
        "select sum(seq_scan)::bigint from pg_stat_user_tables
         where relname in ('entry', 'acceptance', 'provider_message')",
    )
    .fetch_one(&world.database.pool)
    .await
    .expect("the statistics")
}

#[tokio::test(flavor = "multi_thread")]
async fn plans_cached_on_an_empty_ledger_use_no_sequential_scan() {
    let world = World::new().await;
    let before = seq_scans(&world).await;
    let ledger = open(&world, 1);
    // Postgres may switch to a generic plan after five executions.
    for batch in 0..10 {
        let claims: Vec<_> = (0..20).map(|i| claim(&format!("{batch}-{i}"))).collect();
        let token = Uuid::new_v4();
        let claimed = ledger.claim(&terms(), &claims, token).await;
        claimed.expect("claimed");
        let mut moves: Vec<_> = claims
            .iter()
            .map(|claim| {
                let provider_id = Some(claim.notification.key.clone());
                Move::accepted(first(token, claim.notification.id), provider_id)
                    .expect("a legal transition")
            })
            .collect();
        let noted = moves.pop().expect("20");
        moves.push(noted.note("worker", "outcome", "accepted".into()));
        assert_eq!(ledger.apply(&moves).await.expect("settled").len(), 20);
        let again = ledger.claim(&terms(), &claims, Uuid::new_v4()).await;
        again.expect("found to be duplicates");
    }
    ledger.close().await;
    assert_eq!(seq_scans(&world).await, before);
}

/// The number of suppression index entries read by finished sessions.
async fn entries_read(world: &World) -> i64 {
    sqlx::query_scalar(
        "select idx_tup_read from pg_stat_user_indexes where indexrelname = 'suppression_pkey'",
    )
    .fetch_one(&world.database.pool)
    .await
    .expect("the statistics")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_planned_on_an_empty_suppression_list_never_scans_it() {
    let world = World::new().await;
    let (ledger, other) = (open(&world, 1), open(&world, 1));
    let terms = ClaimTerms {
        suppression: Some(Kind::Sms),
        ..terms()
    };
    let cause = SuppressionCause {
        reason: SuppressionReason::ByHand,
        told_by: "anna",
        detail: "a test",
    };
    let phone_number = |n: u32| format!("+4420{n:08}");
    let suppress = async |numbers: std::ops::Range<u32>| {
        let numbers: Vec<String> = numbers.map(phone_number).collect();
        let added = other.suppress(Kind::Sms, &numbers, cause).await;
        assert_eq!(added.expect("added"), numbers.len() as u64);
    };
    suppress(0..1).await;
    for batch in 0..10 {
        let claims: Vec<_> = (0..20).map(|i| claim(&format!("{batch}-{i}"))).collect();
        let claimed = ledger.claim(&terms, &claims, Uuid::new_v4()).await;
        assert!(
            claimed
                .expect("claimed")
                .iter()
                .all(|c| matches!(c, Claim::Claimed { .. }))
        );
    }
    suppress(1..20_000).await;
    other.close().await;
    wait_for_sessions(&world, 1).await;
    let before = entries_read(&world).await;
    let claims: Vec<_> = (0..20).map(|i| claim(&format!("late-{i}"))).collect();
    let claimed = ledger.claim(&terms, &claims, Uuid::new_v4()).await;
    assert!(
        claimed
            .expect("claimed")
            .iter()
            .all(|c| matches!(c, Claim::Claimed { .. }))
    );
    ledger.close().await;
    wait_for_sessions(&world, 0).await;
    let read = entries_read(&world).await - before;
    assert!(read <= 20, "20 claims read {read} entries");
}
