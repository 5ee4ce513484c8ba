//! The migration moves the rows of side tables into columns of their parents.

use super::leftovers::{migrated, texts};
use crate::harness::releases::PREVIOUS;

/// Rows for the side tables, with duplicates and orphans.
const SETUP: &str = "
    truncate sent_again, pinned_resend, history_repeat, receipt, receipt_error, receipt_cause, reconcile_record,
        reconcile_cause, quarantined_event, quarantine, decision, decision_provider cascade;

    insert into entry (id, channel, key, recipient, content, provider, phase, attempt, sends, owner, due_at, generation,
        checks, request_hash)
    select md5(key)::uuid, 'flags', key, '+442079460018', '{}', 'p', phase::phase, 1, 1, gen_random_uuid(), now(),
        generation, checks, hash::bytea
    from (values ('checked', 'sending', 1, 3, ''), ('pinned', 'sending', 1, 0, 'h'), ('recreated', 'queued', 1, 0, 'h'),
        ('resent', 'queued', 3, 0, null), ('routed', 'queued', 1, 1, 'h')) e (key, phase, generation, checks, hash);
    insert into pinned_resend values (md5('pinned')::uuid), (md5('pruned')::uuid);
    insert into sent_again select md5(key)::uuid, 2 from unnest(array['resent', 'recreated', 'pruned']) key;

    insert into history (notification_id, attempt, actor, event, detail)
    select md5('routed')::uuid, 1, 'repeater', 'outcome', unnest(array['once', 'repeated']);
    insert into history_repeat
    select notification_id, id, 7, '2027-01-31Z' from history where (actor, detail) = ('repeater', 'repeated');

    insert into receipt (provider, provider_id, delivery, opted_out, said, received_at) values
        ('p', 'm', 'undelivered', false, 'first', '2027-01-01Z'), ('p', 'm', 'undelivered', false, 'second', '2027-01-02Z'),
        ('p', 'm', 'delivered', false, 'success', '2027-01-03Z'), ('q', 'm', 'undelivered', false, 'unrelated', now());
    insert into receipt_error values
        ('p', 'm', 'undelivered', '2', '2027-01-01Z'), ('p', 'm', 'undelivered', '1', '2027-01-02Z');
    insert into receipt_cause (provider, message, cause, blames_account) values
        ('p', 'm', 'route', true), ('p', 'm', 'refused', null);

    insert into reconcile_record (run, identity, position, has_id, is_rejected, at, delivery, delivery_at)
    values (md5('run')::uuid, 'm', 0, true, false, now(), 'undelivered', now());
    insert into reconcile_cause select md5('run')::uuid, 'm', unnest(array['route', 'refused']);

    insert into quarantine (queue, state, reason, detail, body, body_size, body_sha256, digest)
    select state, state, 'invalid', '', '', 0, sha256(''), sha256('') from unnest(array['held', 'dropped']) state;
    insert into quarantined_event
    select queue, digest, reason, 'key', 'attributes', unnest(array['ann', 'ann', 'bob']), 'headers' from quarantine;

    insert into decision (id, at, actor, reason, about, total) overriding system value values
        (1, '2027-01-01Z', 'ann', 'older file', 'all: mark those in a.csv as sent, leave the rest', 0),
        (1, '2027-01-02Z', 'ann', 'newer file', 'all: mark those in b.csv as sent, leave the rest', 0),
        (1, '2027-01-03Z', 'ann', 'cancel', 'all: cancel', 0),
        (1, '2027-01-04Z', 'ann', 'close', 'all: close', 0);
    insert into decision_provider values
        (1, 'b', '{}', null), (1, '', '{4,5}', 'search'), (1, 'a', null, null), (9, 'pruned', null, null)";

#[tokio::test]
async fn each_side_row_becomes_columns_of_the_row_that_it_describes() {
    let world = migrated(&PREVIOUS, SETUP).await;
    for (query, expected) in [
        (
            "select (key, resent_generation, is_pinned, is_routed, length(request_hash))::text
             from entry where channel = 'flags' order by key",
            &[
                "(checked,,,,)",
                "(pinned,,t,,1)",
                "(recreated,,,,1)",
                "(resent,2,,,)",
                "(routed,,,t,1)",
            ][..],
        ),
        (
            "select (detail, times, last_at = '2027-01-31Z')::text from history where actor = 'repeater' order by 1",
            &["(once,1,)", "(repeated,7,t)"],
        ),
        (
            "select (said, error_code, cause, blames_account)::text from receipt order by 1",
            &[
                "(first,2,refused,t)",
                "(second,1,refused,t)",
                "(success,,,f)",
                "(unrelated,,,f)",
            ],
        ),
        ("select cause from reconcile_record", &["refused"]),
        (
            "select concat_ws(' ', state, routing_key, attributes, headers, recipients) from quarantine order by 1",
            &["dropped", "held key attributes headers ann\nbob"],
        ),
        (
            "select concat_ws(' ', reason, provider, quarantine_ids, resend_search) from decision order by at",
            &[
                "older file a {}",
                "newer file b {}",
                "cancel {4,5} search",
                "close {}",
            ],
        ),
    ] {
        assert_eq!(texts(&world, query).await, expected, "{query}");
    }
}
