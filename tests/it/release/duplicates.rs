//! Rows that share a key are merged when their table gets that key.

use super::leftovers::{migrated, texts};
use crate::harness::releases::TWELFTH;

#[tokio::test]
async fn duplicates_are_joined_added_up_renumbered_or_kept_apart() {
    let world = migrated(&TWELFTH, include_str!("duplicates.sql")).await;
    #[rustfmt::skip]
    let table: &[(&str, &[&str])] = &[
        ("select format('%s %s', array(select right(unnest(ids)::text, 1)), provider_ids) from acceptance", &["{1,2,3} {a,NULL,c}"]),
        ("select string_agg(phase, ' ' order by id) || ' ' || count(distinct id) from event", &["first second third 3"]),
        ("select string_agg(type, ' ' order by id) || ' ' || count(distinct id) from recipient_event", &["1 2 2"]),
        ("select reason || ' ' || (id = 7) from decision", &["earlier false", "later true"]),
        ("select reason || ': ' || why from decided join decision on id = decision_id", &["earlier: in its history", "earlier: third item", "later: opt-out", "later: opt-out", "later: other"]),
        ("select d.reason || ' ' || (right(a.id::text, 12) = lpad(to_hex(d.id), 12, '0')) from bulk_action a join decision d on d.id = decision_id", &["earlier true", "later false"]),
        ("select identity || ' ' || (xmin::text = written_by) from heartbeat", &["own true", "restored false", "restored false"]),
        ("select provider_id from provider_message", &["id 1", "id 2"]),
        ("select channel from recipient_message", &["1", "2"]),
        ("select message_key from message_copy", &["1", "2"]),
        ("select count::text from incident_change", &["1", "2"]),
        ("select queue from quarantined_key", &["1", "2"]),
        ("select provider from stats_change", &["1", "2"]),
        ("select count::text from stats_rollup", &["1", "1", "2"]),
        ("select trigger_oid::text from stats_state", &["1", "1", "2"]),
        ("select reason from pause", &["1", "1", "2"]),
        ("select encode(content, 'escape') from attachment_file", &["file"]),
        ("select format('%s %s %s', count, messages - '0' ?& '{1,2}', (messages->>'0')::timestamptz = hour) from intake_refusal", &["4 t t"]),
        ("select format('%s %s', accepted, waiting) from channel_minute", &["2 2"]),
        ("select format('%s %s', restriction, tested_at > '2026-01-01 12:00+00') from credentials_test", &["sandbox t"]),
        ("select format('%s %s', send_window, evaluated_at > '2026-01-01 12:00+00') from monitored_channel", &["window t"]),
        ("select (until - since)::text from receipt_uptime", &["2 days"]),
        ("select (until - since)::text from stats_destination", &["8 days"]),
        ("select (at < '2026-01-01 12:00+00')::text from receipt_code where provider = 'p'", &["true"]),
        ("select encode(key, 'hex') from console_key", &["00000001"]),
        ("select count::text from finding", &["2"]),
        ("select pid::text from process", &["2"]),
        ("select usual::text from silent_channel", &["2"]),
    ];
    for (query, expected) in table {
        let mut found = texts(&world, query).await;
        found.sort();
        assert_eq!(found, *expected, "{query}");
    }
}
