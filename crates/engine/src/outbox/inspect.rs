//! Inspects an outbox table: its backlog, and whether row-level security hides rows. A hidden row causes no error, so
//! only the catalog can tell.

use std::time::Duration;

use sqlx::{AssertSqlSafe, FromRow};

use super::table::{IS_PENDING, OutboxTable, quote_if_needed};
use nuncio_config::outbox::Outbox;
use nuncio_domain::health::outbox::WaitingRows;

/// Waiting rows are counted up to this number, because the count runs continuously.
const MAX_COUNT: i64 = 100_000;

/// What a relay's user can see of an outbox.
#[derive(Clone, Debug, FromRow)]
pub(super) struct Inspection {
    /// The same for connections that see the same rows, whichever address or pooler they use.
    pub(super) identity: String,
    user_name: String,
    waiting: i64,
    oldest_seconds: f64,
    /// No policy lets the user read and delete rows.
    pub(super) is_hidden: bool,
    /// The policies may exclude some rows.
    pub(super) is_restricted: bool,
}

impl Inspection {
    pub(super) fn waiting(&self) -> WaitingRows {
        WaitingRows {
            count: self.waiting.unsigned_abs(),
            oldest: Duration::try_from_secs_f64(self.oldest_seconds).unwrap_or_default(),
        }
    }

    /// Describes the effect of row-level security, with the remedy.
    pub(super) fn describe_row_security(&self, schema: &str) -> String {
        let (schema, user) = (quote_if_needed(schema), quote_if_needed(&self.user_name));
        let effect = match self.is_hidden {
            true => "hides its rows",
            false => "may hide some rows",
        };
        format!(
            "row-level security on {schema}.outbox {effect} from the user {user}: as the table's owner, run \
             `create policy nuncio_relay on {schema}.outbox to {user} using (true)`"
        )
    }
}

/// Counts the waiting rows of these channels. Fails if the user may not see them all.
#[nuncio_runtime::boxed]
pub async fn count_waiting(config: &Outbox, channels: &[&str]) -> Result<u64, String> {
    let table = OutboxTable::new(config).map_err(|error| error.to_string())?;
    let found = table.inspect(channels).await;
    let found = found.map_err(|error| table.describe_error(&error))?;
    match found.is_restricted {
        true => Err(found.describe_row_security(&config.schema)),
        false => Ok(found.waiting().count),
    }
}

impl OutboxTable {
    /// Inspects the rows of these channels.
    pub(super) async fn inspect(&self, channels: &[&str]) -> Result<Inspection, sqlx::Error> {
        let query = format!(
            "with policies as (
                select polcmd::text as command, polpermissive as permits,
                    pg_get_expr(polqual, polrelid) is not distinct from 'true' as covers_all
                from pg_policy where polrelid = $2::text::regclass and exists (
                    select from unnest(polroles) id where case when id = 0 then true else pg_has_role(id, 'usage') end)
            ), commands as (
                -- select, update and delete
                select name, count(*) filter (where permits) = 0 as sees_none,
                    count(*) filter (where permits and covers_all) = 0
                        or count(*) filter (where not permits and not covers_all) > 0 as may_miss_some
                from unnest(array['r', 'w', 'd']) name left join policies on command in (name, '*')
                where row_security_active($2::text::regclass) group by name
            )
            select concat_ws(' ', extract(epoch from pg_postmaster_start_time()), current_database(), current_user,
                    $2::text) as identity,
                current_user::text as user_name, count(*) as waiting,
                coalesce(extract(epoch from now() - min(at)), 0)::float8 as oldest_seconds,
                exists (select from commands where sees_none and name <> 'w') as is_hidden,
                exists (select from commands where may_miss_some) as is_restricted
            from (select at from {} where {IS_PENDING} order by id limit $3) pending",
            self.name
        );
        let query = sqlx::query(AssertSqlSafe(query))
            .bind(channels)
            .bind(&self.name)
            .bind(MAX_COUNT);
        let rows = self.run(query).await?;
        Inspection::from_row(rows.first().ok_or(sqlx::Error::RowNotFound)?)
    }
}
