//! The reservations of `same_text_within`. The decision's cases are in `domain::gate::same_text`.

mod gap;

use std::sync::Arc;

use nuncio::config::ChannelSettings;
use nuncio::domain::change::DoubtAfter;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::same_text::SameText::{self, Pending, Replacing, Reserved};
use nuncio::ledger::claim::{ClaimTerms, NewClaim};
use nuncio::ledger::transition::Move;
use sqlx::AssertSqlSafe;

use super::latest_only::{code, codes, insert};
use super::open;
use crate::harness::{Channel, Supports, World, execute};

const SENT: &str = "phase = 'sent', settled_by = 'answer', settled_at = now(), due_at = null,
    doubt_since = null, doubt_cause = null, doubt_generation = null";
const IN_DOUBT: &str = "phase = 'sending', parked_at = null, due_at = now(), doubt_since = now(),
    doubt_cause = 'timeout', doubt_generation = 1";
const PARKED: &str = "phase = 'parked', parked_at = now(), due_at = null";

/// Messages with one text to one recipient, and a window of an hour.
struct Texts {
    world: World,
    ledger: Ledger,
    channel: ChannelSettings,
}

fn text(key: &str, minutes_ago: Option<i64>) -> NewClaim {
    let mut new = code(key, 0, minutes_ago.map(|it| it * 60));
    let content = &mut Arc::make_mut(&mut new.notification).content;
    content.text = Some("The site is down".into());
    content
        .metadata
        .extend((key != "a").then(|| ("trace".into(), key.into())));
    new
}

fn sent_as(key: &str) -> SameText {
    SameText::Sent {
        key: key.into(),
        in_doubt: false,
    }
}

impl Texts {
    async fn new(policy: Policy) -> Self {
        let world = World::new().await;
        let channel =
            Channel::new("sms", policy, Supports::Nothing).setting("same_text_within = \"1h\"");
        let toml = world.config().channel(channel).toml();
        let config = nuncio::config::parse("nuncio.toml", &toml, &|_| None).unwrap();
        Self {
            ledger: open(&world, 4),
            channel: config.channels[0].settings.clone(),
            world,
        }
    }

    /// Inserts it, unless the ledger has it.
    async fn reserve(&self, key: &str, minutes_ago: Option<i64>) -> SameText {
        let new = text(key, minutes_ago);
        insert(&self.ledger, &codes(), &new).await;
        self.ledger
            .reserve_text(&new.notification, &self.channel)
            .await
            .unwrap()
    }

    async fn set(&self, key: &str, columns: &str) {
        let update = sqlx::query(AssertSqlSafe(format!(
            "update entry set {columns} where key = $1"
        )));
        update
            .bind(key)
            .execute(&self.world.database.pool)
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn texts_that_were_due_a_window_apart_pass_and_each_stops_its_own_repeats() {
    let texts = Texts::new(AtMostOnce).await;
    for (key, age) in [("a", 400), ("b", 200)] {
        assert_eq!(texts.reserve(key, Some(age)).await, Reserved);
        texts.set(key, SENT).await;
    }
    assert_eq!(texts.reserve("a again", Some(390)).await, sent_as("a"));
    assert_eq!(texts.reserve("b again", Some(210)).await, sent_as("b"));
    let undated = texts.reserve("from a queue", None).await;
    assert!(matches!(undated, SameText::Sent { .. }), "{undated:?}");

    let posted = ClaimTerms {
        is_from_caller: true,
        deadline: None,
        ..codes()
    };
    insert(&texts.ledger, &posted, &text("posted", None)).await;
    assert_eq!(texts.reserve("posted", None).await, Reserved);
    texts.set("posted", SENT).await;
    texts.set("a again", "send_at = now()").await;
    assert_eq!(texts.reserve("a again", None).await, sent_as("posted"));
}

#[tokio::test]
async fn a_repeat_that_waits_for_doubt_remembers_its_original_beyond_the_reservation() {
    let texts = Texts::new(AtLeastOnce).await;
    assert_eq!(texts.reserve("a", None).await, Reserved);
    texts.set("a", IN_DOUBT).await;
    assert_eq!(texts.reserve("b", None).await, Pending);
    execute(
        &texts.world,
        "update recent_text set until = until - interval '1 day'",
    )
    .await;
    assert_eq!(texts.reserve("b", None).await, Pending);
    texts.set("a", SENT).await;
    assert_eq!(texts.reserve("b", None).await, sent_as("a"));
    assert_eq!(texts.reserve("c", None).await, Reserved);
}

#[tokio::test]
async fn only_one_of_two_waiting_repeats_follows_an_unsent_original_however_late_the_other_is() {
    let texts = Texts::new(AtMostOnce).await;
    assert_eq!(texts.reserve("a", None).await, Reserved);
    texts.set("a", IN_DOUBT).await;
    for key in ["b", "c"] {
        assert_eq!(texts.reserve(key, None).await, Pending);
    }
    let failed = SENT.replace("'sent', settled_by = 'answer'", "'failed'");
    texts.set("a", &failed).await;
    assert_eq!(texts.reserve("b", None).await, Reserved);
    texts.set("b", SENT).await;
    execute(
        &texts.world,
        "update recent_text set until = until - interval '1 day'",
    )
    .await;
    assert_eq!(texts.reserve("c", None).await, sent_as("b"));
}

#[tokio::test]
async fn one_of_many_repeats_replaces_a_parked_original_and_stays_counted_once() {
    let texts = Texts::new(AtLeastOnce).await;
    assert_eq!(texts.reserve("a", None).await, Reserved);
    texts.set("a", IN_DOUBT).await;
    texts.set("a", PARKED).await;
    let keys = ["b", "c", "d", "e", "f", "g"];
    let results = futures_util::future::join_all(keys.map(|key| texts.reserve(key, None))).await;
    assert_eq!(
        results.iter().filter(|it| **it == Pending).count(),
        5,
        "{results:?}"
    );
    let key = keys[results.iter().position(|it| *it == Replacing).unwrap()];
    let id = World::reference("sms", key);
    for is_new in [true, false] {
        assert_eq!(texts.ledger.count_replacement(id).await.unwrap(), is_new);
    }

    // An operator resends the original. The two must not wait for each other.
    texts.set(key, IN_DOUBT).await;
    texts.set("a", IN_DOUBT).await;
    assert_eq!(texts.reserve("a", None).await, Pending);
    assert_eq!(texts.reserve(key, None).await, Replacing);

    let close = Move::new(id, 1, Phase::Sending, Phase::Unconfirmed).unwrap();
    texts
        .ledger
        .apply(&[close.doubt(DoubtAfter::Kept)])
        .await
        .unwrap();
    let row = texts.world.row("sms", key).await;
    assert_eq!(
        (row.phase, row.possible_duplicates),
        (Phase::Unconfirmed, 1)
    );
}

#[tokio::test]
async fn under_at_most_once_only_another_text_overtakes_a_code_in_doubt() {
    let mut texts = Texts::new(AtMostOnce).await;
    texts.channel.latest_only = true;
    let channels = [texts.channel.clone()];
    assert_eq!(texts.reserve("a", Some(3)).await, Reserved);
    texts.set("a", IN_DOUBT).await;
    assert_eq!(texts.reserve("b", Some(2)).await, Pending);
    texts.set("a", PARKED).await;
    assert!(
        !texts
            .ledger
            .close_overtaken_parked(&channels)
            .await
            .unwrap()
    );
    insert(&texts.ledger, &codes(), &code("other", 0, None)).await;
    assert!(
        texts
            .ledger
            .close_overtaken_parked(&channels)
            .await
            .unwrap()
    );
}
