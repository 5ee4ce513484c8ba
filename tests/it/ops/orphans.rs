//! Notifications whose channel or provider is no longer configured.

use chrono::{TimeDelta, Utc};
use nuncio::domain::message::notification::Notification;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use serde_json::Value;

use crate::harness::ledger::fresh::{Harness, notification, on_a_fresh_ledger};
use crate::harness::wording::{lines_with, normalize};

/// Creates one notification in each open state, on a channel that is not configured.
async fn create_orphans(h: &Harness) {
    let later = Notification {
        send_at: Some(Utc::now() + TimeDelta::days(1)),
        ..notification("old", "later")
    };
    h.accept(later).await;
    let parked = h.accept(notification("old", "parked")).await;
    h.park(parked, 1, Doubt::Timeout).await;
    let lost = h.accept(notification("old", "lost")).await;
    h.set(
        lost,
        "due_at = now() - interval '1 s', last_request_at = now() - interval '1 s'",
    )
    .await;
    let asked = h.accept(notification("old", "asked")).await;
    h.defer_check(asked, 1).await;
    // Both stuck and waiting for its next check.
    let old_doubt = "doubt_since = now() - interval '6 min', due_at = now() + interval '1 h'";
    h.set(asked, old_doubt).await;
    // Not an orphan: its channel is configured.
    let later = Notification {
        send_at: Some(Utc::now() + TimeDelta::days(1)),
        ..notification("sms", "ours")
    };
    h.accept(later).await;
}

#[test]
fn orphaned_rows_are_in_the_stuck_list_with_their_cause() {
    on_a_fresh_ledger(async |h| {
        create_orphans(&h).await;
        let text = h.list(&["--stuck"]).await;
        insta::assert_snapshot!(lines_with(&text, "1 queued"), @r"
        Channel old is not configured here, but the ledger has open notifications for it: 1 queued, 2 sending, 1 parked. Unless another process serves this channel, they are neither sent nor settled. Add [channels.old] again, or resolve them manually.
        old gateway not_configured (1 queued) 0 0 TIME (SPAN)
        ");
        assert!(
            text.contains("its messages.\n    nuncio status --channel old"),
            "{text}"
        );
        assert!(!text.contains("ours"), "{text}");
        let json: Value = serde_json::from_str(&h.list(&["--stuck", "--json"]).await).unwrap();
        let rows = json["rows"].as_array().unwrap();
        let mut seen: Vec<(&str, &str)> = rows
            .iter()
            .map(|row| (row["key"].as_str().unwrap(), row["cause"].as_str().unwrap()))
            .collect();
        seen.sort_unstable();
        let expected = [
            ("asked", "timeout"),
            ("later", "not_configured"),
            ("lost", "worker_lost"),
            ("parked", "timeout"),
        ];
        assert_eq!(seen, expected);
        assert_eq!(json["orphaned"][0]["queued"], 1);
        let other = h.list(&["--stuck", "--channel", "sms"]).await;
        assert_eq!(other, "Nothing is stuck.\n");
    });
}

#[test]
fn orphaned_rows_can_be_closed_or_cancelled_but_not_resent() {
    on_a_fresh_ledger(async |h| {
        create_orphans(&h).await;
        let old = async |line: &[&str]| h.resolve_on("old", line).await;
        let (code, text) = old(&["parked", "--yes", "--resend"]).await;
        assert_eq!(code, 3);
        insta::assert_snapshot!(normalize(&text), @"parked on old: Nothing was changed. Channel old is not configured here, so it cannot be sent again. Use a configuration that has this channel. To close it, use --close. If you have proof that it was sent, use --sent.");
        let (_, explanation) = h.explain(&["parked"]).await;
        insta::assert_snapshot!(lines_with(&explanation, "Channel old"), @"Channel old is not configured here. Unless another process serves it, this notification is neither sent nor settled.");
        assert!(!explanation.contains("--resend"), "{explanation}");
        for (key, decision, phase) in [
            ("parked", "--close", Phase::Unconfirmed),
            ("lost", "--cancel", Phase::Unconfirmed),
            ("later", "--cancel", Phase::Cancelled),
            ("asked", "--cancel", Phase::Unconfirmed),
        ] {
            let (code, text) = old(&[key, "--yes", decision]).await;
            assert_eq!(code, 0, "{text}");
            let id = nuncio::domain::message::identity::notification_id("old", key);
            assert_eq!(h.row(id).await.phase, phase);
        }
        assert_eq!(h.list(&["--stuck"]).await, "Nothing is stuck.\n");
    });
}

#[test]
fn a_parked_row_of_a_removed_provider_is_reported() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        let json: Value = serde_json::from_str(&h.list(&["--stuck", "--json"]).await).unwrap();
        assert_eq!(json["orphaned"], serde_json::json!([]));
        h.set(id, "provider = 'gone'").await;
        let text = h.list(&["--stuck"]).await;
        insta::assert_snapshot!(lines_with(&text, "Provider gone"), @"Provider gone is not configured here, so nuncio cannot ask it about notifications that are in doubt on channel sms: 1 parked. Resolve them manually.");
        let (_, explanation) = h.explain(&["k"]).await;
        insta::assert_snapshot!(lines_with(&explanation, "Provider gone"), @"Provider gone is not configured here, so nuncio cannot ask it whether this was sent.");
        // The channel's own providers can send it.
        assert!(explanation.contains("--resend"), "{explanation}");
    });
}
