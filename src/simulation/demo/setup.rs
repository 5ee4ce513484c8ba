//! Creates and removes the demo's own database, exchange and queues.

use std::time::Duration;

use anyhow::{Context as _, bail};
use lapin::Connection;
use lapin::options::{ExchangeDeleteOptions, QueueDeleteOptions};
use secrecy::{ExposeSecret, SecretString};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, PgConnection, PgPool};
use url::Url;

use super::args::DemoArgs;
use super::channels::{CHANNELS, DemoProviders};
use super::config_file::{self, Folder};
use nuncio_config::{self as config, Config};
use nuncio_engine::broker::connection::connect;
use nuncio_engine::broker::topology;
use nuncio_ledger::Ledger;
use nuncio_settings::url::{connect_options, parse_url};

/// The two servers.
pub(super) struct Servers {
    database: Url,
    pub(super) broker: String,
}

/// Reads where the servers are. `env` reads environment variables.
pub(super) fn servers(env: &dyn Fn(&str) -> Option<String>) -> anyhow::Result<Servers> {
    let given = |name: &str| {
        env(name).with_context(|| {
            format!("{name} is not set. scripts/demo starts private servers, sets it and runs this")
        })
    };
    let database = given("NUNCIO_DATABASE_URL")?;
    Ok(Servers {
        // Not the URL itself, which may hold a password.
        database: parse_url(&database)
            .ok()
            .context("NUNCIO_DATABASE_URL is not a URL")?,
        broker: given("NUNCIO_AMQP_URL")?,
    })
}

impl Servers {
    /// The URL of the demo's database: the given one with another name.
    pub(super) fn database_of(&self, name: &str) -> String {
        let mut url = self.database.clone();
        url.set_path(&database_name(name));
        url.into()
    }
}

fn database_name(name: &str) -> String {
    name.replace('-', "_")
}

/// A database with the schema, queues without messages, and a configuration that names both.
pub(super) struct Setup {
    pub(super) config: Config,
    pub(super) database: String,
    /// Connections to it.
    pub(super) pool: PgPool,
    server: PgConnectOptions,
}

impl Setup {
    /// Removes what an earlier demo of this name left, and sets everything up.
    pub(super) async fn prepare(
        args: &DemoArgs,
        servers: &Servers,
        folder: &Folder,
        providers: &DemoProviders,
    ) -> anyhow::Result<Self> {
        let addresses = CHANNELS
            .each_ref()
            .map(|channel| providers.address(channel));
        let text = config_file::text(&args.name, servers, &addresses);
        folder.write_config(&text)?;
        let name = folder.config().display().to_string();
        let config = config::parse(&name, &text, &|_| None)?;

        // Connect to both servers before changing either.
        let connection = to_broker(&config).await?;
        let server = connect_options(servers.database.as_str())?;
        let database = database_name(&args.name);
        create_database(&server, &database).await?;
        let url = servers.database_of(&args.name);
        migrate(SecretString::from(url.clone())).await?;
        let setup = Self {
            config,
            database,
            pool: PgPoolOptions::new().max_connections(2).connect_lazy(&url)?,
            server,
        };
        setup.clear_broker(&connection).await?;
        for channel in &setup.config.channels {
            topology::declare(&connection, &setup.config.broker, channel).await?;
        }
        // The topology is declared; a failed close does not matter.
        let _ = connection.close(200, "done".into()).await;
        Ok(setup)
    }

    /// A connection to the broker.
    pub(super) async fn connect(&self) -> anyhow::Result<Connection> {
        to_broker(&self.config).await
    }

    /// Removes the database, the exchanges and the queues.
    pub(super) async fn clear(self) -> anyhow::Result<()> {
        self.pool.close().await;
        let mut server = open(&self.server).await?;
        drop_database(&mut server, &self.database).await?;
        let _ = server.close().await;
        let connection = self.connect().await?;
        self.clear_broker(&connection).await?;
        let _ = connection.close(200, "done".into()).await;
        Ok(())
    }

    async fn clear_broker(&self, connection: &Connection) -> anyhow::Result<()> {
        Ok(delete_topology(&connection.create_channel().await?, &self.config).await?)
    }
}

/// Deletes a configuration's queues and exchanges, if they exist.
pub(super) async fn delete_topology(amqp: &lapin::Channel, config: &Config) -> lapin::Result<()> {
    let with_dead_letter = |name: &str| [name.to_owned(), format!("{name}.dead")];
    for channel in &config.channels {
        for queue in with_dead_letter(&channel.queue) {
            amqp.queue_delete(queue.into(), QueueDeleteOptions::default())
                .await?;
        }
    }
    for exchange in with_dead_letter(&config.broker.exchange) {
        amqp.exchange_delete(exchange.into(), ExchangeDeleteOptions::default())
            .await?;
    }
    Ok(())
}

async fn to_broker(config: &Config) -> anyhow::Result<Connection> {
    connect(&config.broker, "nuncio demo")
        .await
        .context("the server in NUNCIO_AMQP_URL cannot be used")
}

async fn migrate(url: SecretString) -> anyhow::Result<()> {
    let ledger = Ledger::open(url.expose_secret())?;
    ledger.migrate().await?;
    ledger.close().await;
    Ok(())
}

/// How long the sessions of killed workers may take to end.
const SESSIONS_END: Duration = Duration::from_secs(5);

/// Drops and creates the demo's own database. `options` lead to any other database of the server; `name` has been
/// checked to be an identifier that belongs to demos alone.
///
/// A database in use is left alone: another demo is running, or its result is being inspected.
async fn create_database(options: &PgConnectOptions, name: &str) -> anyhow::Result<()> {
    let mut server = open(options).await?;
    let unused = tokio::time::timeout(SESSIONS_END, unused(&mut server, name)).await;
    match unused {
        Ok(done) => done?,
        Err(_) => bail!(
            "database {name} is in use by another demo, its leftover workers or another session. Close those connections, or choose another --name"
        ),
    }
    drop_database(&mut server, name).await?;
    run(&mut server, format!("create database {name}")).await?;
    let _ = server.close().await;
    Ok(())
}

async fn open(options: &PgConnectOptions) -> anyhow::Result<PgConnection> {
    options
        .connect()
        .await
        .context("the server in NUNCIO_DATABASE_URL cannot be reached")
}

async fn unused(server: &mut PgConnection, name: &str) -> anyhow::Result<()> {
    loop {
        let sessions = sqlx::query_scalar!(
            r#"select count(*) as "sessions!" from pg_stat_activity where datname = $1"#,
            name,
        )
        .fetch_one(&mut *server)
        .await?;
        if sessions == 0 {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn drop_database(server: &mut PgConnection, name: &str) -> anyhow::Result<()> {
    run(
        server,
        format!("drop database if exists {name} with (force)"),
    )
    .await
}

async fn run(server: &mut PgConnection, statement: String) -> anyhow::Result<()> {
    // Its only variable part is the name, which has been checked.
    sqlx::query(AssertSqlSafe(statement))
        .execute(server)
        .await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_server_is_named() {
        let missing = servers(&|_| None).err().expect("nothing is given");
        assert!(
            missing
                .to_string()
                .contains("NUNCIO_DATABASE_URL is not set")
        );
    }
}
