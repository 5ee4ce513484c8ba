//! Originals that may have been sent in a gap, and have no reservation.

use std::sync::Arc;

use chrono::{TimeDelta, Utc};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::ledger::claim::NewClaim;
use nuncio::ledger::claim::same_text::SameText::{
    self, AwaitsOriginals, Pending, Replacing, Reserved,
};
use nuncio::ledger::retention::tombstone::Tombstone;
use uuid::Uuid;

use super::{PARKED, SENT, Texts, codes, insert, sent_as, text};
use crate::harness::{execute, wait_until};

impl Texts {
    /// With a gap from 30 to 20 minutes ago, which has just been noticed.
    async fn after_gap(policy: Policy) -> Self {
        let texts = Self::new(policy).await;
        texts.ledger.beat().await.unwrap();
        execute(
            &texts.world,
            "insert into gap (since, until, sends_end, sign, done) values (now() - interval '30 minutes',
                now() - interval '20 minutes', now() - interval '19 minutes', 'by_hand', true)",
        )
        .await;
        texts.ledger.beat().await.unwrap();
        texts
    }

    /// Publishes a message of the gap again, and returns the number of repeats that this counts.
    async fn republish(&self, lost: NewClaim) -> u64 {
        let (ledger, terms, lost) = (self.ledger.pin().await.unwrap(), codes(), [lost]);
        let claim = ledger.claim_in_doubt(&terms, &lost, Uuid::new_v4(), false);
        claim.await.unwrap();
        let count = ledger.count_repeats_of_lost(&lost, &self.channel);
        count.await.unwrap()
    }

    async fn reserve_claim(&self, new: &NewClaim) -> SameText {
        insert(&self.ledger, &codes(), new).await;
        let reserved = self.ledger.reserve_text(&new.notification, &self.channel);
        reserved.await.unwrap()
    }
}

fn lost(key: &str) -> NewClaim {
    text(key, Some(25))
}

fn with_other_text(mut new: NewClaim) -> NewClaim {
    Arc::make_mut(&mut new.notification).content.text = Some("The site is up".into());
    new
}

#[tokio::test]
async fn an_original_from_a_gap_stops_its_repeats_like_any_other() {
    for (policy, when_parked) in [
        (AtLeastOnce, Replacing),
        (
            AtMostOnce,
            SameText::Sent {
                key: "a".into(),
                in_doubt: true,
            },
        ),
    ] {
        let texts = Texts::after_gap(policy).await;
        assert_eq!(texts.republish(lost("a")).await, 0);
        assert_eq!(texts.reserve("b", Some(0)).await, Pending);
        texts.set("a", PARKED).await;
        assert_eq!(texts.reserve("b", Some(0)).await, when_parked);
        texts.set("a", &format!("{SENT}, parked_at = null")).await;
        assert_eq!(texts.reserve("c", Some(0)).await, sent_as("a"));
        let repeat = text("c", None).notification;
        let found = texts.ledger.find_same_text(&repeat, &texts.channel).await;
        assert_eq!(found.unwrap(), Some(sent_as("a")));
    }
}

#[tokio::test]
async fn an_original_from_a_gap_stops_no_other_text_and_nothing_outside_its_window() {
    let mut texts = Texts::after_gap(AtLeastOnce).await;
    texts.republish(lost("a")).await;
    texts.set("a", SENT).await;
    let other = with_other_text(text("other", Some(0)));
    assert_eq!(texts.reserve_claim(&other).await, Reserved);

    assert_eq!(texts.reserve("undated", None).await, sent_as("a"));
    // This window reaches the gap's end, but not the original.
    texts.channel.same_text_within = TimeDelta::minutes(22).to_std().ok();
    assert_eq!(texts.reserve("undated", None).await, Reserved);
}

#[tokio::test]
async fn a_repeat_that_was_held_for_days_still_finds_its_original_from_a_gap() {
    let texts = Texts::after_gap(AtLeastOnce).await;
    texts.republish(lost("a")).await;
    texts.set("a", SENT).await;
    insert(&texts.ledger, &codes(), &text("b", Some(0))).await;
    execute(
        &texts.world,
        "with gaps as (update gap set since = since - '3d'::interval, until = until - '3d'::interval,
            sends_end = sends_end - '3d'::interval),
         due as (update recipient_message set asked_at = asked_at - '3d'::interval)
         update entry set first_request_at = first_request_at - '3d'::interval",
    )
    .await;
    texts.ledger.beat().await.unwrap();
    assert_eq!(texts.reserve("b", Some(0)).await, sent_as("a"));
}

#[tokio::test]
async fn an_erased_original_from_a_gap_is_recognized_by_its_hash() {
    let texts = Texts::after_gap(AtLeastOnce).await;
    let original = lost("a");
    texts.republish(original.clone()).await;
    texts.set("a", SENT).await;
    let (key, original) = (
        texts.ledger.list_key().await.unwrap(),
        original.notification,
    );
    let erased = Tombstone::of(&key, &original.to, &original.content).stored();
    let erased = format!("recipient = '', content = '\\x{}'", hex::encode(erased));
    texts.set("a", &erased).await;
    assert_eq!(texts.reserve("b", Some(0)).await, sent_as("a"));
    let other = with_other_text(text("other", Some(0)));
    assert_eq!(texts.reserve_claim(&other).await, Reserved);
}

#[tokio::test]
async fn a_repeat_that_was_sent_first_is_counted_once_when_its_original_is_published_again() {
    let texts = Texts::after_gap(AtLeastOnce).await;
    assert_eq!(texts.reserve("b", Some(0)).await, Reserved);
    texts.set("b", SENT).await;
    // Its reservation has been pruned.
    execute(&texts.world, "delete from recent_text").await;
    assert_eq!(texts.republish(with_other_text(lost("other"))).await, 0);
    assert_eq!(texts.republish(lost("a")).await, 1);
    assert_eq!(texts.republish(lost("a")).await, 0);
    assert_eq!(texts.world.row("sms", "b").await.possible_duplicates, 1);
}

#[tokio::test]
async fn a_claimed_repeat_is_counted_only_if_it_has_passed_the_gate() {
    let texts = Texts::after_gap(AtLeastOnce).await;
    assert_eq!(texts.reserve("b", Some(0)).await, Reserved);
    insert(&texts.ledger, &codes(), &text("c", Some(0))).await;
    assert_eq!(texts.republish(lost("a")).await, 1);
    assert_eq!(texts.world.row("sms", "b").await.possible_duplicates, 1);
}

#[tokio::test]
async fn a_text_that_was_sent_before_the_gap_is_not_counted_as_a_repeat() {
    let texts = Texts::after_gap(AtLeastOnce).await;
    assert_eq!(texts.reserve("b", Some(0)).await, Reserved);
    let before = "first_request_at = now() - interval '40 minutes'";
    texts.set("b", &format!("{SENT}, {before}")).await;
    execute(
        &texts.world,
        "update recipient_message set asked_at = now() - interval '41 minutes'",
    )
    .await;
    assert_eq!(texts.republish(lost("a")).await, 0);
    assert_eq!(texts.reserve("a", Some(25)).await, sent_as("b"));
}

#[tokio::test]
async fn a_repeat_finds_an_original_that_arrives_while_it_reserves_its_text() {
    let texts = Texts::after_gap(AtLeastOnce).await;
    let mut blocker = texts.world.database.session().await;
    sqlx::raw_sql("begin; lock recent_text in share mode")
        .execute(&mut blocker)
        .await
        .unwrap();
    let republish = async {
        wait_until("the reservation waits for the lock", async || {
            let waits = sqlx::query_scalar(
                "select true from pg_locks where relation = 'recent_text'::regclass and not granted
                    and database = (select oid from pg_database where datname = current_database())",
            );
            let waits = waits.fetch_optional(&texts.world.database.pool).await;
            waits.unwrap().filter(|it: &bool| *it)
        })
        .await;
        assert_eq!(texts.republish(lost("a")).await, 0);
        sqlx::raw_sql("commit").execute(&mut blocker).await.unwrap();
    };
    let (repeat, ()) = tokio::join!(texts.reserve("b", Some(0)), republish);
    assert_eq!(repeat, Pending);
}

#[tokio::test]
async fn messages_with_one_text_do_not_wait_for_each_other_after_a_gap() {
    let texts = Texts::after_gap(AtLeastOnce).await;
    // The repeat's first request was throttled.
    assert_eq!(texts.reserve("b", Some(0)).await, Reserved);
    texts.set("b", "phase = 'queued', due_at = now()").await;
    for key in ["a", "twin"] {
        assert_eq!(texts.republish(lost(key)).await, 0);
    }
    assert_eq!(texts.reserve("b", Some(0)).await, Pending);
    assert_eq!(texts.reserve("a", Some(25)).await, Reserved);
    assert_eq!(texts.reserve("twin", Some(25)).await, Pending);
}

#[tokio::test]
async fn a_repeat_does_not_wait_for_a_message_of_a_gap_that_is_not_due() {
    let texts = Texts::after_gap(AtLeastOnce).await;
    let mut reminder = lost("a");
    Arc::make_mut(&mut reminder.notification).send_at = Some(Utc::now() + TimeDelta::days(7));
    texts.republish(reminder).await;
    assert_eq!(texts.reserve("b", None).await, Reserved);
}

#[tokio::test]
async fn under_at_most_once_the_messages_of_the_first_lease_after_a_gap_wait_unless_they_would_expire()
 {
    let texts = Texts::after_gap(AtMostOnce).await;
    let lease = texts.channel.lease;
    assert_eq!(texts.reserve("b", Some(0)).await, AwaitsOriginals(lease));
    let mut urgent = with_other_text(text("urgent", Some(0)));
    Arc::make_mut(&mut urgent.notification).expires_at = Some(Utc::now() + lease * 3 / 2);
    assert_eq!(texts.reserve_claim(&urgent).await, Reserved);

    // The lease counts from the first message, however long ago the gap was recorded.
    execute(
        &texts.world,
        "update gap set noticed_at = now() - interval '15 minutes'",
    )
    .await;
    assert_eq!(texts.reserve("b", Some(0)).await, AwaitsOriginals(lease));
    let earlier = "accepted_at = now() - interval '10 minutes'";
    texts.set("urgent", earlier).await;
    assert_eq!(texts.reserve("b", Some(0)).await, Reserved);
}
