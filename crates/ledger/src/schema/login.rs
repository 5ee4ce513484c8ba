//! The test of a database login, for `nuncio check` and for a login that a URL's file has rotated in.
//!
//! Another schema and missing privileges reject a new login. Ownership and settings only warn, because the previous
//! user may be about to expire.

use sqlx::{Connection as _, PgConnection};

use super::search_path::{SettingScope, confine, ledger_schemas};
use super::session::SETTINGS;
use super::{is_up_to_date, may_update, tables};
use crate::{Ledger, LedgerError};

/// What a session has shown about its login.
#[derive(Debug, Default)]
pub struct LoginReport {
    /// The user who logged in, as an SQL identifier.
    user: String,
    /// The schema that holds the ledger, or in which this session would create it.
    pub(crate) schema: Option<String>,
    has_ledger: bool,
    /// On the ledger's existing tables, such as `insert on entry`.
    lacking_privileges: Vec<String>,
    /// The user owns tables of the ledger, or would by creating it, and does not own the database.
    owns_only_tables: bool,
    /// The [`SETTINGS`] from which the session differs, such as `jit = 'off'`.
    lacking_settings: Vec<String>,
}

impl LoginReport {
    /// Works on a ledger of any version, and without one.
    pub(crate) async fn read(connection: &mut PgConnection) -> sqlx::Result<Self> {
        let ledger_schema = ledger_schemas(connection).await?.into_iter().next();
        let (names, values): (Vec<&str>, Vec<&str>) = SETTINGS.into_iter().unzip();
        sqlx::query_as!(
            Self,
            r#"with ledger as (
                select name, c.oid, relowner from unnest($2::text[]) name
                join pg_class c on c.oid = to_regclass($1::text || '.' || name)
             )
             select quote_ident(session_user) as "user!", coalesce($1, quote_ident(current_schema())) as schema,
                $1 is not null as "has_ledger!",
                array(select needed || ' on ' || name
                    from ledger, unnest(array['select', 'insert', 'update', 'delete']) needed
                    where not has_table_privilege(ledger.oid, needed)) as "lacking_privileges!",
                pg_get_userbyid(datdba) <> session_user and case
                    -- After `set role`, new tables belong to that role.
                    when $1 is null then current_user = session_user
                    else exists (select from ledger where pg_get_userbyid(relowner) = session_user)
                end as "owns_only_tables!",
                array(select format('%s = %L', name, value) from unnest($3::text[], $4::text[]) needed (name, value)
                    where current_setting(name) <> value) as "lacking_settings!"
             from pg_database where datname = current_database()"#,
            ledger_schema,                       // $1
            &Vec::from_iter(tables()) as &[&str], // $2
            &names as &[&str],                   // $3
            &values as &[&str],                  // $4
        )
        .fetch_one(connection)
        .await
    }

    /// Why this user must not replace the one who resolved the schema `expected`, with the remedy.
    pub(crate) fn rejection(&self, expected: Option<&str>) -> Option<String> {
        let found = self.schema.as_deref();
        // Statements do not name their schema, so another search path could lead to another ledger.
        if found != expected {
            let [found, expected] = [found, expected].map(|it| it.unwrap_or("none"));
            return Some(format!(
                "the new user resolves the schema {found}, but the ledger is in {expected}: give the user `usage` on \
                 that schema, and put it first on the user's search path"
            ));
        }
        let privilege = self.lacking_privileges.first()?;
        Some(format!(
            "the new user lacks privileges, such as {privilege}: give it the old user's grants"
        ))
    }

    /// `is_from_file`: the login may be rotated without a restart.
    pub fn warnings(&self, is_from_file: bool) -> Vec<String> {
        let (user, mut warnings) = (&self.user, Vec::new());
        if is_from_file && self.owns_only_tables {
            let owns = if self.has_ledger { "owns" } else { "would own" };
            warnings.push(format!(
                "the database user {user} {owns} the ledger's tables, but not the database. If your vault replaces this \
                 user, the next one cannot use the tables, and sending stops. Let a permanent role own them: see \
                 docs/reference/configuration.md#short-lived-users"
            ));
        }
        if !self.lacking_settings.is_empty() {
            let statements = self
                .lacking_settings
                .iter()
                .map(|setting| format!("alter role {user} set {setting};"));
            warnings.push(format!(
                "the sessions of the database user {user} lack settings that a pooler does not forward, so queries may \
                 scan whole tables or hold locks for too long. Run `{}`, and let the pooler reconnect",
                Vec::from_iter(statements).join(" ")
            ));
        }
        warnings
    }
}

impl Ledger {
    /// Fails unless this user has the privileges to start a worker, including any pending migration. Changes nothing.
    pub async fn test_login(&self) -> Result<LoginReport, LedgerError> {
        let mut connection = self.acquire().await?;
        let report = LoginReport::read(&mut connection).await?;
        if !report.lacking_privileges.is_empty() {
            return Err(LedgerError::MissingPrivileges(
                report.lacking_privileges.join(", "),
            ));
        }
        let mut transaction = connection.begin().await?;
        confine(&mut transaction, SettingScope::Transaction).await?;
        if !is_up_to_date(&mut transaction).await? {
            may_update(&mut transaction).await?;
        }
        Ok(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(schema: &str, privileges: &[&str]) -> LoginReport {
        LoginReport {
            user: "lease2".into(),
            schema: Some(schema.into()),
            has_ledger: true,
            lacking_privileges: privileges.iter().map(|&it| it.into()).collect(),
            owns_only_tables: true,
            lacking_settings: vec!["jit = 'off'".into()],
        }
    }

    #[test]
    fn only_another_schema_or_a_missing_privilege_rejects_a_login() {
        for (schema, privileges, expected) in [
            ("public", &[][..], None),
            ("other", &[], Some("resolves the schema other")),
            (
                "public",
                &["insert on entry"],
                Some("such as insert on entry"),
            ),
        ] {
            let rejection = report(schema, privileges).rejection(Some("public"));
            assert_eq!(rejection.is_some(), expected.is_some(), "{rejection:?}");
            assert!(
                rejection
                    .unwrap_or_default()
                    .contains(expected.unwrap_or_default())
            );
        }
    }

    #[test]
    fn ownership_warns_only_for_a_login_from_a_file() {
        for is_from_file in [true, false] {
            let warnings = report("public", &[]).warnings(is_from_file).join("\n");
            assert_eq!(warnings.contains("lease2 owns"), is_from_file, "{warnings}");
            assert!(
                warnings.contains("`alter role lease2 set jit = 'off';`"),
                "{warnings}"
            );
        }
    }
}
