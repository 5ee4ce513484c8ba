//! One test's exchanges and queues on the shared broker.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Child, Stdio};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use lapin::options::{ExchangeDeleteOptions, QueueDeclareOptions, QueueDeleteOptions};
use lapin::types::FieldTable;
use lapin::{Channel as AmqpChannel, Connection, ConnectionProperties};
use tokio::sync::OnceCell;
use url::Url;

use super::config::Config;
use super::wait::block_on_thread;
use super::{environment, janitor};

/// RabbitMQ reports a quorum queue as empty and unused if the queue takes this long to respond.
const COUNT_TIMEOUT: Duration = Duration::from_millis(250);

/// A queue that stays slow is taken to be empty after this many counts.
const MAX_COUNT_ATTEMPTS: u32 = 20;

/// Messages in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// Waiting for a consumer.
    pub ready: u64,
    /// Delivered but not acked.
    pub unacked: u64,
}

/// One test's namespace on the broker.
pub struct Broker {
    /// For programs; its path is the virtual host.
    pub url: Url,
    /// The prefix of every exchange and queue name.
    pub prefix: String,
    declared: Mutex<Declared>,
}

/// What a test declared, to be removed at its end.
#[derive(Default)]
struct Declared {
    exchanges: BTreeSet<String>,
    queues: BTreeSet<String>,
}

impl Broker {
    /// Reserves a prefix in this run's virtual host.
    pub async fn create(name: &str) -> Self {
        let mut url = environment::url("NUNCIO_AMQP_URL");
        if let Some(ctl) = environment::rabbitmqctl() {
            let vhost = shared_vhost(&ctl, url.username()).await;
            url.set_path(vhost);
        }
        Self {
            url,
            prefix: format!("{name}."),
            declared: Mutex::default(),
        }
    }

    /// An AMQP channel on a connection of its own.
    pub async fn channel(&self) -> (Connection, AmqpChannel) {
        self.try_channel()
            .await
            .expect("the broker opens a channel")
    }

    /// Like [`Broker::channel`], for a broker that may be unreachable.
    pub async fn try_channel(&self) -> lapin::Result<(Connection, AmqpChannel)> {
        let connection = connect(&self.url).await?;
        let channel = connection.create_channel().await?;
        Ok((connection, channel))
    }

    /// The depth of each of the test's queues, including dead-letter queues. `None` without rabbitmqctl, the only
    /// source of unacked counts.
    pub async fn depths(&self) -> Option<BTreeMap<String, Depth>> {
        self.depths_of(&self.prefix).await
    }

    /// Like [`Broker::depths`], for the queues with another prefix.
    pub async fn depths_of(&self, prefix: &str) -> Option<BTreeMap<String, Depth>> {
        let ctl = environment::rabbitmqctl()?;
        let list = [
            "-q",
            "list_queues",
            "-p",
            self.vhost(),
            "--no-table-headers",
        ];
        let columns = ["name", "messages_ready", "messages_unacknowledged"];
        let listed = run(&ctl, &[&list[..], &columns[..]].concat()).await;
        let depth = |line: &str| {
            let mut words = line.split('\t');
            let name = words.next()?.to_owned();
            let ready = words.next()?.trim().parse().ok()?;
            let unacked = words.next()?.trim().parse().ok()?;
            Some((name, Depth { ready, unacked }))
        };
        let ours = |line: &&str| line.starts_with(prefix);
        Some(listed.lines().filter(ours).filter_map(depth).collect())
    }

    /// The unacked messages in the test's queues. Unlike [`Broker::depths`], it never lags. `None` without rabbitmqctl.
    pub async fn unacked(&self) -> Option<u64> {
        let (vhost, prefix) = (self.vhost(), &self.prefix);
        let sum = eval(&format!(
            r#"lists:sum([
                case amqqueue:get_type(Q) of
                    rabbit_quorum_queue ->
                        Query = fun rabbit_fifo:query_messages_checked_out/1,
                        {{ok, {{_, N}}, _}} = ra:leader_query(amqqueue:get_pid(Q), Query, 60000), N;
                    _ -> [{{_, N}}] = rabbit_amqqueue:info(Q, [messages_unacknowledged]), N
                end || Q <- rabbit_amqqueue:list(<<"{vhost}">>),
                       {{resource, _, _, <<"{prefix}", _/binary>>}} <- [amqqueue:get_name(Q)]])."#
        ))
        .await?;
        Some(sum.parse().unwrap_or_else(|_| panic!("not a count: {sum}")))
    }

    /// Creates a virtual host in which the user may do anything.
    pub async fn add_vhost(vhost: &str, user: &str) {
        let user = if user.is_empty() { "guest" } else { user };
        let added = eval(&format!(
            r#"Vhost = <<"{vhost}">>, User = <<"{user}">>, All = <<".*">>,
               ok = rabbit_vhost:add(Vhost, User),
               rabbit_auth_backend_internal:set_permissions(User, Vhost, All, All, All, User)."#
        ))
        .await;
        assert_eq!(
            added.expect("NUNCIO_RABBITMQCTL is set: run scripts/test"),
            "ok"
        );
    }

    pub fn vhost(&self) -> &str {
        self.url.path().trim_start_matches('/')
    }

    /// Deletes a queue and its messages.
    pub async fn delete_queue(&self, queue: &str) {
        let (connection, channel) = self.channel().await;
        channel
            .queue_delete(queue.into(), QueueDeleteOptions::default())
            .await
            .expect("a queue can be deleted");
        let _ = connection.close(200, "done".into()).await;
    }

    /// A queue's number of ready messages and of consumers.
    pub async fn ready(&self, queue: &str) -> (u32, u32) {
        let (connection, channel) = self.channel().await;
        let counts = queue_counts(&channel, queue)
            .await
            .expect("the queue exists");
        let _ = connection.close(200, "done".into()).await;
        counts
    }

    /// Like [`Broker::ready`], for each of the test's queues, including dead-letter queues.
    pub async fn queues(&self) -> BTreeMap<String, (u32, u32)> {
        let names = self.declared().queues.clone();
        let (connection, mut channel) = self.channel().await;
        let mut counts = BTreeMap::new();
        for name in names {
            match queue_counts(&channel, &name).await {
                Ok(depth) => drop(counts.insert(name, depth)),
                // The queue is configured but was never declared, so the broker closed the channel.
                Err(_) => channel = connection.create_channel().await.expect("a new channel"),
            }
        }
        let _ = connection.close(200, "done".into()).await;
        counts
    }

    fn declared(&self) -> MutexGuard<'_, Declared> {
        self.declared.lock().expect("the lock is not poisoned")
    }

    /// Registers a configuration's exchanges and queues for cleanup.
    pub(super) fn declares(&self, config: &Config) {
        let mut declared = self.declared();
        declared.exchanges.insert(config.exchange());
        declared
            .exchanges
            .insert(format!("{}.dead", config.exchange()));
        declared
            .exchanges
            .insert(format!("{}.events", config.exchange()));
        for queue in config.channels.iter().map(|c| config.queue(&c.name)) {
            declared.queues.insert(format!("{queue}.dead"));
            declared.queues.insert(queue);
        }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let declared = std::mem::take(&mut *self.declared());
        if block_on_thread(declared.delete(self.url.clone())).is_none() {
            eprintln!("queues of {} may be left behind", self.prefix);
        }
    }
}

impl Declared {
    async fn delete(self, url: Url) -> lapin::Result<()> {
        let connection = connect(&url).await?;
        let channel = connection.create_channel().await?;
        for queue in self.queues {
            channel
                .queue_delete(queue.into(), QueueDeleteOptions::default())
                .await?;
        }
        for exchange in self.exchanges {
            channel
                .exchange_delete(exchange.into(), ExchangeDeleteOptions::default())
                .await?;
        }
        connection.close(200, "done".into()).await
    }
}

/// The virtual host that all tests of this process share, because `rabbitmqctl` takes a second to delete one. It is
/// deleted when the process exits, even after a crash.
async fn shared_vhost(ctl: &[String], user: &str) -> &'static str {
    static VHOST: OnceCell<(String, Child)> = OnceCell::const_new();
    let (vhost, _) = VHOST
        .get_or_init(|| async {
            let vhost = format!("nuncio_it_{}", std::process::id());
            Broker::add_vhost(&vhost, user).await;
            let mut delete: Vec<&str> = ctl.iter().map(String::as_str).collect();
            delete.extend(["-q", "delete_vhost", &vhost]);
            let janitor = janitor::run_on_exit(&delete);
            (vhost, janitor)
        })
        .await;
    vhost
}

/// lapin initialises two buffers of 32 maximum-size frames, which takes a debug build 80 ms at the
/// broker's default of 128 KiB.
pub(super) fn with_small_frames(url: &Url) -> Url {
    let mut url = url.clone();
    url.query_pairs_mut().append_pair("frame_max", "8192");
    url
}

async fn connect(url: &Url) -> lapin::Result<Connection> {
    Connection::connect(
        with_small_frames(url).as_str(),
        ConnectionProperties::default(),
    )
    .await
}

async fn queue_counts(channel: &AmqpChannel, queue: &str) -> lapin::Result<(u32, u32)> {
    let passive = QueueDeclareOptions {
        passive: true,
        ..QueueDeclareOptions::default()
    };
    for _ in 0..MAX_COUNT_ATTEMPTS {
        let began = Instant::now();
        let found = channel
            .queue_declare(queue.into(), passive, FieldTable::default())
            .await?;
        let counts = (found.message_count(), found.consumer_count());
        if counts != (0, 0) || began.elapsed() < COUNT_TIMEOUT {
            return Ok(counts);
        }
    }
    Ok((0, 0))
}

/// Evaluates Erlang on the broker. `erl_call` takes milliseconds, whereas `rabbitmqctl` starts a virtual machine.
pub(super) async fn eval(expression: &str) -> Option<String> {
    let Some(erl_call) = environment::command("NUNCIO_ERL_CALL") else {
        let value = run(&environment::rabbitmqctl()?, &["eval", expression]).await;
        return Some(value.trim().to_owned());
    };
    let pipe = ["sh", "-c", r#"printf '%s\n' "$0" | "$@""#, expression].map(str::to_owned);
    // Concurrent callers need different node names.
    let name = environment::unique_name();
    let result = run(&[&pipe[..], &erl_call].concat(), &["-h", &name, "-e"]).await;
    let value = result.trim().strip_circumfix("{ok, ", '}');
    Some(
        value
            .unwrap_or_else(|| panic!("{expression}: {result}"))
            .to_owned(),
    )
}

pub(super) async fn run(ctl: &[String], arguments: &[&str]) -> String {
    let done = tokio::process::Command::new(&ctl[0])
        .args(&ctl[1..])
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .await
        .unwrap_or_else(|error| panic!("NUNCIO_RABBITMQCTL cannot be run: {error}"));
    assert!(
        done.status.success(),
        "rabbitmqctl {}: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&done.stderr)
    );
    String::from_utf8_lossy(&done.stdout).into_owned()
}
