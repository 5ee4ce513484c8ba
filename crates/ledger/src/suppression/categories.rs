//! Holds a channel whose `category` has changed, if the opt-outs of the old one would no longer stop anything.
//!
//! `channel_category` has the category that each channel last ran with. A process compares its file with it when it
//! starts, and either records its own category or holds the channel. It then repeats the comparison until that passes.
//!
//! The hold is a row in `pause`, so every process, command and finding treats the channel as paused. The row lapses unless
//! a process with the new name renews it. After the name is changed back, it therefore lasts until the last process with
//! the new name has stopped, in whatever order processes restart. Those processes also keep the hold in memory, because
//! the row may lapse while the database is unreachable.
//!
//! Nobody knows yet which name will stay, so an opt-out during the hold is recorded under both.

use std::time::Duration;

use super::SuppressionList;
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::gate::consent::ChannelConsent;

/// How long a hold outlasts its last renewal. If renewals take longer, its finding flickers.
pub const HOLD_LEASE: Duration = Duration::from_secs(15);

/// Why a channel is held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CategoryChange {
    pub old: String,
    /// `None` if the channel no longer has a category.
    pub new: Option<String>,
}

impl Ledger {
    /// Records the categories of these channels of this handle, or holds them. Returns the names of those that are held.
    /// Safe to retry after an error.
    pub async fn check_categories(&self, channels: &[String]) -> Result<Vec<String>, LedgerError> {
        let all = self.consent.channels.iter();
        let obeying = Vec::from_iter(all.filter(|it| !it.ignores_suppression));
        let column = |value: fn(&ChannelConsent) -> Option<&str>| {
            Vec::from_iter(obeying.iter().map(|it| value(it).map(str::to_owned)))
        };
        let query = named_query!(
            "check categories",
            {
                "names": "text[]" = &column(|it| Some(&it.name)) as _,
                "kinds": "text[]" = &column(|it| Some(it.kind.as_str())) as _,
                "categories": "text[]" = &column(|it| it.consent.category.as_deref()) as _,
                "checked": "text[]" = channels,
                "lease": "float8" = seconds(HOLD_LEASE),
            },
            r#",
            own as (
                select c.* from arg, unnest(arg.names, arg.kinds, arg.categories) c(channel, kind, category)
            ),
            -- The lock orders this statement and an acknowledgement.
            last as materialized (
                select c.* from arg, channel_category c where c.channel = any(arg.checked) order by c.channel for update of c
            ),
            -- The channels whose last category no channel in the file has.
            abandoned as materialized (
                select own.*, last.category as old_category from own join last using (channel)
                where not exists (select from own other where (other.kind, other.category) = (own.kind, last.category))
            ),
            held as materialized (
                select * from abandoned a where (
                    select true from category_suppression s where (s.kind, s.category) = (a.kind, a.old_category) limit 1)
            ),
            passed as (
                select own.* from arg, own where channel = any(arg.checked) and channel not in (select channel from held)
            ),
            recorded as (
                insert into channel_category as c select channel, category from passed where category is not null order by 1
                on conflict (channel) do update set category = excluded.category where c.category <> excluded.category
            ),
            removed as (
                delete from channel_category where channel in (select channel from passed where category is null)
            ),
            renewed as (
                update pause p set until = now() + make_interval(secs => arg.lease) from arg, held
                where (p.part, p.name, p.old_category) = ('channel', held.channel, held.old_category)
                    and p.new_category is not distinct from held.category and p.ended_at is null and p.until > now()
                returning p.name
            ),
            begun as (
                insert into pause (part, name, until, paused_by, reason, old_category, new_category)
                select 'channel', channel, now() + make_interval(secs => arg.lease), 'worker',
                    format('its category has changed from "%s" to %s', old_category, coalesce('"' || category || '"', 'none')),
                    old_category, category
                from arg, held where channel not in (select name from renewed)
            )
            select channel as "channel!" from held order by 1"#
        );
        let held = self.fetch_all(query).await?;
        Ok(held.into_iter().map(|row| row.channel).collect())
    }

    /// The other names of a list's category in holds. After a hold has lapsed, a name that no channel has run with
    /// still stands for the old one.
    pub(super) async fn other_category_names(
        &self,
        list: SuppressionList<'_>,
    ) -> Result<Vec<String>, LedgerError> {
        let Some(category) = list.category else {
            return Ok(Vec::new());
        };
        let query = sqlx::query!(
            r#"select distinct name, case when new_category = $1 then old_category else new_category end as "other!"
             from pause where ended_at is null and new_category is not null and case
                when until > now() then $1 in (old_category, new_category)
                else new_category = $1 and not exists (select from channel_category where category = $1) end"#,
            category,
        );
        let has_other_kind = |channel: &str| {
            let mut channels = self.consent.channels.iter();
            channels.any(|it| *it.name == *channel && it.kind != list.kind)
        };
        let holds = self.fetch_all(query).await?.into_iter();
        Ok(holds
            .filter(|it| !has_other_kind(&it.name))
            .map(|it| it.other)
            .collect())
    }

    /// Lets a held channel run with its new category, and ends its hold. Safe to retry after an error.
    pub async fn accept_category(
        &self,
        channel: &str,
        change: &CategoryChange,
        by: &str,
        reason: &str,
    ) -> Result<(), LedgerError> {
        let query = named_query!(
            "accept a category",
            {
                "channel": "text" = channel,
                "category": "text" = change.new,
                "actor": "text" = by,
                "reason": "text" = reason,
            },
            ",
            recorded as (
                update channel_category c set category = arg.category from arg
                where c.channel = arg.channel and arg.category is not null returning 1
            ),
            removed as (
                delete from channel_category c using arg where c.channel = arg.channel and arg.category is null returning 1
            )
            update pause p set ended_at = now(), ended_by = arg.actor, ended_for = arg.reason from arg
            where (p.part, p.name) = ('channel', arg.channel) and old_category is not null and ended_at is null and until > now()
                -- Lock the category before the pause, as a renewal does.
                and (select count(*) from recorded) + (select count(*) from removed) >= 0"
        );
        self.execute(query).await?;
        Ok(())
    }
}
