//! The migration gives a code to each fact that earlier releases recorded only in a sentence.

use uuid::Uuid;

use super::leftovers::{migrated, texts};
use crate::harness::ledger::open;
use crate::harness::releases::PREVIOUS;

#[tokio::test]
async fn sentences_that_were_read_back_get_codes_and_keep_their_text() {
    let world = migrated(&PREVIOUS, include_str!("codes.sql")).await;
    for (query, expected) in [
        (
            "select code || ' ' || left(detail, 18) from history h join entry e on e.id = notification_id
             where channel = 'old' and code is not null order by h.id",
            &[
                "resent_by_operator resent under a new",
                "resent_by_operator sent again while i",
                "pinned refused, so no oth",
                "in_doubt in doubt, no respo",
                "resent_on_absence asked mail for k: ",
                "window_closed not sent: `send_wi",
                "resent_by_operator sent again under a",
            ][..],
        ),
        (
            "select key from entry where wait_reason = 'outside_send_window' order by key",
            &["expired waiting", "waiting"],
        ),
        (
            "select key from entry, notification_error(id, attempt, phase::text, settled_at, null, null) error
             where channel = 'old' and error.reason = 'same_text' order by key",
            &["copy", "possible copy"],
        ),
        (
            "select concat_ws(' ', key, c.provider, c.delivery, opted_out, result, at > first_request_at)
             from receipt_code c join entry on id = notification_id where channel = 'old' order by key",
            &[
                "bounced spare bounced t recorded t",
                "bounced again mail bounced f recorded t",
                "complained mail complained f settled t",
                "forgotten mail undelivered f recorded t",
            ],
        ),
        (
            "select coalesce(detail_without_hashes, 'none') from quarantine where queue = 'old' order by reason",
            &["The content differs", "none"],
        ),
        (
            "select detail from (table written except select id, detail from history) reworded",
            &[],
        ),
    ] {
        assert_eq!(texts(&world, query).await, expected, "{query}");
    }

    let ledger = open(&world, 1);
    let ids = async |condition: &str| -> Vec<Uuid> {
        let ids = texts(
            &world,
            &format!("select id::text from entry where {condition}"),
        )
        .await;
        ids.iter().map(|id| id.parse().unwrap()).collect()
    };
    let decision = ledger.decisions(Some(901), 1).await.unwrap().remove(0);
    let changed = ledger.changed_by(&decision, &ids("true").await).await;
    let copies = ids("key in ('copy', 'possible copy')").await;
    assert_eq!(changed.unwrap(), copies.into_iter().collect());
    let log = ledger.audit_log(None, None, 1000).await.unwrap();
    let closures = log
        .iter()
        .filter(|entry| entry.detail.starts_with("closed"));
    let counts =
        closures.filter(|entry| entry.detail.contains("(decision ") || entry.decision == Some(901));
    let counts: Vec<Option<i64>> = counts.map(|entry| entry.count).collect();
    assert_eq!(counts, [None, None, None, None, Some(2)]);
}
