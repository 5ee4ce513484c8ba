//! A channel whose category has changed is held, if the old one's opt-outs would no longer apply.

use nuncio::domain::gate::consent::{ChannelConsent, Consent};
use nuncio::domain::message::notification::Kind;
use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::operator::pauses::PauseTarget;
use nuncio::ledger::suppression::{SuppressionCause, SuppressionList, SuppressionReason};
use nuncio::ledger::{Ledger, LedgerSettings};

use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::{Channel, Supports, World, execute, wait_until};

const OPT_OUT: &str =
    "insert into category_suppression (kind, category, recipient, reason, told_by, detail)
    values ('sms', 'old', 'a', 'opted_out', 'ann', '')";

/// Starts a process with channels such as `a=old`, `a=` or `mail=old`, and returns those that it holds.
async fn start(h: &Harness, file: &str) -> String {
    let mut settings = LedgerSettings::from(&*h.url);
    let mut names = Vec::new();
    for (name, category) in file.split(' ').filter_map(|it| it.split_once('=')) {
        names.push(name.to_owned());
        settings.consent.channels.push(ChannelConsent {
            name: name.into(),
            kind: if name == "mail" {
                Kind::Email
            } else {
                Kind::Sms
            },
            senders: Vec::new(),
            ignores_suppression: name == "codes",
            is_marketing: false,
            has_secrets: false,
            consent: Consent {
                category: (!category.is_empty()).then(|| category.into()),
                ..Consent::default()
            },
        });
    }
    let ledger = Ledger::open(settings).unwrap();
    ledger.check_categories(&names).await.unwrap().join(" ")
}

#[test]
fn a_channel_is_held_only_if_it_leaves_a_category_with_opt_outs_and_no_other_channel() {
    on_a_fresh_ledger(async |h| {
        execute(&h, OPT_OUT).await;
        // The files of successive starts, and the channels that the last start holds.
        for (files, expected) in [
            ("a=new", ""),
            ("a=old|a=old", ""),
            ("a=|a=new", ""),
            ("a=unused|a=new", ""),
            ("a=old b=|a=new b=", "a"),
            ("a=old|a=", "a"),
            ("a=old|a=new|a=new", "a"),
            ("a=old|a=new|a=newer", "a"),
            ("a=old|a=new|a=old", ""),
            ("a=old b=old|a=new b=old", ""),
            ("a=old b=old|a=new b=new", "a b"),
            ("a=old b=old|a=new", "a"),
            ("a=old|a=new mail=old codes=old", "a"),
            ("mail=old|mail=new", ""),
            ("codes=old|codes=new", ""),
        ] {
            execute(&h, "delete from channel_category").await;
            let mut held = String::new();
            for file in files.split('|') {
                held = start(&h, file).await;
            }
            assert_eq!(held, expected, "{files}");
        }
    });
}

#[test]
fn a_hold_outlasts_an_operators_pause_and_a_process_with_the_old_name_until_it_lapses() {
    on_a_fresh_ledger(async |h| {
        execute(&h, OPT_OUT).await;
        let pausers = async || {
            let pauses = h.ledger.availability_snapshot().await.unwrap().pauses;
            Vec::from_iter(pauses.into_iter().map(|it| it.by))
        };
        for file in ["a=old", "a=new", "a=old"] {
            start(&h, file).await;
        }
        let channel = PauseTarget::Channel;
        h.ledger
            .pause(channel, "a", None, "ann", "first")
            .await
            .unwrap();
        assert!(
            h.ledger
                .resume((channel, "a"), None, "ann", None)
                .await
                .unwrap()
        );
        h.ledger
            .pause(channel, "a", None, "ben", "second")
            .await
            .unwrap();
        assert_eq!(pausers().await, ["worker"]);
        execute(&h, "update pause set until = until - interval '15 seconds'").await;
        assert_eq!(pausers().await, ["ben"]);
    });
}

#[test]
fn an_opt_out_during_a_hold_applies_under_both_names() {
    on_a_fresh_ledger(async |h| {
        let opt_out = async |number: u8, category| {
            let list = SuppressionList {
                kind: Kind::Sms,
                category: Some(category),
            };
            let cause = SuppressionCause {
                reason: SuppressionReason::OptedOut,
                told_by: "a",
                detail: "a test",
            };
            let address = [format!("+44207946001{number}")];
            assert_eq!(h.ledger.suppress(list, &address, cause).await.unwrap(), 1);
            let entries = h
                .ledger
                .suppression_of(Kind::Sms, &address[0])
                .await
                .unwrap();
            let mut categories = Vec::from_iter(entries.into_iter().filter_map(|it| it.category));
            categories.sort();
            categories.join(" ")
        };
        start(&h, "a=old").await;
        assert_eq!(opt_out(1, "old").await, "old");
        start(&h, "a=new").await;
        assert_eq!(opt_out(2, "new").await, "new old");
        assert_eq!(opt_out(3, "old").await, "new old");
        assert_eq!(opt_out(4, "other").await, "other");
        execute(&h, "update pause set until = now()").await;
        assert_eq!(opt_out(5, "new").await, "new old");
        assert_eq!(opt_out(6, "old").await, "old");
        start(&h, "a=old b=new").await;
        assert_eq!(opt_out(7, "new").await, "new");
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_category_holds_its_channel_until_it_is_acknowledged() {
    let world = World::new().await;
    let config = |category: &str| {
        let channel = |name| Channel::new(name, AtMostOnce, Supports::Nothing);
        let offers = channel("offers").setting(&format!("category = \"{category}\""));
        world.config().channel(offers).channel(channel("orders"))
    };
    let (old, new) = (config("old"), config("new"));
    let publisher = world.publisher(&old).await;
    world.start(&old).await.stop().await;
    let nuncio = async |line: &str| world.nuncio(&new, &Vec::from_iter(line.split(' '))).await;
    let line = [
        "suppress",
        "add",
        "+442079460018",
        "--category",
        "old",
        "--reason",
        "asked",
    ];
    assert_eq!(world.nuncio(&old, &line).await.code, Some(0));
    publisher.send("offers", "held").await;

    let mut worker = world.start(&new).await;
    // The process holds the channel even while the ledger does not, as after an outage.
    let pool = &world.database.pool;
    let lapse = "alter table pause add constraint lapsed check (until < since) not valid;
        update pause set until = since - interval '1 second'";
    sqlx::raw_sql(lapse).execute(pool).await.unwrap();
    wait_until("the worker sees that the hold has lapsed", async || {
        (worker
            .metrics()
            .await
            .sum("nuncio_channel_paused_by_hand", "")
            == 0.0)
            .then_some(())
    })
    .await;
    publisher.send("orders", "sent").await;
    world
        .wait_for_row("is sent", "orders", "sent", |row| row.phase == Sent)
        .await;
    sqlx::raw_sql("alter table pause drop constraint lapsed")
        .execute(pool)
        .await
        .unwrap();

    let status = wait_until("the hold is renewed", async || {
        Some(nuncio("status").await.stdout).filter(|text| text.contains("category_renamed"))
    })
    .await;
    assert!(status.contains(r#"from "old" to "new""#), "{status}");
    let refused = nuncio("resume --channel offers --by ann").await;
    assert!(
        refused.stderr.contains("nuncio ack category_renamed"),
        "{refused:?}"
    );
    assert_eq!(world.broker.queues().await[&new.queue("offers")], (1, 0));

    let acknowledged =
        nuncio("ack category_renamed --channel offers --reason retired --by ann").await;
    assert_eq!(acknowledged.code, Some(0), "{acknowledged:?}");
    world
        .wait_for_row("is sent", "offers", "held", |row| row.phase == Sent)
        .await;
    let status = nuncio("status").await.stdout;
    assert!(!status.contains("category_renamed"), "{status}");
    worker.stop().await;
}
