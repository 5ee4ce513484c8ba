//! Private Postgres servers for one test, behind one address that follows the primary.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use sqlx::{Connection as _, PgConnection, PgPool};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::{World, backup, environment, execute_in, group, wait_until};

/// Postgres refuses to run as root.
const NOBODY: u32 = 65_534;

/// Stopped and deleted when dropped.
pub struct Server {
    data: PathBuf,
    address: SocketAddr,
    process: Option<Child>,
}

impl Server {
    /// Starts an empty primary.
    pub async fn primary() -> Self {
        Self::initialize().await.start().await
    }

    /// Starts an empty primary that allows logical replication.
    pub async fn logical_primary() -> Self {
        let server = Self::initialize().await;
        let settings = server.data.join("postgresql.auto.conf");
        std::fs::write(settings, "wal_level = logical\n").expect("writable");
        server.start().await
    }

    /// Copies the schema of `source`, and subscribes to all of its tables under the name `nuncio`.
    pub async fn subscribe(&self, source: &Self) {
        let (from, to) = (url(source.address), url(self.address));
        let file = self.data.join("schema.dump");
        let mut dump = tokio::process::Command::new(backup::program("pg_dump"));
        dump.args(["--schema-only", "--format=custom", &from, "--file"]);
        backup::succeeded(dump.arg(&file)).await;
        let mut restore = tokio::process::Command::new(backup::program("pg_restore"));
        restore.args(["--exit-on-error", "--dbname", &to]);
        backup::succeeded(restore.arg(&file)).await;
        let publish = "create publication nuncio for all tables";
        execute_in(&mut source.session().await, publish).await;
        let subscribe =
            format!("create subscription nuncio connection '{from}' publication nuncio");
        execute_in(&mut self.session().await, subscribe).await;
    }

    /// Starts an asynchronous streaming standby of this server.
    pub async fn standby(&self) -> Self {
        self.copy(&["--write-recovery-conf"]).await
    }

    /// Starts a writable copy on the same timeline, as a disk snapshot gives.
    pub async fn snapshot(&self) -> Self {
        self.copy(&[]).await
    }

    /// Waits until this standby has replayed what `primary` has written so far.
    pub async fn catch_up(&self, primary: &Self) {
        let position = sqlx::query_scalar("select pg_current_wal_lsn()::text");
        let position: String = position
            .fetch_one(&mut primary.session().await)
            .await
            .expect("a WAL position");
        let mut session = self.session().await;
        wait_until("the standby catches up", async || {
            let replayed =
                sqlx::query("select where pg_last_wal_replay_lsn() >= $1::pg_lsn").bind(&position);
            replayed
                .fetch_optional(&mut session)
                .await
                .expect("a WAL position")
        })
        .await;
    }

    /// Stops trusting one user.
    pub async fn require_password(&self, user: &str) {
        let rules = format!("host all {user} all password\nhost all all all trust\n");
        std::fs::write(self.data.join("pg_hba.conf"), rules).expect("writable");
        self.run("pg_ctl", &["reload"]).await;
    }

    /// Ends replication and begins a new timeline.
    pub async fn promote(&self) {
        self.run("pg_ctl", &["promote"]).await;
    }

    /// `mode` is `fast` for a clean shutdown, or `immediate` for a crash.
    pub async fn stop(&self, mode: &str) {
        self.run("pg_ctl", &["stop", "--mode", mode]).await;
    }

    /// Moves the world's ledger here. The returned function sends new connections to another server.
    pub async fn host(&self, world: &mut World) -> impl Fn(&Self) + use<> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .await
            .expect("a free port");
        let url = url(listener.local_addr().expect("an address"));
        let (route, target) = watch::channel(self.address);
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let address = *target.borrow();
                tokio::spawn(async move {
                    let mut server = TcpStream::connect(address).await?;
                    client.set_nodelay(true).and(server.set_nodelay(true))?;
                    tokio::io::copy_bidirectional(&mut client, &mut server).await
                });
            }
        });
        world.database.pool = PgPool::connect_lazy(&url).expect("a URL");
        world.database.url = url.parse().expect("a URL");
        move |server: &Self| {
            route.send_replace(server.address);
        }
    }

    async fn initialize() -> Self {
        let server = Self::reserve();
        let arguments = ["-Upostgres", "-Atrust", "-EUTF8", "--locale=C", "--no-sync"];
        server.run("initdb", &arguments).await;
        server
    }

    fn reserve() -> Self {
        Self {
            data: std::env::temp_dir().join(environment::unique_name()),
            address: (Ipv4Addr::LOCALHOST, 0).into(),
            process: None,
        }
    }

    async fn copy(&self, more: &[&str]) -> Self {
        let (copy, source) = (Self::reserve(), url(self.address));
        let arguments = ["--checkpoint=fast", "--no-sync", "--dbname", &source];
        copy.run("pg_basebackup", &[&arguments, more].concat())
            .await;
        copy.start().await
    }

    /// Crashes the server, and starts it again on another port.
    pub async fn crash(mut self) -> Self {
        self.stop("immediate").await;
        let mut process = self.process.take().expect("it was started");
        process.wait().expect("it has ended");
        self.address.set_port(0);
        self.start().await
    }

    async fn start(mut self) -> Self {
        let free =
            std::net::TcpListener::bind(self.address).and_then(|listener| listener.local_addr());
        self.address = free.expect("a free port");
        let mut postgres = self.command("postgres");
        postgres.args([
            "-F",
            "-k",
            "",
            "-h",
            "127.0.0.1",
            "-p",
            &self.address.port().to_string(),
        ]);
        postgres
            .process_group(group::of_workers())
            .stderr(Stdio::null());
        self.process = Some(postgres.spawn().expect("postgres starts"));
        self.session().await;
        self
    }

    /// A new session on this server.
    pub async fn session(&self) -> PgConnection {
        wait_until("Postgres accepts connections", async || {
            PgConnection::connect(&url(self.address)).await.ok()
        })
        .await
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(backup::program(program));
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.current_dir("/").arg("-D").arg(&self.data);
        command
    }

    async fn run(&self, program: &str, arguments: &[&str]) {
        backup::succeeded(tokio::process::Command::from(self.command(program)).args(arguments))
            .await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = self
                .command("pg_ctl")
                .args(["stop", "--mode", "immediate"])
                .output();
            let _ = process.kill().and_then(|()| process.wait());
        }
        let _ = std::fs::remove_dir_all(&self.data);
    }
}

fn url(address: SocketAddr) -> String {
    format!("postgres://postgres@{address}/postgres")
}
