//! A PgBouncer in transaction mode between programs and the server.

use std::fs::Permissions;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use sqlx::{Connection as _, PgConnection};
use tokio::process::{Child, Command};

use super::config::Config;
use super::wait::wait_until;
use super::world::World;

/// The pool is smaller than the number of clients, so they share server sessions.
const SETTINGS: &str = "auth_type = any\npool_mode = transaction\ndefault_pool_size = 3\n";

/// Killed when dropped.
pub struct PgBouncer {
    _child: Child,
    address: SocketAddr,
}

impl PgBouncer {
    /// Starts PgBouncer with extra settings, and waits until it responds.
    pub async fn serve(world: &World, more: &str) -> Self {
        let script = super::tools::script("pgbouncer");
        let found = Command::new(script).stderr(Stdio::inherit()).output();
        let found = found.await.expect("the script can be run");
        assert!(found.status.success(), "PgBouncer is not installed");
        let program = String::from_utf8(found.stdout).expect("a path");

        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = free.local_addr().expect("the socket is bound");
        drop(free);
        let server = &world.database.url;
        // PgBouncer rejects an empty password.
        let password = server
            .password()
            .map(|password| format!("password={password}"));
        let file = world.outputs.folder().join("pgbouncer.ini");
        let settings = format!(
            "[databases]\n* = host={} port={} user={} {}\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n{SETTINGS}{more}",
            server.host_str().expect("the URL has a host"),
            server.port().unwrap_or(5432),
            server.username(),
            password.unwrap_or_default(),
            address.port(),
        );
        std::fs::write(&file, settings).expect("a file can be made in the test's folder");
        std::fs::set_permissions(&file, Permissions::from_mode(0o644))
            .expect("the permissions can be set");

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
