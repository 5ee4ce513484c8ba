//! Resends that the gate would stop, and resends of suppressed notifications.

use std::sync::Arc;

use nuncio::domain::evidence::receipt::Delivery::Bounced;
use nuncio::domain::phase::Phase::{Parked, Queued, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::claim::NewClaim;
use nuncio::ledger::suppression::SuppressionReason;
use serde_json::{Value, json};
use uuid::Uuid;

use super::bounces::{message, report, sent, suppress, unsuppress};
use crate::harness::ledger::fresh::{Harness, TO, on_a_fresh_ledger, terms};
use crate::harness::wording::{lines_with, stdout_json};
use crate::harness::{Channel, Config, Supports, World, body};

/// A notification that the list suppresses on arrival.
async fn suppressed(h: &Harness, key: &str, to: &str) -> Uuid {
    let claim = NewClaim {
        notification: Arc::new(message(key, to)),
        request_hash: [7; 32],
        redelivered: false,
        reschedule: false,
    };
    let (id, terms) = (claim.notification.id, terms("sms".into()));
    h.ledger
        .claim(&terms, &[claim], Uuid::new_v4())
        .await
        .unwrap();
    assert_eq!(h.row(id).await.phase, Suppressed);
    id
}

#[test]
fn a_resend_to_a_suppressed_recipient_is_declined_and_changes_nothing() {
    on_a_fresh_ledger(async |h| {
        let parked = h.parked("parked", Doubt::Timeout).await;
        let bounced = sent(&h, "bounced", TO).await;
        report(&h, bounced, Bounced).await;
        let (code, text) = h.resolve(&["parked", "--yes", "--resend"]).await;
        assert_eq!(code, 3);
        insta::assert_snapshot!(text, @"parked on sms: Nothing was changed. The send gate would stop it: the recipient is on the suppression list (cannot receive messages). If the bounces were false, use --lift-bounces.");
        let (code, text) = h.resolve(&["--delivery", "bounced", "--resend"]).await;
        assert!(
            code == 3 && text.contains("Skipping 1: The send gate"),
            "{text}"
        );
        let (parked, bounced) = (h.row(parked).await, h.row(bounced).await);
        assert_eq!((parked.phase, parked.possible_duplicates), (Parked, 0));
        assert_eq!((bounced.phase, bounced.delivery), (Sent, Some(Bounced)));
    });
}

#[test]
fn suppressed_notifications_are_resent_only_for_the_named_cause() {
    on_a_fresh_ledger(async |h| {
        let (opted_out, listed) = ("+49171234568", "+49171234569");
        suppress(&h, TO, SuppressionReason::Bounced, "gateway").await;
        suppress(&h, listed, SuppressionReason::Bounced, "gateway").await;
        suppress(&h, opted_out, SuppressionReason::OptedOut, "gateway").await;
        let wanted = suppressed(&h, "wanted", TO).await;
        let mut others = vec![
            suppressed(&h, "while opted out", opted_out).await,
            suppressed(&h, "still listed", listed).await,
        ];
        for (key, change) in [
            ("expired", "expires_at = now()"),
            ("erased", "recipient = no_recipient()"),
            ("behind", "stream = 's', seq = 1"),
        ] {
            let id = suppressed(&h, key, TO).await;
            h.set(id, change).await;
            others.push(id);
        }
        others.push(suppressed(&h, "copy", TO).await);
        let copy = "insert into error_detail (notification_id, attempt, status, at, reason)
            select id, attempt, 'suppressed', settled_at, 'same_text' from entry where key = 'copy'";
        sqlx::query(copy).execute(&h.pool).await.unwrap();
        let newer = "insert into stream (channel, name, seq, taken_by) values ('sms', 's', 2, gen_random_uuid())";
        sqlx::query(newer).execute(&h.pool).await.unwrap();
        unsuppress(&h, TO).await;
        unsuppress(&h, opted_out).await;

        let (code, text) = h.resolve(&["--phase", "suppressed", "--resend"]).await;
        assert_eq!(code, 3);
        insta::assert_snapshot!(lines_with(&text, "--suppressed-by"), @r"
        Skipping 2: The cause of their suppression is `bounced`. To select that cause, use --suppressed-by.
        Skipping 1: The cause of their suppression is `opted_out`. To select that cause, use --suppressed-by.
        ");
        let line = [
            "--suppressed-by",
            "bounced",
            "--resend",
            "--yes",
            "--expect",
            "1",
        ];
        let (code, text) = h.resolve(&line).await;
        assert!(code == 0 && text.contains("may have resent"), "{text}");
        let row = h.row(wanted).await;
        assert_eq!((row.phase, row.possible_duplicates), (Queued, 0));
        for id in others {
            let row = h.row(id).await;
            assert_eq!(row.phase, Suppressed, "{}", row.key);
        }
    });
}

async fn resend(world: &World, config: &Config, cause: &str, flags: &[&str]) -> Value {
    let line = [
        "resolve",
        "--channel",
        "sms",
        "--resend",
        "--suppressed-by",
        cause,
    ];
    let line = [
        &line[..],
        &["--by", "anna", "--reason", "fixed", "--json"],
        flags,
    ]
    .concat();
    stdout_json(&world.nuncio(config, &line).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_applies_the_channels_guards_and_counts_its_own_resends() {
    let world = World::new().await;
    let with = |settings: &str| {
        let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).setting(settings);
        world.config().channel(channel)
    };
    let before = with("only_to = [\"+447900100009\"]");
    let worker = world.start(&before).await;
    let publisher = world.publisher(&before).await;
    for (key, to, text) in [
        ("a", "+447900100001", "one"),
        ("b", "+447900100001", "two"),
        ("c", "+447900100001", "three"),
        ("twin/1", "+447900100002", "same"),
        ("twin/2", "+447900100002", "same"),
        ("abroad", "+33612340001", "one"),
    ] {
        let mut message = body("sms", key);
        (message["to"], message["text"]) = (to.into(), text.into());
        publisher.json("sms", &message).await;
    }
    world.wait_until_terminal(6).await;
    worker.stop().await;
    let plan = resend(&world, &before, "not_in_only_to", &["--dry-run"]).await;
    let stopped = |detail: &str| format!("The send gate would stop it: {detail}.");
    let not_named = stopped("`only_to` of this channel does not name the recipient");
    assert_eq!(plan["refused"], json!({ not_named: 6 }));

    let after = with("regions = [\"GB\"]\nper_recipient = \"2/h\"\nsame_text_within = \"1h\"");
    let done = resend(
        &world,
        &after,
        "not_in_only_to",
        &["--yes", "--expect", "3"],
    )
    .await;
    let refused = json!({
        stopped("`regions` of this channel excludes FR"): 1,
        stopped("the recipient has had as many messages as `per_recipient` allows"): 1,
        stopped("another key has the same text for the recipient (`same_text_within`)"): 1,
    });
    assert_eq!((&done["changed"], &done["refused"]), (&json!(3), &refused));
    let worker = world.start(&after).await;
    world.wait_until_terminal(6).await;
    assert_eq!(world.sandbox.counts().await.values().sum::<u64>(), 3);
    worker.stop().await;
}
