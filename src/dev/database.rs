//! The temporary ledger: on a private server, or in a new database on the user's.

use std::time::Duration;

use anyhow::{Context as _, anyhow};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _};
use url::Url;

use super::postgres::PrivateServer;
use nuncio_settings::url::{connect_options, parse_url};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct TemporaryDatabase {
    pub url: Url,
    host: DatabaseHost,
}

enum DatabaseHost {
    Private(PrivateServer),
    Shared { server: Url, name: String },
}

impl TemporaryDatabase {
    /// `name` has only letters, digits and hyphens.
    pub async fn create(server: Option<&str>, name: &str) -> anyhow::Result<Self> {
        let Some(server) = server else {
            let (server, url) = PrivateServer::start(name).await?;
            return Ok(Self {
                url,
                host: DatabaseHost::Private(server),
            });
        };
        // The error does not quote it, because it may have a password.
        let server = parse_url(server)
            .ok()
            .filter(|url| {
                matches!(url.scheme(), "postgres" | "postgresql") && !url.cannot_be_a_base()
            })
            .context(
                "--database-url is not a URL such as postgres://USER:PASSWORD@HOST/postgres",
            )?;
        let name = name.replace('-', "_");
        execute(&server, format!("create database {name} encoding 'UTF8' locale 'C' template template0"))
            .await
            .map_err(|error| anyhow!("cannot create a database at --database-url: {error}. It needs a running server, and a user with CREATEDB"))?;
        let mut url = without_parameter(&server, "dbname");
        url.set_path(&name);
        Ok(Self {
            url,
            host: DatabaseHost::Shared { server, name },
        })
    }

    pub async fn remove(self) -> anyhow::Result<()> {
        match self.host {
            DatabaseHost::Private(server) => server.stop().await,
            DatabaseHost::Shared { server, name } => {
                execute(&server, format!("drop database {name} with (force)"))
                    .await
                    .map_err(|error| {
                        anyhow!("cannot drop the database {name}: {error}. Drop it by hand")
                    })
            }
        }
    }
}

/// Deletes every row except the migrations, and the keys that the console has cached. `truncate` would recreate hundreds
/// of files.
pub(super) async fn empty(ledger: &Url) -> anyhow::Result<()> {
    let statement = "do $$ declare name text; begin
        for name in select tablename from pg_tables where schemaname = current_schema()
            and tablename not in ('_sqlx_migrations', 'console_key', 'suppression_key')
        loop
            execute format('delete from %I', name);
        end loop;
    end $$";
    execute(ledger, statement.to_owned())
        .await
        .map_err(|error| anyhow!("cannot empty the ledger: {error}"))
}

pub(super) fn without_password(url: &Url) -> Url {
    let mut url = without_parameter(&without_parameter(url, "password"), "sslpassword");
    // Fails only for a URL that cannot have one.
    let _ = url.set_password(None);
    url
}

/// A parameter outranks the other parts of a Postgres URL.
fn without_parameter(url: &Url, name: &str) -> Url {
    let mut result = url.clone();
    result.set_query(None);
    for (key, value) in url.query_pairs().filter(|(key, _)| key != name) {
        result.query_pairs_mut().append_pair(&key, &value);
    }
    result
}

async fn execute(server: &Url, statement: String) -> anyhow::Result<()> {
    let options = connect_options(server.as_str())?;
    let connecting = tokio::time::timeout(CONNECT_TIMEOUT, options.connect());
    let mut connection = connecting.await.context("the server does not respond")??;
    sqlx::raw_sql(AssertSqlSafe(statement))
        .execute(&mut connection)
        .await?;
    let _ = connection.close().await;
    Ok(())
}

#[test]
fn a_printed_url_has_no_password() {
    let url = Url::parse("postgres://ann:one@db/x?password=two&sslpassword=3&sslmode=require")
        .expect("a URL");
    assert_eq!(
        without_password(&url).as_str(),
        "postgres://ann@db/x?sslmode=require"
    );
}
