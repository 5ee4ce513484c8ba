//! Stored request templates, which let a replay rebuild the same bytes after a configuration change.

use std::time::Duration;

use crate::{Ledger, LedgerError, seconds};

/// The part of the configuration that determines a channel's requests to one provider.
#[derive(Clone, Debug)]
pub struct StoredTemplate {
    pub channel: String,
    pub provider: String,
    pub hash: [u8; 32],
    /// The template, without secrets.
    pub form: String,
    /// Where its requests can be found: see `nuncio_provider::log::scope`.
    pub scope: String,
}

impl Ledger {
    /// Records that this process uses these templates and scopes.
    pub async fn record_templates(&self, forms: &[StoredTemplate]) -> Result<(), LedgerError> {
        let channels: Vec<&str> = forms.iter().map(|form| &*form.channel).collect();
        let providers: Vec<&str> = forms.iter().map(|form| &*form.provider).collect();
        let hashes: Vec<&[u8]> = forms.iter().map(|form| &form.hash[..]).collect();
        let texts: Vec<&str> = forms.iter().map(|form| &*form.form).collect();
        let scopes: Vec<&str> = forms.iter().map(|form| &*form.scope).collect();
        let query = sqlx::query!(
            "with scoped as (
                insert into process_scope (process, channel, provider, scope)
                select distinct $5, * from unnest($1::text[], $2::text[], $6::text[])
                on conflict (process, channel, provider) do update set last_used = now()
             )
             insert into request_form (channel, provider, hash, form)
             -- Another hash in each ledger, so that a backup can be restored beside the rows of a worker that
             -- had started too early.
             select channel, provider, sha256(hash || convert_to(to_regclass('entry')::oid::text, 'UTF8')), form
             from unnest($1::text[], $2::text[], $3::bytea[], $4::text[]) as u(channel, provider, hash, form)
             on conflict (channel, provider, hash) do update set last_used = now()",
            &channels as &[&str],
            &providers as &[&str],
            &hashes as &[&[u8]],
            &texts as &[&str],
            self.process.text(),
            &scopes as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Up to `limit` templates of a channel and provider, most recently used first.
    pub async fn stored_templates(
        &self,
        channel: &str,
        provider: &str,
        limit: u32,
    ) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select form from request_form where channel = $1 and provider = $2
             order by last_used desc, hash limit $3",
            channel,
            provider,
            i64::from(limit),
        );
        self.fetch_all(query).await
    }

    /// Deletes templates and scopes that have been unused for `age`, and the scopes of settled notifications.
    pub async fn prune_templates(&self, age: Duration) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with processes as (
                delete from process_scope where last_used < now() - make_interval(secs => $1)
             ), requests as (
                delete from request_scope s
                where (select doubt_since from entry where id = s.notification_id) is null
             )
             delete from request_form where last_used < now() - make_interval(secs => $1)",
            seconds(age),
        );
        self.execute(query).await?;
        Ok(())
    }
}
