//! Whether listing a period of a provider's log takes fewer requests than looking up its rows. No I/O.

use std::ops::Range;

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};

use nuncio_ledger::doubt::unlisted::RowsInDoubt;
use nuncio_provider::listing::ListingProperties;

/// Fewer rows are looked up. A listing compares all notifications of its period, which costs the database more than a
/// few lookups cost the provider.
pub(super) const MIN_ROWS: usize = 20;

/// A listing may take one request for this many rows, by estimate and in fact. Rows that it does not find still need
/// their lookups, so at worst it adds half to them.
const ROWS_PER_REQUEST: usize = 2;

/// A listing that may be worth making.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ListingOption {
    /// The period of the requests in doubt.
    pub(super) period: Range<DateTime<Utc>>,
    /// The period whose records the provider returns for it.
    pub(super) returned: Range<DateTime<Utc>>,
    pub(super) rows: usize,
    page_size: usize,
}

impl ListingOption {
    /// The listings that could settle `groups`, which are sorted by their start. A listing is widened by `margin`, and
    /// groups are merged if their listings would overlap.
    pub(super) fn all(
        groups: &[RowsInDoubt],
        log: &ListingProperties,
        margin: TimeDelta,
        now: DateTime<Utc>,
    ) -> Vec<Self> {
        if log.is_paid {
            return Vec::new();
        }
        let mut options: Vec<Self> = Vec::new();
        for RowsInDoubt { period, rows } in groups {
            let returned = returned(period.start - margin..period.end + margin, log, now);
            match options
                .last_mut()
                .filter(|last| returned.start < last.returned.end)
            {
                Some(last) => {
                    last.period.end = last.period.end.max(period.end);
                    last.returned.end = last.returned.end.max(returned.end);
                    last.rows += rows;
                }
                None => options.push(Self {
                    period: period.clone(),
                    returned,
                    rows: *rows,
                    page_size: log.page_size as usize,
                }),
            }
        }
        options.retain(|option| option.rows >= MIN_ROWS);
        options
    }

    /// The requests after which it is abandoned. The log may have other applications' messages, which no estimate sees.
    pub(super) const fn max_requests(&self) -> usize {
        self.rows / ROWS_PER_REQUEST
    }

    /// The traffic from which it is too expensive, so that counting can stop there.
    pub(super) const fn max_traffic(&self) -> usize {
        self.max_requests().saturating_mul(self.page_size)
    }

    /// Whether to make it, if the ledger has `traffic` notifications in the returned period. That may miss the rows in
    /// doubt, if they were accepted long before their request.
    pub(super) fn is_cheaper(&self, traffic: usize) -> bool {
        traffic.max(self.rows) < self.max_traffic()
    }
}

/// Widens a period to the resolution of the log's filter. Without a filter, a listing starts at the newest record.
fn returned(
    period: Range<DateTime<Utc>>,
    log: &ListingProperties,
    now: DateTime<Utc>,
) -> Range<DateTime<Utc>> {
    let Some(resolution) = log.resolution else {
        return period.start..now;
    };
    let step = TimeDelta::from_std(resolution).unwrap_or_default();
    let start = period.start.duration_trunc(step).unwrap_or(period.start);
    start..period.end.duration_round_up(step).unwrap_or(period.end)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const LOG: ListingProperties = ListingProperties {
        page_size: 100,
        settle: Duration::ZERO,
        retention: Duration::MAX,
        resolution: Some(Duration::from_secs(1)),
        has_reference: true,
        is_paid: false,
    };

    fn minute(minute: i64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH + TimeDelta::minutes(minute)
    }

    /// For groups of one minute, given as start and rows. Now is minute 5,000.
    fn options(groups: &[(i64, usize)], log: ListingProperties) -> Vec<ListingOption> {
        let group = |&(start, rows): &(i64, usize)| RowsInDoubt {
            period: minute(start)..minute(start + 1),
            rows,
        };
        let groups: Vec<_> = groups.iter().map(group).collect();
        ListingOption::all(&groups, &log, TimeDelta::minutes(10), minute(5000))
    }

    #[test]
    fn close_groups_share_a_listing_and_an_outlier_does_not_widen_it() {
        let options = options(&[(100, 1), (2000, 15), (2015, 15), (3000, 40)], LOG);
        let found: Vec<_> = options
            .iter()
            .map(|option| (option.returned.clone(), option.rows))
            .collect();
        assert_eq!(
            found,
            [
                (minute(1990)..minute(2026), 30),
                (minute(2990)..minute(3011), 40)
            ]
        );
        assert_eq!(options[0].period, minute(2000)..minute(2016));
    }

    #[test]
    fn a_coarse_or_missing_time_filter_widens_what_is_returned() {
        let day = Some(Duration::from_hours(24));
        for (resolution, expected) in [
            (day, minute(1440)..minute(2880)),
            (None, minute(1490)..minute(5000)),
        ] {
            let options = options(
                &[(1500, 10), (2500, 10)],
                ListingProperties { resolution, ..LOG },
            );
            assert_eq!((options.len(), &options[0].returned), (1, &expected));
        }
    }

    #[test]
    fn a_listing_is_chosen_only_if_it_is_free_and_takes_at_most_half_the_requests() {
        let option = options(&[(100, 40)], LOG).remove(0);
        assert!(option.is_cheaper(1999) && !option.is_cheaper(2000));
        assert!(
            !options(
                &[(100, 40)],
                ListingProperties {
                    page_size: 1,
                    ..LOG
                }
            )[0]
            .is_cheaper(0)
        );
        assert_eq!(
            options(
                &[(100, 4000)],
                ListingProperties {
                    is_paid: true,
                    ..LOG
                }
            ),
            []
        );
    }
}
