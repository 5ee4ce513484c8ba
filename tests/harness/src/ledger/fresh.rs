//! A fresh ledger, row fixtures, and commands run in process from their arguments.

use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Command};
use nuncio::cli::terminal::Terminal;
use nuncio::cli::{explain, list, resolve};
use nuncio::config::ConfiguredNames;
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::message::notification::{Content, Kind, Notification};
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::claim::{Claim, ClaimTerms, NewClaim};
use nuncio::ledger::query::filter::Filter;
use nuncio::ledger::query::row::Row;
use nuncio::ledger::transition::due::DueQuery;
use nuncio::ledger::transition::{DoubtAfter, Move};
use nuncio::ledger::{Ledger, LedgerSettings};
use nuncio::ops::OpsError;
use sqlx::{AssertSqlSafe, PgPool};
use uuid::Uuid;

use crate::ledger::first;
use crate::{Database, HasPool, environment};

/// Message content that no command may print unless asked to.
pub const SECRET: &str = "code 918273";
pub const TO: &str = "+49171234567";
const LEASE: Duration = Duration::from_mins(10);

pub struct Harness {
    pub ledger: Ledger,
    /// For changes that no command can make, such as backdating a row.
    pub pool: PgPool,
    /// The database URL.
    pub url: String,
}

impl HasPool for Harness {
    fn pool(&self) -> &PgPool {
        &self.pool
    }
}

/// Runs a test on its own database, which is dropped even if the test panics.
pub fn on_a_fresh_ledger(test: impl AsyncFnOnce(Harness)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let database = Database::create(&environment::unique_name()).await;
        let url = database.url.to_string();
        let ledger = Ledger::open(LedgerSettings::with_pool(url.as_str(), 4)).unwrap();
        let pool = database.pool.clone();
        test(Harness { ledger, pool, url }).await;
    });
}

pub fn notification(channel: &str, key: &str) -> Notification {
    Notification {
        id: notification_id(channel, key),
        channel: channel.into(),
        key: key.to_owned(),
        to: TO.to_owned(),
        content: Content {
            text: Some(SECRET.to_owned()),
            ..Content::default()
        },
        send_at: None,
        expires_at: None,
        occurred_at: None,
        stream: None,
        seq: None,
    }
}

/// The terms that all claims of a worker share.
pub fn terms(channel: Arc<str>) -> ClaimTerms {
    ClaimTerms {
        channel,
        provider: "gateway".into(),
        lease: LEASE,
        suppression: Some(Kind::Sms),
        retention: Duration::from_hours(90 * 24),
        queued: false,
        records_recipients: false,
        is_from_caller: false,
        deadline: None,
        diversion_look_back: None,
    }
}

/// A query for due rows on the same terms, with a new token.
pub fn due(terms: &ClaimTerms) -> DueQuery<'_> {
    DueQuery {
        channel: &terms.channel,
        unavailable: &[],
        suppression: terms.suppression,
        in_order: false,
        latest_only: terms.records_recipients,
        doubt_stops_repeats: false,
        lease: terms.lease,
        only: None,
        skips_reschedulable: false,
        limit: 10,
        token: Uuid::new_v4(),
    }
}

impl Harness {
    /// A committed row, in `sending` unless the notification says otherwise.
    pub async fn accept(&self, notification: Notification) -> Uuid {
        self.claim(notification, Uuid::new_v4()).await
    }

    /// A row that was claimed with this token.
    pub async fn claim(&self, notification: Notification, token: Uuid) -> Uuid {
        let (id, channel) = (notification.id, notification.channel.clone());
        let claim = NewClaim {
            notification: Arc::new(notification),
            request_hash: [7; 32],
            redelivered: false,
            reschedule: false,
        };
        let claims = self.ledger.claim(&terms(channel), &[claim], token).await;
        let claims = claims.unwrap();
        assert!(matches!(
            claims[0],
            Claim::Claimed {
                expires: None,
                at: None
            } | Claim::Queued
                | Claim::Expired
        ));
        id
    }

    pub async fn sending(&self, key: &str) -> Uuid {
        self.accept(notification("sms", key)).await
    }

    /// A row at attempt 1 that is parked for this cause.
    pub async fn parked(&self, key: &str, cause: Doubt) -> Uuid {
        let id = self.sending(key).await;
        self.park(id, 1, cause).await;
        id
    }

    pub async fn park(&self, id: Uuid, attempt: u32, cause: Doubt) {
        let change = Move::new(id, attempt, Phase::Sending, Phase::Parked).unwrap();
        let change = change.doubt(DoubtAfter::Because(cause)).note(
            "resolver",
            "decision",
            "the log has nothing, twice: parked".to_owned(),
        );
        self.apply(change).await;
    }

    /// A row in `sending` whose first request timed out. The resolver checks it in an hour.
    pub async fn doubtful(&self, key: &str) -> Uuid {
        let id = self.sending(key).await;
        self.defer_check(id, 1).await;
        id
    }

    /// Ends an attempt inconclusively: the resolver checks again in an hour.
    pub async fn defer_check(&self, id: Uuid, attempt: u32) {
        let change = Move::new(id, attempt, Phase::Sending, Phase::Sending).unwrap();
        let change = change
            .doubt(DoubtAfter::Because(Doubt::Timeout))
            .wait(Duration::from_hours(1));
        let change = if attempt == 1 {
            change.requested()
        } else {
            change
        };
        self.apply(change).await;
    }

    /// Takes over a row in doubt as the resolver does, and returns the new attempt.
    pub async fn take_over(&self, id: Uuid) -> u32 {
        self.set(id, "due_at = now()").await;
        let channel = [("sms".to_owned(), None)];
        let taken =
            self.ledger
                .take_over(&channel, std::slice::from_ref(&id), LEASE, Uuid::new_v4());
        let taken = taken.await.unwrap();
        let row = taken.iter().find(|row| row.notification.id == id);
        row.expect("the row is taken over").attempt
    }

    /// A complete, inconclusive resolver check.
    pub async fn check_inconclusively(&self, id: Uuid) {
        let attempt = self.take_over(id).await;
        self.defer_check(id, attempt).await;
    }

    /// A row that the provider accepted on the first attempt.
    pub async fn sent(&self, key: &str) -> Uuid {
        let token = Uuid::new_v4();
        let id = self.claim(notification("sms", key), token).await;
        let sent = Move::accepted(first(token, id), Some("SM-1".to_owned()));
        self.apply(sent.unwrap()).await;
        id
    }

    pub async fn apply(&self, change: Move) {
        let moved = self.ledger.apply(&[change]).await.unwrap();
        assert_eq!(moved.len(), 1, "the transition was not applied");
    }

    /// Updates a row directly with SQL.
    pub async fn set(&self, id: Uuid, assignment: &str) {
        let statement = format!("update entry set {assignment} where id = $1");
        sqlx::query(AssertSqlSafe(statement))
            .bind(id)
            .execute(&self.pool)
            .await
            .unwrap();
    }

    pub async fn row(&self, id: Uuid) -> Row {
        let filter = Filter {
            ids: Some(vec![id]),
            ..Filter::default()
        };
        self.ledger
            .rows(&filter, 1)
            .await
            .unwrap()
            .pop()
            .expect("the row exists")
    }

    /// The newest entry of a row's history, as actor, event and detail.
    pub async fn last_history_entry(&self, id: Uuid) -> (String, String, String) {
        let line = self
            .ledger
            .history(id)
            .await
            .unwrap()
            .pop()
            .expect("a history");
        (line.actor, line.event, line.detail)
    }

    pub async fn list(&self, line: &[&str]) -> String {
        let args = args::<list::ListArgs>(line);
        let mut out = Vec::new();
        // No channel depends on a provider here, so an outage stops none.
        let mut names = names();
        for channel in names.channels.values_mut() {
            channel.provider_names.clear();
        }
        let code = list::run(
            &self.ledger,
            &names,
            async |_| Ok(Vec::new()),
            &args,
            &mut non_interactive(&mut out),
        )
        .await
        .unwrap();
        assert_eq!(code, 0);
        String::from_utf8(out).unwrap()
    }

    pub async fn explain(&self, line: &[&str]) -> (u8, String) {
        let args = args::<explain::ExplainArgs>(line);
        let mut out = Vec::new();
        let mut terminal = non_interactive(&mut out);
        let code = explain::run(&self.ledger, &names(), &no_broker, &args, &mut terminal).await;
        (code.unwrap(), String::from_utf8(out).unwrap())
    }

    /// Runs `resolve` non-interactively on `sms`, as anna, with the reason "ticket 7".
    pub async fn resolve(&self, line: &[&str]) -> (u8, String) {
        let mut out = Vec::new();
        let code = self.try_resolve(line, &mut non_interactive(&mut out)).await;
        (code.unwrap(), String::from_utf8(out).unwrap())
    }

    /// Like [`Self::resolve`], on any channel.
    pub async fn resolve_on(&self, channel: &str, line: &[&str]) -> (u8, String) {
        let mut out = Vec::new();
        let code = self
            .decide(channel, line, &mut non_interactive(&mut out))
            .await;
        (code.unwrap(), String::from_utf8(out).unwrap())
    }

    pub async fn try_resolve(
        &self,
        line: &[&str],
        terminal: &mut Terminal<'_>,
    ) -> Result<u8, OpsError> {
        self.decide("sms", line, terminal).await
    }

    async fn decide(
        &self,
        channel: &str,
        line: &[&str],
        terminal: &mut Terminal<'_>,
    ) -> Result<u8, OpsError> {
        let always = ["--channel", channel, "--by", "anna", "--reason", "ticket 7"];
        let args = args::<resolve::ResolveArgs>(&[line, &always].concat());
        resolve::run(&self.ledger, &names(), &no_broker, &args, terminal).await
    }
}

/// The channels and providers that these tests treat as configured.
pub fn names() -> ConfiguredNames {
    let config = config_with(r#"broker.url = "amqp://localhost""#);
    let mut names = config.expect("valid").names;
    // The tests insert receipts and old rows themselves.
    names.providers.get_mut("gateway").unwrap().capability = None;
    names.keep = None;
    names
}

/// The configuration of [`names`], in which nothing waits outside the ledger.
pub fn disabled_broker() -> Result<nuncio::config::Config, nuncio::config::ConfigErrors> {
    config_with("broker.enabled = false")
}

fn config_with(broker: &str) -> Result<nuncio::config::Config, nuncio::config::ConfigErrors> {
    let text = r#"
        channels.mail = { kind = "email", policy = "at-most-once", providers = ["gateway"] }
        channels.sms = { kind = "sms", policy = "at-most-once", providers = ["gateway"] }
        database.url = "postgres://localhost/unused"
        [providers.gateway]
        kind = "http"
        send.url = "https://gateway.example/send"
        send.form = { to = "{{ to }}", text = "{{ text }}" }
        send.answers = [{ id = "$.id", means = "accepted" }]
    "#;
    nuncio::config::parse("nuncio.toml", &format!("{broker}{text}"), &|_| None)
}

/// A configuration without a broker, which commands must tolerate and report.
pub fn no_broker() -> Result<nuncio::config::Config, nuncio::config::ConfigErrors> {
    nuncio::config::parse("nuncio.toml", "", &|_| None)
}

pub fn non_interactive(out: &mut Vec<u8>) -> Terminal<'_> {
    Terminal {
        out,
        input: None,
        piped: None,
    }
}

/// Parses a command's arguments.
pub fn args<A: Args>(line: &[&str]) -> A {
    try_args(line).unwrap()
}

pub fn try_args<A: Args>(line: &[&str]) -> Result<A, clap::Error> {
    let command = A::augment_args(Command::new("nuncio").no_binary_name(true));
    A::from_arg_matches(&command.try_get_matches_from(line)?)
}

/// Masks times and durations, which differ between runs.
pub fn mask_times(text: &str) -> String {
    let time = regex::Regex::new(r"(\d{4}-\d\d-\d\d )?\d\d:\d\d(:\d\d| UTC)").unwrap();
    let duration = regex::Regex::new(r"\b\d+ (s|min)\b").unwrap();
    duration
        .replace_all(&time.replace_all(text, "TIME"), "SPAN")
        .into_owned()
}
