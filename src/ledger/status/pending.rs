//! Which channels have work, in one statement for all of them.

use crate::ledger::{Ledger, LedgerError};

/// What to check of a channel's streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamCheck {
    /// Nothing.
    Skip,
    /// Whether a stream is due for a poll.
    Due,
    /// Whether anything remains of strict ordering.
    Leftovers,
}

/// The work that waits for one channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingWork {
    /// Queued rows are due.
    pub has_due_rows: bool,
    /// The [`StreamCheck`] found something.
    pub has_streams: bool,
}

impl Ledger {
    /// The pending work of each channel, in the given order. Takes no locks.
    pub async fn pending_work(
        &self,
        channels: &[(&str, StreamCheck)],
    ) -> Result<Vec<PendingWork>, LedgerError> {
        let names: Vec<&str> = channels.iter().map(|(name, _)| *name).collect();
        let wants = |wanted| -> Vec<bool> {
            let checks = channels.iter();
            checks.map(|(_, check)| *check == wanted).collect()
        };
        let (due, leftovers) = (wants(StreamCheck::Due), wants(StreamCheck::Leftovers));
        let query = sqlx::query_as!(
            PendingWork,
            // Unlike `exists`, `order by` keeps to the indexes even if one channel has most of the table.
            // `is true` rules out `entry_phase`, through which each channel would read every scheduled row.
            // Subqueries keep the plan cached: see `schema::session`.
            r#"select
                (select true from entry where channel = c.name and due_at <= now() and (phase = 'queued') is true
                    order by due_at limit 1) is not null as "has_due_rows!",
                case when c.due then
                    (select true from stream where channel = c.name and look_at <= now()
                        order by look_at limit 1) is not null
                when c.leftovers then
                    (select true from stream where channel = c.name and look_at is not null
                        order by look_at limit 1) is not null
                    or (select true from entry where channel = c.name and waits_since is not null
                        order by stream, seq limit 1) is not null
                else false end as "has_streams!"
             from unnest((select $1::text[]), (select $2::bool[]), (select $3::bool[]))
                with ordinality c(name, due, leftovers, position)
             order by c.position"#,
            &names as &[&str],
            &due,
            &leftovers,
        );
        self.fetch_all(query).await
    }
}
