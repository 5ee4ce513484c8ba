//! The evidence for [`crate::domain::route::prefer`], shared by all workers.

use std::collections::BTreeSet;

use crate::domain::attribution::RUN_LENGTH;
use crate::domain::route::{AVOIDED_FOR, CountryRoute};
use crate::ledger::{Ledger, LedgerError, seconds};

impl Ledger {
    /// Records a recipient whom the route did not reach, and avoids the route if that completes a run. Only a delivery
    /// ends the run, so once the route is used again, its first failure is enough.
    /// Safe to retry after an error.
    pub async fn record_route_failure(
        &self,
        route: &CountryRoute,
        recipient: &str,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into failing_route as r (channel, provider, country, recipients)
             values ($1, $2, $3, array[$4::bytea])
             on conflict (channel, provider, country) do update set
                recipients = (excluded.recipients || array_remove(r.recipients, $4))[1:$5],
                last_at = now(),
                avoided_until = case when cardinality(array_remove(r.recipients, $4)) + 1 >= $5
                    then now() + make_interval(secs => $6) else r.avoided_until end",
            route.channel,
            route.provider,
            route.country,
            self.list_key().await?.hash(recipient),
            RUN_LENGTH.cast_signed(),
            seconds(AVOIDED_FOR),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends the runs of routes that have delivered. One that is avoided stays so, since the delivery may be an old one.
    /// Safe to retry after an error.
    pub async fn clear_route_failures(
        &self,
        routes: &BTreeSet<CountryRoute>,
    ) -> Result<(), LedgerError> {
        let column =
            |field: fn(&CountryRoute) -> &str| routes.iter().map(field).collect::<Vec<_>>();
        let channels = column(|route| &route.channel);
        let providers = column(|route| &route.provider);
        let countries = column(|route| &route.country);
        let query = sqlx::query!(
            "update failing_route set recipients = '{}' where (channel, provider, country) in (
                select channel, provider, country
                -- Subqueries keep the plan cached: see `schema::session`.
                from unnest((select $1::text[]), (select $2::text[]), (select $3::text[])) as u(channel, provider, country)
                join failing_route using (channel, provider, country)
                where recipients <> '{}' order by 1, 2, 3 for update of failing_route)",
            &channels as &[&str],
            &providers as &[&str],
            &countries as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }
}
