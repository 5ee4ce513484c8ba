//! Asks the [send gate](nuncio_domain::gate) about an operator's resends beforehand, so that those it would end are left
//! as they are. Reserves nothing: the worker's gate still decides before the request.

use std::collections::{HashMap, HashSet};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::decision::{Declined, Remedy, instead_of_resend};
use super::find::unless_sealed;
use super::incident::IncidentView;
use super::offers::ResendOffer;
use super::suppress::describe_reason;
use nuncio_config::{ChannelSettings, ConfiguredNames};
use nuncio_domain::gate::consent::SuppressionReason;
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::gate::{Blocked, Facts, Path, evaluate, final_phase};
use nuncio_domain::message::notification::{Content, Notification};
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::destination::in_range;
use nuncio_domain::send::outcome::NotSent;
use nuncio_ledger::claim::content::hash;
use nuncio_ledger::operator::blocks::BlockedRange;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::restore::report::RecordedGap;
use nuncio_ledger::suppression::SuppressionPeriod;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_toml::values::unknown_name;

/// Recipients that one statement looks up.
const PAGE_SIZE: usize = 500;

const BOUNCED: &str = SuppressionReason::Bounced.as_str();

/// The cause of a suppression that an older version did not record.
const UNKNOWN: &str = "unknown";

/// Shown if `ResendCheck::is_list_unread`.
pub const LIST_UNREAD: &str = "Without `suppression.key`, the suppression list and the limits per recipient could not be checked, so the send gate may still stop a resend.";

const ENDED_BEFORE_GAP: &str = "Warning: the ledger has a gap, and may have lost an earlier resend. Repeating that resend can be an uncounted duplicate. If you resent messages in the gap, run `nuncio restored --dry-run`, which shows how to look for those that were sent.";

/// The warning for these resends, if a gap may have lost an earlier resend of any of them.
pub(super) fn lost_resend_warning(gaps: &[RecordedGap], rows: &[&Row]) -> Option<&'static str> {
    let ended_at = rows
        .iter()
        .filter(|row| row.phase.certainly_not_sent() || row.has_failed_delivery())
        .filter_map(|row| row.settled_at)
        .min()?;
    warning_since(gaps, ended_at)
}

/// The warning for what channels and incidents offer to resend, if a gap may have lost an earlier resend of any of it.
pub async fn lost_offer_warning<F>(
    ledger: &Ledger,
    offers: &[ResendOffer],
    incidents: &[IncidentView<F>],
) -> Result<Option<&'static str>, LedgerError> {
    let offering = incidents.iter().filter(|it| it.offers_resend());
    let times = offering.map(|it| it.began_at);
    match times.chain(offers.iter().map(|it| it.since)).min() {
        Some(earliest) => Ok(warning_since(&ledger.gaps().await?, earliest)),
        None => Ok(None),
    }
}

fn warning_since(gaps: &[RecordedGap], since: DateTime<Utc>) -> Option<&'static str> {
    gaps.iter()
        .any(|it| !it.nothing_lost && it.gap.until >= since)
        .then_some(ENDED_BEFORE_GAP)
}

#[derive(Default)]
pub(super) struct ResendCheck {
    /// The notifications to leave as they are.
    pub declined: HashMap<Uuid, Declined>,
    /// This process lacks the secret for the keyed hashes.
    pub is_list_unread: bool,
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
            all.is_list_unread |= check.is_list_unread;
        }
        Ok(all)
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
