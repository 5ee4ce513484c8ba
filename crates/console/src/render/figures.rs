//! Delivery totals as figures that link to the notifications behind them.

use serde::Serialize;

use super::links;
use super::page::is_json;
use crate::forms::list_query::ANY_PHASE;
use nuncio_domain::phase::Phase;
use nuncio_domain::stats::{Count, GroupKey, Totals};
use nuncio_output::format;

/// A share of bad outcomes from which a figure is highlighted, in percent. Alerts have their own rules.
const NOTABLE_PERCENT: u64 = 5;

/// A label, a CSS class for its color, and its count.
pub type Outcome = (&'static str, &'static str, fn(&Totals) -> u64);

/// Disjoint outcomes, in the order in which they are stacked.
pub const OUTCOMES: [Outcome; 7] = [
    (Count::Delivered.label(), "delivered", |totals| {
        Count::Delivered.of(totals)
    }),
    ("Sent, not confirmed", "sent", without_final_receipt),
    (Count::Delayed.label(), "deferred", |totals| {
        Count::Delayed.of(totals)
    }),
    (Count::NotDelivered.label(), "undelivered", |totals| {
        Count::NotDelivered.of(totals)
    }),
    (Count::Stopped.label(), "stopped", |totals| {
        Count::Stopped.of(totals)
    }),
    (Count::Lost.label(), "failed", |totals| {
        Count::Lost.of(totals)
    }),
    (Count::WaitingTooLong.label(), "overdue", |totals| {
        Count::WaitingTooLong.of(totals)
    }),
];

/// The chart's series in JSON, which programs identify by their labels.
pub const JSON_OUTCOMES: [Outcome; 12] = [
    ("Delivered", "delivered", |totals| totals.delivered),
    ("Sent, no final receipt", "sent", without_final_receipt),
    ("Undelivered", "undelivered", |totals| totals.undelivered),
    ("Deferred", "deferred", |totals| totals.deferred),
    ("Bounced", "bounced", |totals| totals.bounced),
    ("Complained", "complained", |totals| totals.complained),
    ("Failed", "failed", |totals| totals.failed),
    ("Expired", "expired", |totals| totals.expired),
    ("Unconfirmed", "unconfirmed", |totals| totals.unconfirmed),
    ("Suppressed", "suppressed", |totals| totals.suppressed),
    ("Cancelled or superseded", "cancelled", |totals| {
        totals.cancelled + totals.superseded
    }),
    ("Overdue", "overdue", |totals| totals.overdue),
];

fn without_final_receipt(totals: &Totals) -> u64 {
    let reported = Count::Delivered.of(totals) + Count::NotDelivered.of(totals);
    totals.sent.saturating_sub(reported + totals.deferred)
}

/// The list's conditions, and the start of the period.
type ListFilter<'a> = (&'a [(&'a str, &'a str)], &'a str);

/// The totals of one group.
#[derive(Serialize)]
pub struct FigureRow {
    #[serde(flatten)]
    pub key: GroupKey,
    #[serde(flatten)]
    totals: Totals,
    overdue: u64,
    #[serde(skip_serializing_if = "is_json")]
    figures: Vec<Figure>,
    /// [`Totals::by_filter`]: each value, its count and its list.
    #[serde(skip_serializing_if = "is_json")]
    details: Vec<(&'static str, u64, Option<String>)>,
    /// The outcomes as parts of one bar.
    #[serde(skip_serializing_if = "is_json")]
    bar: Vec<BarPart>,
    /// The median and the 95th percentile.
    #[serde(skip_serializing_if = "is_json")]
    latency: [Option<String>; 2],
    /// A page with more detail.
    #[serde(skip_serializing_if = "is_json")]
    pub href: Option<String>,
}

#[derive(Serialize)]
struct Figure {
    label: &'static str,
    value: u64,
    /// A share, or why there is none.
    note: Option<String>,
    notable: bool,
    /// Its tile and column are left out while the total is zero.
    optional: bool,
    href: Option<String>,
}

/// In percent.
#[derive(Serialize)]
struct BarPart {
    color: &'static str,
    x: f64,
    width: f64,
}

impl FigureRow {
    /// `filter` selects the group's notifications in the list, since the given time. It is `None` if the list has no such
    /// filter.
    pub fn new(key: GroupKey, totals: Totals, filter: Option<ListFilter<'_>>) -> Self {
        let percentile = |share| totals.time_to_send.percentile(share).map(format::latency);
        Self {
            key,
            figures: figures(&totals, filter),
            details: totals
                .by_filter()
                .into_iter()
                .map(|(name, value, count)| {
                    (
                        value,
                        count,
                        filter.map(|it| list_link(it, (name, value), "ended_since")),
                    )
                })
                .collect(),
            bar: bar(&totals),
            latency: [0.5, 0.95].map(percentile),
            href: None,
            overdue: totals.overdue,
            totals,
        }
    }
}

/// Templates skip the first few, so the order matters. Shares are of all final and overdue messages, so they add up.
fn figures(totals: &Totals, filter: Option<ListFilter<'_>>) -> Vec<Figure> {
    let ended: u64 = Phase::ALL.map(|phase| totals.in_phase(phase)).iter().sum();
    let whole = ended + totals.overdue;
    // Some of the final ones may have been accepted before the period.
    let waiting = totals.accepted.saturating_sub(ended);
    let figure = |count: Count| {
        let value = count.of(totals);
        let note = if count == Count::Accepted {
            (waiting > 0).then(|| format!("{}+ waiting", format::number(waiting)))
        } else if count == Count::Delivered && totals.sent > 0 {
            Some(if totals.without_receipt == totals.sent {
                "no receipts".to_owned()
            } else {
                share(value, whole)
            })
        } else {
            (value > 0 && !matches!(count, Count::Resent | Count::SentTwice))
                .then(|| share(value, whole))
        };
        let is_bad = matches!(
            count,
            Count::WaitingTooLong
                | Count::NotDelivered
                | Count::Delayed
                | Count::Spam
                | Count::Lost
        );
        Figure {
            label: count.label(),
            value,
            note,
            notable: is_bad && value > 0 && value * 100 >= whole * NOTABLE_PERCENT,
            optional: count.is_optional(),
            href: filter
                .filter(|_| value > 0)
                .and_then(|filter| count_link(count, filter)),
        }
    };
    Count::STATISTICS.map(figure).into()
}

/// The list of the notifications behind a count. Only failures can be listed by the time at which statistics count them.
pub fn count_link(count: Count, filter: ListFilter<'_>) -> Option<String> {
    // The stuck list has no phase and no period.
    if count == Count::WaitingTooLong {
        return Some(links::list(filter.0));
    }
    let is_failure = matches!(
        count,
        Count::NotDelivered | Count::Spam | Count::Stopped | Count::Lost
    );
    let time_field = if is_failure { "ended_since" } else { "since" };
    Some(list_link(filter, count_condition(count)?, time_field))
}

/// The field of the list's filter that selects the notifications behind a count.
pub fn count_condition(count: Count) -> Option<(&'static str, &'static str)> {
    Some(match count {
        Count::Accepted => ANY_PHASE,
        Count::Sent => ("phase", "sent"),
        Count::Delivered => ("delivery", "delivered,complained"),
        Count::Delayed => ("delivery", "forwarded"),
        Count::NotDelivered => ("delivery", "undelivered,bounced"),
        Count::Spam => ("delivery", "complained"),
        Count::Stopped => ("phase", "stopped"),
        Count::Lost => ("phase", "lost"),
        Count::Resent => ("phase", "resent"),
        Count::SentTwice => ("phase", "sent_twice"),
        Count::Waiting | Count::WaitingTooLong | Count::RefusedAtIntake => return None,
    })
}

fn list_link((rest, since): ListFilter<'_>, condition: (&str, &str), time_field: &str) -> String {
    links::list(&[&[condition], rest, &[(time_field, since)]].concat())
}

/// "97.5%". Rounding never turns a part into nothing or everything.
fn share(part: u64, whole: u64) -> String {
    match part as f64 * 100.0 / whole.max(1) as f64 {
        _ if part == 0 => "0%".to_owned(),
        _ if part >= whole => "100%".to_owned(),
        ..0.1 => "<0.1%".to_owned(),
        percent => format!("{:.1}%", percent.min(99.9)),
    }
}

fn bar(totals: &Totals) -> Vec<BarPart> {
    let counts = OUTCOMES.map(|(_, color, count)| (color, count(totals)));
    let all: u64 = counts.iter().map(|(_, count)| count).sum();
    let mut end = 0.0;
    let parts = counts.into_iter().filter(|(_, count)| *count > 0);
    let parts = parts.map(|(color, count)| {
        let (x, width) = (end, count as f64 * 100.0 / all as f64);
        end += width;
        BarPart { color, x, width }
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_never_rounded_to_0_or_100_percent() {
        let shares = [0, 1, 12_345, 99_999, 100_000].map(|part| share(part, 100_000));
        assert_eq!(shares, ["0%", "<0.1%", "12.3%", "99.9%", "100%"]);
    }

    #[test]
    fn shares_and_open_messages_add_up_to_the_accepted_ones() {
        let totals = Totals {
            sent: 20,
            delivered: 20,
            expired: 70,
            unconfirmed: 10,
            cancelled: 100,
            accepted: 231,
            ..Totals::default()
        };
        let all = figures(&totals, None).into_iter();
        let shares: Vec<_> = all
            .filter_map(|one| Some(format!("{} {}", one.label, one.note?)))
            .collect();
        assert_eq!(
            shares,
            [
                "Accepted 31+ waiting",
                "Sent 10.0%",
                "Delivered 10.0%",
                "Stopped on purpose 50.0%",
                "Lost 40.0%"
            ]
        );
    }

    #[test]
    fn overdue_messages_lower_the_shares_of_sent_and_delivered_ones() {
        let totals = Totals {
            accepted: 24,
            sent: 5,
            delivered: 5,
            overdue: 19,
            ..Totals::default()
        };
        let notes = figures(&totals, None)
            .into_iter()
            .filter_map(|one| one.note);
        assert_eq!(
            Vec::from_iter(notes),
            ["19+ waiting", "20.8%", "20.8%", "79.2%"]
        );
    }

    #[test]
    fn messages_without_receipts_are_not_shown_as_zero_percent_delivered() {
        let totals = Totals {
            sent: 9,
            without_receipt: 9,
            ..Totals::default()
        };
        let note = figures(&totals, None).swap_remove(2).note;
        assert_eq!(note.as_deref(), Some("no receipts"));
    }
}
