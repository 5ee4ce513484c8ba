//! Asks the [send gate](nuncio_domain::gate) about an operator's resends beforehand, so that those it would end are left
//! as they are. Reserves nothing: the worker's gate still decides before the request.
//!
//! Every resend passes this check, so it also decides which count as a possible duplicate because of a gap.

use std::collections::{HashMap, HashSet};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::decision::{Declined, Remedy, instead_of_resend};
use super::find::unless_sealed;
use super::suppress::describe_reason;
use nuncio_config::{ChannelSettings, ConfiguredNames};
use nuncio_domain::gate::consent::SuppressionReason;
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::gate::{Blocked, Facts, Path, evaluate, final_phase};
use nuncio_domain::history::HistoryCode;
use nuncio_domain::message::notification::{Content, Notification};
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::destination::in_range;
use nuncio_domain::send::outcome::NotSent;
use nuncio_ledger::claim::content::hash;
use nuncio_ledger::operator::blocks::BlockedRange;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::restore::report::RecordedGap;
use nuncio_ledger::suppression::SuppressionPeriod;
use nuncio_ledger::transition::Move;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_toml::values::unknown_name;

/// Recipients that one statement looks up.
const PAGE_SIZE: usize = 500;

const BOUNCED: &str = SuppressionReason::Bounced.as_str();

/// The cause of a suppression that an older version did not record.
const UNKNOWN: &str = "unknown";

/// Shown if `ResendCheck::is_list_unread`.
pub const LIST_UNREAD: &str = "Without `suppression.key`, the suppression list and the limits per recipient could not be checked, so the send gate may still stop a resend.";

/// Whether a notification ended before a gap, which may therefore have lost an operator's resend of it. Another resend then
/// counts as a possible duplicate. An open notification has no `ended_at`: a gap puts it in doubt instead.
pub fn precedes_gap(ended_at: Option<DateTime<Utc>>, gaps: &[RecordedGap]) -> bool {
    ended_at.is_some_and(|at| {
        gaps.iter()
            .any(|it| !it.nothing_lost && it.gap.may_have_lost_resend(at))
    })
}

#[derive(Default)]
pub(super) struct ResendCheck {
    /// The notifications to leave as they are.
    pub declined: HashMap<Uuid, Declined>,
    /// Those of them that are cancelled, or whose recipient is suppressed for another reason than a bounce.
    pub unwanted: HashSet<Uuid>,
    /// This process lacks the secret for the keyed hashes.
    pub is_list_unread: bool,
    gaps: Vec<RecordedGap>,
    blocks: Vec<BlockedRange>,
    /// The notifications of the current page that have a recorded cancellation.
    cancelled: Vec<Uuid>,
    /// Resends that have passed and will newly count against `per_recipient`, by recipient.
    counted: HashMap<String, u32>,
    /// The texts of those that have passed, for `same_text_within`.
    texts: HashSet<[u8; 32]>,
}

impl ResendCheck {
    /// Checks resends, in order within each channel. With `suppressed_by`, notifications that something else suppressed are
    /// declined too.
    pub(super) async fn run(
        ledger: &Ledger,
        names: &ConfiguredNames,
        rows: &[&Row],
        suppressed_by: Option<&str>,
    ) -> Result<Self, LedgerError> {
        let (mut all, mut rows) = (Self::default(), rows.to_vec());
        rows.sort_by(|a, b| a.channel.cmp(&b.channel));
        for rows in Vec::from_iter(rows.chunk_by(|a, b| a.channel == b.channel)) {
            let check = Self::run_on_channel(ledger, names, rows, suppressed_by).await?;
            all.declined.extend(check.declined);
            all.unwanted.extend(check.unwanted);
            all.is_list_unread |= check.is_list_unread;
        }
        if rows.iter().any(|row| row.phase.is_final()) {
            all.gaps = ledger.gaps().await?;
        }
        Ok(all)
    }

    /// Whether the resend of a checked row counts as a possible duplicate because of a gap.
    pub(super) fn may_repeat_lost_resend(&self, row: &Row) -> bool {
        precedes_gap(row.settled_at, &self.gaps)
    }

    /// Completes the transition of a checked row: counts it if it may repeat a lost resend, and says so in the history.
    pub(super) fn count_duplicate(&self, row: &Row, change: Move, by: &str, reason: &str) -> Move {
        if change.to() != Phase::Queued || !self.may_repeat_lost_resend(row) {
            return change;
        }
        let detail = format!(
            "resent under a new send key as a possible duplicate, because a gap may have lost an earlier resend. Reason: {reason}"
        );
        change
            .possible_duplicate()
            .note(by, "person", detail)
            .with_code(Some(HistoryCode::ResentByOperator))
    }

    async fn run_on_channel(
        ledger: &Ledger,
        names: &ConfiguredNames,
        rows: &[&Row],
        suppressed_by: Option<&str>,
    ) -> Result<Self, LedgerError> {
        let mut check = Self::default();
        // `decide_checked` declines a channel that is not configured.
        let Some(channel) = rows
            .first()
            .and_then(|row| names.channels.get(&row.channel))
        else {
            return Ok(check);
        };
        check.blocks = ledger.blocked_ranges().await?;
        let category = channel.consent.category.as_deref();
        for page in rows.chunks(PAGE_SIZE) {
            let periods = unless_sealed(ledger.suppression_periods(page, category).await)?;
            check.is_list_unread = periods.is_none();
            let periods = periods.filter(|_| !channel.ignores_suppression);
            let periods = periods.unwrap_or_default();
            let ids: Vec<Uuid> = page.iter().map(|row| row.id).collect();
            check.cancelled = ledger.find_cancelled(&ids).await?;
            for row in page {
                let cause = suppression_cause(row, &periods);
                let declined = match cause.zip(suppressed_by) {
                    Some((cause, selected)) if cause != selected => Some(Declined::new(
                        format!("The cause of their suppression is `{cause}`."),
                        &[Remedy::SuppressedBy],
                    )),
                    Some(_) | None => {
                        check
                            .ask_gate(ledger, names, channel, row, &periods)
                            .await?
                    }
                };
                check.declined.extend(declined.map(|why| (row.id, why)));
            }
        }
        Ok(check)
    }

    /// Expiry and stream position are left to [`super::decision::decide`], and guards that only delay do not matter.
    async fn ask_gate(
        &mut self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        channel: &ChannelSettings,
        row: &Row,
        periods: &[SuppressionPeriod],
    ) -> Result<Option<Declined>, LedgerError> {
        let to = &row.recipient;
        let listed_for = list_reason(row, periods, |period| period.until.is_none());
        let serves = |name| {
            names
                .providers
                .get(name)
                .is_some_and(|it| it.serves_region_of(to))
        };
        let is_served = channel.provider_names.iter().any(serves);
        let mut facts = Facts {
            cancelled: self.cancelled.contains(&row.id),
            suppressed: listed_for.is_some(),
            not_in_only_to: channel
                .only_to
                .as_ref()
                .is_some_and(|only| !only.allows(to)),
            region_fault: channel.region_fault(to, is_served),
            range_blocked: self.blocks.iter().any(|block| in_range(to, &block.prefix)),
            ..Facts::default()
        };
        let mut notification = without_content(row);
        if channel.latest_only && !self.is_list_unread {
            facts.overtaken = ledger
                .has_newer_message(
                    &channel.name,
                    &notification.to,
                    notification.id,
                    channel.doubt_stops_repeats(),
                )
                .await?;
        }
        let quota = channel
            .limits
            .per_recipient
            .filter(|_| !self.is_list_unread);
        if let Some(quota) = quota {
            let counted = self.counted.get(to).copied().unwrap_or_default();
            let limit = quota.limit.saturating_sub(counted);
            let is_exhausted = ledger.is_recipient_exhausted(
                &notification,
                Quota { limit, ..quota },
                channel.latest_only,
            );
            facts.over_recipient_limit = is_exhausted.await?;
        }
        let mut text = None;
        if channel.same_text_within.is_some() && !self.is_list_unread {
            notification.content = ledger.content_to_resend(row.id).await?;
            let own = *text.insert(hash(to, &notification.content));
            if self.texts.contains(&own)
                || ledger
                    .find_same_text(&notification, channel)
                    .await?
                    .is_some()
            {
                facts.same_text_sent = Some("");
            }
        }
        if let Err(blocked) = evaluate(Path::Resend, &facts) {
            if facts.cancelled || listed_for.is_some_and(|reason| reason != BOUNCED) {
                self.unwanted.insert(row.id);
            }
            return Ok(Some(decline(row, blocked, listed_for)));
        }
        self.texts.extend(text);
        if quota.is_some_and(|quota| !counts_against(quota, row)) {
            *self.counted.entry(to.clone()).or_default() += 1;
        }
        Ok(None)
    }
}

/// Parses a cause by which suppressed notifications can be selected for a resend.
pub fn parse_cause(text: &str) -> Result<String, String> {
    use SuppressionReason::{Bounced, ByHand, Complained, OptedOut};
    let reasons = [Bounced, OptedOut, Complained, ByHand].map(SuppressionReason::as_str);
    let guards = NotSent::ALL.iter().copied().filter(|cause| {
        final_phase(*cause) == Some(Phase::Suppressed)
            && ![NotSent::Suppressed, NotSent::SameText].contains(cause)
    });
    let known = reasons.into_iter().chain(guards.map(NotSent::as_str));
    let known: Vec<&str> = known.chain([UNKNOWN]).collect();
    match known.contains(&text) {
        true => Ok(text.to_owned()),
        false => Err(unknown_name("cause", text, known)),
    }
}

/// What suppressed a notification: a guard, the provider, or the reason for which its recipient was on a list then.
fn suppression_cause<'a>(row: &'a Row, periods: &'a [SuppressionPeriod]) -> Option<&'a str> {
    let at = row.settled_at.filter(|_| row.phase == Phase::Suppressed)?;
    let recorded = (row.reason.as_deref()).filter(|it| *it != NotSent::Suppressed.as_str());
    let covers = |it: &SuppressionPeriod| it.since <= at && it.until.is_none_or(|end| at <= end);
    recorded
        .or(list_reason(row, periods, covers))
        .or(Some(UNKNOWN))
}

/// The reason of the recipient's entries that apply. The recipient's own wish outranks a bounce.
fn list_reason<'a>(
    row: &Row,
    periods: &'a [SuppressionPeriod],
    applies: impl Fn(&SuppressionPeriod) -> bool,
) -> Option<&'a str> {
    let own = (periods.iter()).filter(|it| it.notification == row.id && applies(it));
    own.map(|it| &*it.reason).min_by_key(|it| *it == BOUNCED)
}

/// Whether the ledger already counts the notification against its recipient's quota.
fn counts_against(quota: Quota, row: &Row) -> bool {
    let is_recent = |at| row.since(at).to_std().unwrap_or_default() < quota.period;
    !row.phase.certainly_not_sent() && row.last_request_at.is_some_and(is_recent)
}

fn decline(row: &Row, blocked: Blocked, listed_for: Option<&str>) -> Declined {
    let detail = match listed_for.filter(|_| blocked.cause == NotSent::Suppressed) {
        Some(reason) => format!("{} ({})", blocked.detail, describe_reason(reason)),
        // Without the other key, so that a plan counts all of them together.
        None if blocked.cause == NotSent::SameText => {
            "another key has the same text for the recipient (`same_text_within`)".to_owned()
        }
        None => blocked.detail,
    };
    let remedies: &[Remedy] = if listed_for == Some(BOUNCED) && blocked.cause != NotSent::Cancelled
    {
        &[Remedy::LiftBounces]
    } else {
        instead_of_resend(row)
    };
    Declined::new(format!("The send gate would stop it: {detail}."), remedies)
}

fn without_content(row: &Row) -> Notification {
    Notification {
        id: row.id,
        channel: row.channel.as_str().into(),
        key: row.key.clone(),
        to: row.recipient.clone(),
        content: Content::default(),
        send_at: row.send_at,
        expires_at: row.expires_at,
        occurred_at: None,
        stream: row.stream.clone(),
        seq: row.seq,
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;
    use nuncio_domain::evidence::gap::{Gap, GapSignal};

    fn minute(number: i64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH + TimeDelta::minutes(number)
    }

    fn gap(since: i64, until: i64, nothing_lost: bool) -> RecordedGap {
        RecordedGap {
            gap: Gap {
                since: minute(since),
                until: minute(until),
                sends_end: minute(until + 1),
                covers_scheduled: false,
            },
            sign: GapSignal::Manual,
            noticed_at: minute(until + 1),
            doubted: 0,
            nothing_lost,
            is_acknowledged: false,
        }
    }

    #[test]
    fn a_resend_is_counted_only_if_a_later_gap_may_have_lost_writes() {
        let gaps = [gap(30, 40, true), gap(10, 20, false)];
        for (case, ended_at, expected) in [
            ("still open", None, false),
            ("before both gaps", Some(5), true),
            ("inside a declared gap", Some(15), true),
            ("at the end of the gap", Some(20), true),
            ("only before a gap that lost nothing", Some(21), false),
            ("after both gaps", Some(45), false),
        ] {
            let is_counted = precedes_gap(ended_at.map(minute), &gaps);
            assert_eq!(is_counted, expected, "{case}");
        }
        assert!(!precedes_gap(Some(minute(5)), &[]));
    }
}
