//! A PgBouncer in transaction mode between programs and the server.

use std::fs::Permissions;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use sqlx::{Connection as _, PgConnection};
use tokio::process::{Child, Command};

use super::config::Config;
use super::wait::wait_until;
use super::world::World;

/// The pool is smaller than the number of clients, so they share server sessions.
const SETTINGS: &str = "pool_mode = transaction\ndefault_pool_size = 3\n";

/// Killed when dropped.
pub struct PgBouncer {
    _child: Child,
    address: SocketAddr,
}

impl PgBouncer {
    /// Starts PgBouncer with extra settings, and waits until it responds.
    pub async fn serve(world: &World, more: &str) -> Self {
        let server = &world.database.url;
        // PgBouncer rejects an empty password.
        let password = server
            .password()
            .map(|password| format!("password={password}"));
        let login = format!(
            "user={} {}",
            server.username(),
            password.unwrap_or_default()
        );
        Self::start(world, &login, &format!("auth_type = any\n{more}")).await
    }

    /// Like [`Self::serve`], but admits these users and the world's, and logs in at Postgres under each client's name.
    pub async fn serve_users(world: &World, users: &[&str], more: &str) -> Self {
        let file = world.outputs.folder().join("pgbouncer-users.txt");
        let users = users.iter().copied().chain([world.database.url.username()]);
        let lines = Vec::from_iter(users.map(|user| format!("\"{user}\" \"\"\n")));
        write_readable(&file, &lines.concat());
        let more = format!("auth_type = trust\nauth_file = {}\n{more}", file.display());
        Self::start(world, "", &more).await
    }

    /// `login`: the part of the connection string that replaces the client's login.
    async fn start(world: &World, login: &str, more: &str) -> Self {
        let script = super::tools::script("pgbouncer");
        let found = Command::new(script).stderr(Stdio::inherit()).output();
        let found = found.await.expect("the script can be run");
        assert!(found.status.success(), "PgBouncer is not installed");
        let program = String::from_utf8(found.stdout).expect("a path");

        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = free.local_addr().expect("the socket is bound");
        drop(free);
        let server = &world.database.url;
        let file = world.outputs.folder().join("pgbouncer.ini");
        let settings = format!(
            "[databases]\n* = host={} port={} {login}\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n{SETTINGS}{more}",
            server.host_str().expect("the URL has a host"),
            server.port().unwrap_or(5432),
            address.port(),
        );
        write_readable(&file, &settings);

        let mut command = Command::new(program.trim());
        if rustix::process::geteuid().is_root() {
            // It refuses to run as root.
            command.args(["--user", "nobody"]);
        }
        let (_, log) = world.outputs.file("pgbouncer");
        let child = command
            .arg(&file)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .expect("the program can be started");
        let this = Self {
            _child: child,
            address,
        };
        let mut url = server.clone();
        url.set_port(Some(address.port()))
            .expect("the URL has a host");
        wait_until("PgBouncer answers", async || {
            let options = url.as_str().parse::<sqlx::postgres::PgConnectOptions>();
            let options = options.expect("a URL").extra_float_digits(None);
            PgConnection::connect_with(&options).await.ok()
        })
        .await;
        this
    }

    /// A configuration that connects through this PgBouncer, with `pgbouncer = true` if `declared`.
    pub fn before(&self, config: &Config, declared: bool) -> Config {
        let mut config = config.clone().database_via(self.address);
        if declared {
            let toml = config.toml();
            config.whole = Some(toml.replace("[database]", "[database]\npgbouncer = true"));
        }
        config
    }
}

/// PgBouncer may run as another user.
fn write_readable(file: &Path, text: &str) {
    std::fs::write(file, text).expect("a file can be made in the test's folder");
    std::fs::set_permissions(file, Permissions::from_mode(0o644))
        .expect("the permissions can be set");
}
