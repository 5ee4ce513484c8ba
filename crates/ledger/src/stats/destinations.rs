//! Chooses the email domains and number prefixes that statistics count by name.

use std::ops::Range;

use chrono::{DateTime, TimeDelta, Utc};

use super::state::Cursor;
use crate::{Ledger, LedgerError};
use nuncio_domain::recipient::destination::{OTHER, in_domain, in_range};

/// A name outlives the erasure of its recipients, so it must be shared by too many to identify one. The health rules
/// need as many messages.
pub const MIN_RECIPIENTS: i64 = 20;

/// The newest notifications among which those recipients must be. More than a batch of the collector.
const SAMPLE: i64 = 4000;

/// The most domains, and the most prefixes, that are named at one time.
const MAX_NAMES: i64 = 250;

/// How long a name is counted before it has to qualify again.
const TERM: TimeDelta = TimeDelta::days(1);

/// Each named domain and prefix, with the times of acceptance to which it applies.
#[derive(Clone, Debug, Default)]
pub(super) struct DestinationNames(Vec<(String, Range<DateTime<Utc>>)>);

impl DestinationNames {
    /// The name under which the collector counts a notification.
    pub(super) fn of(&self, to: &str, accepted_at: DateTime<Utc>) -> &str {
        let current = self
            .0
            .iter()
            .filter(|(_, period)| period.contains(&accepted_at));
        let mut names = current.map(|(name, _)| name.as_str());
        names
            .find(|name| in_domain(to, name) || in_range(to, name))
            .unwrap_or(OTHER)
    }
}

impl Ledger {
    pub(super) async fn destination_names(&self) -> Result<DestinationNames, LedgerError> {
        let query = sqlx::query!("select name, since, until from stats_destination");
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(DestinationNames(
            rows.map(|row| (row.name, row.since..row.until)).collect(),
        ))
    }

    /// Names the largest destinations for a batch that is about to be counted, and for the following [`TERM`] in the
    /// direction of counting. Does nothing if another process has taken over.
    pub(super) async fn name_destinations(
        &self,
        cursor: &mut Cursor,
        (since, until): (DateTime<Utc>, DateTime<Utc>),
    ) -> Result<(), LedgerError> {
        let term = match until == cursor.counted_until {
            true => (since, until + TERM),
            false => (since - TERM, until),
        };
        let query = sqlx::query_scalar!(
            r#"
            with large as (
                -- ann+1@ and ann+2@ are one recipient.
                select destination(recipient) as name,
                    count(distinct regexp_replace(lower(recipient), '\+.*@', '@') collate "C") as recipients
                from (select recipient from entry where accepted_at < $3 order by accepted_at desc limit $6) sample
                where (select max(accepted_at) from entry where accepted_at < $3) >= $2
                group by 1 having count(*) >= $7
            ), named as (
                select name from stats_destination where since <= $2 and until >= $3
            ), chosen as (
                select name from (
                    select name, row_number() over (partition by starts_with(name, '+') order by recipients desc) as rank
                    from large where recipients >= $7 and name is not null and name not in (table named)) new
                where rank <= $8 - (select count(*) from named where starts_with(name, '+') = starts_with(new.name, '+'))
            ), fence as (
                update stats_state set version = gen_random_uuid()
                where version = $1 and exists (select from chosen) returning version
            ), inserted as (
                insert into stats_destination as d select name, $4, $5 from chosen, fence
                on conflict (name, until) do update set since = least(d.since, excluded.since)
            )
            select version as "version!" from fence
            "#,
            cursor.version,
            since,
            until,
            term.0,
            term.1,
            SAMPLE,
            MIN_RECIPIENTS,
            MAX_NAMES,
        );
        cursor.version = self.fetch_optional(query).await?.unwrap_or(cursor.version);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_applies_only_to_what_was_accepted_in_its_period() {
        let at = |hour| DateTime::UNIX_EPOCH + TimeDelta::hours(hour);
        let names = ["+4917112", "gmail.com"].map(|name| (name.to_owned(), at(2)..at(4)));
        let names = DestinationNames(names.into());
        for (to, hour, expected) in [
            ("+491711234567", 1, OTHER),
            ("+491711234567", 2, "+4917112"),
            ("+491711234567", 4, OTHER),
            ("+491721234567", 3, OTHER),
            ("ann@gmail.com", 3, "gmail.com"),
        ] {
            assert_eq!(names.of(to, at(hour)), expected, "{to} {hour}");
        }
    }
}
