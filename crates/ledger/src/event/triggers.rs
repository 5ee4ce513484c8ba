//! Enabling and disabling events. Triggers record them, which covers every code path and worker version and costs
//! nothing while disabled.

use std::time::Duration;

use sqlx::Connection;

use crate::schema::try_ddl;
use crate::{Ledger, LedgerError};
use nuncio_domain::event::Destination;

/// Creates the triggers for one destination.
const CREATE_TRIGGERS: &str = include_str!("create_triggers.sql");

const DROP_TRIGGERS: &str = r#"
    set local lock_timeout = '2s';
    lock table entry, acceptance in share update exclusive mode;
    set local lock_timeout = '200ms';
    drop trigger if exists "events_for_DESTINATION" on acceptance;
    drop trigger if exists "new_events_for_DESTINATION" on entry;
    drop trigger if exists "events_for_DESTINATION" on entry;
    delete from event_destination where destination = 'DESTINATION'"#;

const DELETE_BATCH: i64 = 10_000;

/// Attempts of a command to lock busy tables. A starting process tries once, and again later.
pub const MAX_LOCK_ATTEMPTS: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(250);

impl Ledger {
    /// The destinations for which events are recorded.
    pub async fn enabled_destinations(&self) -> Result<Vec<Destination>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select destination from event_destination
             where is_enabled and (select count(*) from pg_trigger
                where tgrelid in ('entry'::regclass, 'acceptance'::regclass)
                    and tgname in ('events_for_' || destination, 'new_events_for_' || destination)) = 3"
        );
        let names = self.fetch_all(query).await?;
        let enabled = names.iter().filter_map(|name| Destination::from_name(name));
        let mut enabled: Vec<Destination> = enabled.collect();
        enabled.sort_unstable();
        Ok(enabled)
    }

    /// Whether some process holds the lease to send to a destination.
    pub async fn has_event_sender(&self, destination: Destination) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from event_destination where destination = $1 and until >= now()) as "exists!""#,
            destination.as_str(),
        );
        self.fetch_one(query).await
    }

    /// Starts recording events for a destination. Returns `false`, without changes, if the tables stayed locked for all
    /// `tries` or the user lacks the privilege. Idempotent.
    pub async fn enable_events(
        &self,
        destination: Destination,
        tries: u32,
    ) -> Result<bool, LedgerError> {
        if self.enabled_destinations().await?.contains(&destination) {
            return Ok(true);
        }
        // Without the privilege, the attempt would only block writers: locking a table needs fewer privileges.
        if !self.may_enable_events().await? {
            return Ok(false);
        }
        self.change_triggers(CREATE_TRIGGERS, destination, tries)
            .await
    }

    /// Whether this user may create the triggers.
    pub async fn may_enable_events(&self) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select has_table_privilege('entry', 'trigger')
                and has_table_privilege('acceptance', 'trigger') as "is_allowed!""#
        );
        self.fetch_one(query).await
    }

    /// Stops recording events for a destination and deletes its pending ones. Returns `false` like
    /// [`Ledger::enable_events`].
    pub async fn disable_events(&self, destination: Destination) -> Result<bool, LedgerError> {
        if !self
            .change_triggers(DROP_TRIGGERS, destination, MAX_LOCK_ATTEMPTS)
            .await?
        {
            return Ok(false);
        }
        while self.delete_pending_events(destination).await? > 0 {}
        Ok(true)
    }

    async fn change_triggers(
        &self,
        statements: &str,
        destination: Destination,
        tries: u32,
    ) -> Result<bool, LedgerError> {
        let statements = statements.replace("DESTINATION", destination.as_str());
        for done_before in 0..tries {
            if done_before > 0 {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            let changed = self.run(async |connection| {
                let mut transaction = connection.begin().await?;
                let done = try_ddl(&mut transaction, statements.clone()).await?;
                transaction.commit().await?;
                Ok(done)
            });
            if changed.await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes one batch and returns its size.
    async fn delete_pending_events(&self, destination: Destination) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with changes as (
                delete from event where ctid = any(array(select ctid from event where destination = $1 limit $2))
                returning 1
             ), topical as (
                delete from recipient_event where ctid = any(array(
                    select ctid from recipient_event where destination = $1 limit $2))
                returning 1
             ), queued as (
                delete from queued_event where ctid = any(array(
                    select ctid from queued_event where destination = $1 limit $2))
                returning 1
             )
             select (select count(*) from changes) + (select count(*) from topical)
                + (select count(*) from queued) as "deleted!""#,
            destination.as_str(),
            DELETE_BATCH,
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }
}
