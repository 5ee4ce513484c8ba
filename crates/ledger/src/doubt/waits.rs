//! What notifications in doubt wait for, as operators are told.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError};

#[derive(Clone, Copy, Debug, Default)]
pub struct DoubtWait {
    pub id: Uuid,
    /// Its provider has accepted a later request.
    pub has_later_acceptance: bool,
    /// The deadline of the policy's next resend.
    pub resend_at: Option<DateTime<Utc>>,
    /// Its resend can be held, has no spare, and the provider's API fails its test.
    pub is_resend_held: bool,
}

impl Ledger {
    pub async fn doubt_waits(&self, ids: &[Uuid]) -> Result<Vec<DoubtWait>, LedgerError> {
        let query = sqlx::query_as!(
            DoubtWait,
            r#"select n.id as "id!",
                (select requested_at > n.last_request_at from last_acceptance a where a.provider = n.provider) is true
                    as "has_later_acceptance!",
                nullif(w.deadline, 'infinity') as "resend_at?",
                (coalesce(w.can_be_held, n.possible_duplicates > 0) and w.spares = '{}' and exists (
                    select from credentials_test t
                    where t.provider = n.provider and api_passes_needed > 0 and api_known_until > now())) is true
                    as "is_resend_held!"
             from unnest($1::uuid[]) wanted(id)
             cross join lateral (select * from notification where id = wanted.id offset 0) n
             left join recovery_wait w on w.notification_id = n.id and w.attempt = n.attempt and w.has_resend"#,
            ids,
        );
        self.fetch_all(query).await
    }
}
