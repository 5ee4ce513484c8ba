//! Identical messages to one recipient under different keys: the pattern of a producer that is stuck in a loop.
//!
//! One process searches for them and records the result, which every process reads.
//!
//! A loop is normally reported within two minutes of reaching `min_copies`. The search compares the same fields as the
//! check for duplicates, so metadata and email headers may differ.

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::claim::content::read_content;
use crate::retention::tombstone::Tombstone;
use crate::suppression::key::ListKey;
use crate::{Ledger, LedgerError, seconds};

/// How many of the newest notifications are grouped by recipient. No index has the recipient, or the time of sending.
const SAMPLE: i64 = 20_000;

/// How many frequent recipients one search compares. They are drawn at random, so that mailboxes that get many different
/// messages cannot hide a loop for long.
const MAX_RECIPIENTS: i64 = 10;

/// How many of one recipient's newest messages are compared.
const MAX_COMPARED: i32 = 500;

/// Bounds the content that is read for one recipient, once twice [`RepeatRule::min_copies`] messages have been read.
const MAX_COMPARED_BYTES: i64 = 1 << 20;

/// When a message is repeated.
#[derive(Clone, Copy, Debug)]
pub struct RepeatRule {
    /// The period in which copies are counted.
    pub window: Duration,
    pub min_copies: i64,
}

/// A message that one recipient was sent too often within [`RepeatRule::window`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepeatedMessage {
    pub channel: String,
    pub copies: i64,
    /// The last copy.
    pub last_id: Uuid,
    pub last_at: DateTime<Utc>,
}

struct SentMessage {
    id: Uuid,
    channel: String,
    recipient: String,
    content: Vec<u8>,
    at: DateTime<Utc>,
}

impl Ledger {
    /// Searches all channels for repeated messages, and records each channel's latest.
    pub async fn detect_repeated_messages(&self, rule: RepeatRule) -> Result<(), LedgerError> {
        for ids in self.messages_to_frequent_recipients(rule).await? {
            let key = self.list_key().await?;
            let sent = self.recently_sent_contents(&ids, rule).await?;
            if let Some(repeated) = most_repeated(&key, &sent, rule.min_copies) {
                self.record_repeated_message(&repeated).await?;
            }
        }
        Ok(())
    }

    /// The latest repeated message of each of these channels, if it was sent within 24 hours.
    pub async fn repeated_messages(
        &self,
        channels: &[String],
    ) -> Result<Vec<RepeatedMessage>, LedgerError> {
        let query = sqlx::query_as!(
            RepeatedMessage,
            r#"select distinct on (channel) channel as "channel!", repeated_copies as "copies!",
                repeated_id as "last_id!", repeated_at as "last_at!"
             from monitored_channel where channel = any($1) and repeated_at > now() - interval '24 hours'
             order by channel, repeated_at desc"#,
            channels,
        );
        self.fetch_all(query).await
    }

    /// For each recipient who may have been sent enough messages, their ids. Reads no content.
    async fn messages_to_frequent_recipients(
        &self,
        rule: RepeatRule,
    ) -> Result<Vec<Vec<Uuid>>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select (array_agg(id order by at desc))[1:$4::int] as "ids!"
             from (
                select id, channel, recipient, phase, coalesce(settled_at, last_request_at) as at
                from entry order by accepted_at desc limit $3) sample
             where phase in ('sending', 'sent') and at > now() - make_interval(secs => $1) and recipient <> no_recipient()
                -- Spares a quiet ledger the scan.
                and $2::bigint <= (select sum(count) from stats_rollup r
                    where seconds = 60 and detail = 0 and r.at > now() - make_interval(mins => 1, secs => $1))
             group by recipient collate "C", channel having count(*) >= $2 order by random() limit $5"#,
            seconds(rule.window),
            rule.min_copies,
            SAMPLE,
            MAX_COMPARED,
            MAX_RECIPIENTS,
        );
        self.fetch_all(query).await
    }

    /// The notifications among `ids` that were sent within the window, and after any acknowledgement.
    async fn recently_sent_contents(
        &self,
        ids: &[Uuid],
        rule: RepeatRule,
    ) -> Result<Vec<SentMessage>, LedgerError> {
        let query = sqlx::query_as!(
            SentMessage,
            r#"select id as "id!", channel as "channel!", recipient as "recipient!", content as "content!", settled_at as "at!"
             from (
                select id, channel, recipient, content, settled_at,
                    row_number() over newest as position, sum(octet_length(content)) over newest as bytes
                from notification n
                where id = any($1) and phase = 'sent' and settled_at > now() - make_interval(secs => $2)
                    and settled_at > all(select at from acknowledgement where code = 'repeated_messages' and channel = n.channel)
                window newest as (order by settled_at desc, id)) sent
             where position <= $3 or bytes <= $4"#,
            ids,
            seconds(rule.window),
            2 * rule.min_copies,
            MAX_COMPARED_BYTES,
        );
        self.fetch_all(query).await
    }

    /// Only a later copy or a higher count replaces the record, so the count does not fall as copies leave the window.
    async fn record_repeated_message(&self, repeated: &RepeatedMessage) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update monitored_channel set repeated_id = $2, repeated_at = $3, repeated_copies = $4
             where channel = $1 and keep = any(array(
                select keep from monitored_channel
                where channel = $1 and ((repeated_at, repeated_copies) >= ($3, $4)) is not true for update skip locked))",
            repeated.channel,
            repeated.last_id,
            repeated.last_at,
            repeated.copies,
        );
        self.execute(query).await?;
        Ok(())
    }
}

/// The most frequent of one recipient's messages, if it has enough copies.
fn most_repeated(key: &ListKey, sent: &[SentMessage], min_copies: i64) -> Option<RepeatedMessage> {
    let mut by_content: HashMap<String, Vec<&SentMessage>> = HashMap::new();
    for message in sent {
        // Tombstones make erased content comparable with content that is still stored.
        let tombstone = Tombstone::read(&message.content).or_else(|| {
            let content = read_content(&message.content).ok()?;
            Some(Tombstone::of(key, &message.recipient, &content))
        });
        if let Some(tombstone) = tombstone {
            by_content
                .entry(tombstone.fingerprint())
                .or_default()
                .push(message);
        }
    }
    let identical = by_content.into_values().max_by_key(Vec::len)?;
    let last = identical.iter().max_by_key(|message| message.at)?;
    let copies = i64::try_from(identical.len()).ok()?;
    (copies >= min_copies).then(|| RepeatedMessage {
        channel: last.channel.clone(),
        copies,
        last_id: last.id,
        last_at: last.at,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::claim::content::stored;
    use crate::retention::tombstone::ErasedContent;
    use nuncio_domain::message::notification::Content;

    const ANN: &str = "ann@example.org";

    fn key() -> ListKey {
        ListKey::new(&[7; 32])
    }

    /// An email whose metadata, Message-ID and event time depend on `n`.
    fn email(n: i64, text: &str) -> Content {
        let json = serde_json::json!({
            "subject": "Your order",
            "text": text,
            "extended": { "message_id": format!("<{n}@shop.example>") },
            "metadata": { "trace": n.to_string() },
        });
        let mut content: Content = serde_json::from_value(json).expect("valid content");
        content.event_time = DateTime::from_timestamp(n, 0);
        content
    }

    fn copies(count: i64, content: impl Fn(i64) -> Vec<u8>) -> Option<i64> {
        let sent = Vec::from_iter((0..count).map(|n| SentMessage {
            id: Uuid::new_v4(),
            channel: "mail".into(),
            recipient: ANN.into(),
            content: content(n),
            at: DateTime::UNIX_EPOCH,
        }));
        most_repeated(&key(), &sent, 20).map(|repeated| repeated.copies)
    }

    #[test]
    fn twenty_messages_that_look_the_same_to_their_recipient_are_repeated() {
        for (count, texts, expected) in [
            (19, 1, None),
            (20, 1, Some(20)),
            (57, 3, None),
            (61, 3, Some(21)),
            (50, 50, None),
        ] {
            let content = |n: i64| stored(&email(n, &format!("Order {}", n % texts)));
            assert_eq!(copies(count, content), expected, "{count} of {texts} texts");
        }
    }

    #[test]
    fn erased_content_is_compared_by_its_hash() {
        let erased = |n: i64, text: &str| ErasedContent::of(&key(), ANN, email(n, text)).stored();
        let half_erased = |n: i64| {
            if n < 10 {
                erased(n, "Hi")
            } else {
                stored(&email(n, "Hi"))
            }
        };
        assert_eq!(copies(20, half_erased), Some(20));
        assert_eq!(copies(20, |n| erased(n, &format!("Code {n}"))), None);
        assert_eq!(copies(20, |_| b"damaged".to_vec()), None);
    }
}
