//! A record without an owner is not necessarily ours, whether a lookup, a listing or a file shows it.

use std::fmt::Write as _;

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Sending, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::account::json_fault;
use super::effects::config;
use super::reconcile::reconcile;
use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};
use crate::harness::twilio::{Twilio, TwilioAccount, TwilioMessage, sid};
use crate::harness::{Channel, Config, Row, World, execute, wait_until};

const ANN: &str = "+442079460011";
const BOB: &str = "+442079460012";
const SENDER: &str = "+442079460000";
const TEXT: &str = "Take your tablets";

#[derive(Clone, Copy, Debug)]
enum Source {
    Lookup,
    Listing,
    Export,
    ProofFile,
}

const SOURCES: [Source; 4] = [
    Source::Lookup,
    Source::Listing,
    Source::Export,
    Source::ProofFile,
];

/// The channels `c` and `d`, whose providers have those names and one Twilio account.
struct Account {
    world: World,
    twilio: Twilio,
    config: Config,
}

impl Account {
    async fn new() -> Self {
        let (world, twilio) = (
            World::new().await,
            Twilio::serve(TwilioAccount::tidy()).await,
        );
        let config = config(&world, "sms", AtMostOnce, twilio.settings());
        let second = Channel {
            name: "d".into(),
            ..config.channels[0].clone()
        };
        let mut config = config.channel(second);
        config.end.clear();
        Self {
            world,
            twilio,
            config,
        }
    }

    async fn publish(&self, message: &Value) {
        let channel = message["channel"].as_str().unwrap();
        let publisher = self.world.publisher(&self.config).await;
        publisher.json(channel, message).await;
    }

    /// Runs a worker without a resolver until the row meets a condition.
    async fn work_until(&self, channel: &str, key: &str, condition: impl Fn(&Row) -> bool) {
        let worker = self.world.start_with_roles(&self.config, "worker").await;
        let world = &self.world;
        world
            .wait_for_row("is processed", channel, key, condition)
            .await;
        worker.stop().await;
    }

    async fn send(&self, message: Value, fault: Option<Fault>) {
        fault
            .into_iter()
            .for_each(|fault| self.twilio.inject(fault));
        self.publish(&message).await;
        let [channel, key] = ["channel", "key"].map(|name| message[name].as_str().unwrap());
        self.work_until(channel, key, has_outcome).await;
    }

    async fn schedule(&self, key: &str, to: &str) {
        let mut message = sms("c", key, to);
        message["send_at"] = json!(Utc::now() + TimeDelta::days(1));
        self.publish(&message).await;
        self.work_until("c", key, |_| true).await;
    }

    async fn resend(&self, key: &str, fault: Fault) {
        let attempt = self.world.row("c", key).await.attempt.to_string();
        self.decide(&[key, "--attempt", &attempt, "--resend", "--yes"])
            .await;
        self.twilio.inject(fault);
        self.work_until("c", key, has_outcome).await;
    }

    async fn decide(&self, arguments: &[&str]) -> String {
        let common = ["--channel", "c", "--by", "ann", "--reason", "test"];
        self.run(&[&["resolve"], arguments, &common].concat()).await
    }

    async fn run(&self, arguments: &[&str]) -> String {
        let ended = self.world.nuncio(&self.config, arguments).await;
        assert!(matches!(ended.code, Some(0..=3)), "{ended:?}");
        ended.stdout
    }

    /// Offers the log as evidence about `c`, and returns its sent notifications with their ids.
    async fn sent_according_to(&self, source: Source) -> Vec<String> {
        let path = self.world.file(&self.config).with_extension("csv");
        std::fs::write(&path, self.export()).unwrap();
        let path = path.to_str().unwrap();
        let full = ["reconcile", "--full", "--since", "2h", "--provider", "c"];
        match source {
            Source::Lookup => self.look_up().await,
            Source::Listing => drop(self.run(&full).await),
            Source::Export => drop(self.run(&[&full[..], &["--file", path]].concat()).await),
            Source::ProofFile => {
                let plan = self
                    .decide(&["--proof-file", path, "--dry-run", "--json"])
                    .await;
                let count = serde_json::from_str::<Value>(&plan).unwrap()["fit"].to_string();
                self.decide(&["--proof-file", path, "--yes", "--expect", &count])
                    .await;
            }
        }
        let rows = self.world.rows().await.into_iter();
        let sent = rows.filter(|row| row.channel == "c" && row.phase == Sent);
        sent.map(|row| format!("{} {}", row.key, row.provider_id.unwrap_or_default()))
            .collect()
    }

    /// Runs the resolver until it has looked up every row in doubt.
    async fn look_up(&self) {
        self.world.skip_worker_grace().await;
        // The rows of a gap are looked up only if its listing is incomplete. No other listing may then settle them.
        let unlisted = "
            insert into request_scope (notification_id, generation, scope, absence_hold, absence_checked_at)
            select id, gap_generation(), 'mixed', 'unlisted', now() from entry where doubt_generation = gap_generation()
            on conflict (notification_id, generation) do update set absence_hold = 'unlisted', absence_checked_at = now();
            insert into reconcile_run (id, provider, name, owner, lease_ends, checkpoint)
            select gen_random_uuid(), provider, 'gap c d', gen_random_uuid(), 'infinity', '{}'
            from unnest(array['c', 'd']) provider";
        execute(&self.world, unlisted).await;
        let resolver = self.world.start_with_roles(&self.config, "resolver").await;
        for row in self.world.rows().await {
            wait_until("it is looked up", async || {
                let history = self.world.history(&row.channel, &row.key).await;
                let is_asked = history.iter().any(|line| line.detail.starts_with("asked"));
                (is_asked || row.phase != Sending).then_some(())
            })
            .await;
        }
        resolver.stop().await;
    }

    fn export(&self) -> String {
        let mut file = "Sid,To,Body,Status,SentDate\n".to_owned();
        for message in &self.twilio.account().messages {
            let TwilioMessage {
                sid,
                to,
                body,
                status,
                ..
            } = message;
            let at = message.created_at.format("%FT%TZ");
            writeln!(file, "{sid},{to},{body},{status},{at}").unwrap();
        }
        file
    }
}

fn sms(channel: &str, key: &str, to: &str) -> Value {
    json!({ "version": 1, "channel": channel, "key": key, "to": to, "text": TEXT })
}

fn has_outcome(row: &Row) -> bool {
    row.phase.is_final() || row.doubt_cause.is_some()
}

fn is_diverted(row: &Row) -> bool {
    row.phase == Sending && row.due_at != row.last_request_at
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reminder_lost_in_a_restore_does_not_settle_tomorrows() {
    for source in SOURCES {
        let account = Account::new().await;
        account.schedule("due", BOB).await;
        account.schedule("tomorrow", ANN).await;
        let come_due = "update entry set due_at = now(), send_at = now() where key = 'due'";
        execute(&account.world, come_due).await;
        let backup = account.world.database.dump().await;
        account.work_until("c", "due", has_outcome).await;
        account.send(sms("c", "today", ANN), None).await;

        account.world.database.restore(&backup).await;
        account.work_until("c", "due", is_diverted).await;
        let a_day_passes = "update gap_row set last_request_at = now();
            update entry set last_request_at = now(), due_at = now();
            update entry set send_at = now() where key = 'tomorrow'";
        execute(&account.world, a_day_passes).await;
        account.work_until("c", "tomorrow", is_diverted).await;
        let sent = account.sent_according_to(source).await;
        assert_eq!(sent, [format!("due {}", sid(1))], "{source:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_predating_the_due_time_settles_nothing_in_a_gap() {
    for source in SOURCES {
        let account = Account::new().await;
        for (key, to, minutes_ago) in [("before", ANN, 50), ("after", BOB, 25)] {
            account.schedule(key, to).await;
            let record = TwilioMessage::new(to, SENDER, TEXT).aged(TimeDelta::minutes(minutes_ago));
            account.twilio.account().log(record);
        }
        let came_due = "update entry set accepted_at = now() - interval '1 day',
            due_at = now() - interval '30 min', send_at = now() - interval '30 min'";
        execute(&account.world, came_due).await;
        let gap = ["restored", "--since", "1h", "--until", "10m", "--yes"];
        account.run(&gap).await;
        for key in ["before", "after"] {
            account.work_until("c", key, is_diverted).await;
        }
        let sent = account.sent_according_to(source).await;
        assert_eq!(sent, [format!("after {}", sid(2))], "{source:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operators_resend_is_settled_only_by_its_own_record() {
    for source in SOURCES {
        let account = Account::new().await;
        account.send(sms("c", "lost", ANN), None).await;
        account.send(sms("c", "repeated", BOB), None).await;
        for message in &mut account.twilio.account().messages {
            message.status = "undelivered";
        }
        let receipts = "update entry set delivery = 'undelivered', delivery_at = now()";
        execute(&account.world, receipts).await;
        account.resend("lost", Fault::LoseRequest).await;
        account.resend("repeated", Fault::LoseResponse).await;
        let sent = account.sent_according_to(source).await;
        assert_eq!(sent, [format!("repeated {}", sid(3))], "{source:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_unidentified_or_refused_message_does_not_settle_a_resend() {
    let account = Account::new().await;
    account.send(sms("c", "undelivered", ANN), None).await;
    let receipt = "update entry set delivery = 'undelivered', delivery_at = now()";
    execute(&account.world, receipt).await;
    account.resend("undelivered", Fault::LoseRequest).await;
    // Earlier releases do not keep the id.
    execute(&account.world, "delete from resent_message").await;

    let refusal = json_fault(400, json!({ "code": 21211 }));
    account.send(sms("c", "refused", BOB), Some(refusal)).await;
    let record = TwilioMessage::new(BOB, SENDER, TEXT).with_status("failed", Some(21211));
    account.twilio.account().log(record);
    account.resend("refused", Fault::LoseRequest).await;
    for source in SOURCES.into_iter().rev() {
        assert_eq!(
            account.sent_according_to(source).await,
            [""; 0],
            "{source:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_provider_names_on_one_account_do_not_take_each_others_records() {
    for source in SOURCES {
        let account = Account::new().await;
        for (to, fault) in [(ANN, None), (BOB, Some(Fault::LoseResponse))] {
            account.send(sms("d", to, to), fault).await;
            let lost = Some(Fault::LoseRequest);
            account.send(sms("c", to, to), lost).await;
        }
        let (to, lost) = ("+442079460013", Some(Fault::LoseResponse));
        account.send(sms("d", "own", to), None).await;
        account.send(sms("c", "own", to), lost).await;
        let sent = account.sent_according_to(source).await;
        assert_eq!(sent, [format!("own {}", sid(4))], "{source:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_attempt_of_a_resent_notification_explains_a_record() {
    let account = Account::new().await;
    let first = TwilioMessage::new(ANN, SENDER, TEXT);
    account.twilio.account().log(first);
    account.send(sms("c", "twice", ANN), None).await;
    let resent = "update entry set possible_duplicates = 1";
    execute(&account.world, resent).await;
    let lost = Some(Fault::LoseRequest);
    account.send(sms("c", "lost", ANN), lost).await;
    for source in SOURCES.into_iter().rev() {
        let sent = account.sent_according_to(source).await;
        assert_eq!(sent, [format!("twice {}", sid(2))], "{source:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notification_with_another_text_explains_only_a_redacted_record() {
    for source in SOURCES {
        let account = Account::new().await;
        for to in [ANN, BOB] {
            let mut other = sms("c", &format!("other {to}"), to);
            other["text"] = json!("Your parcel is here");
            account.send(other, Some(Fault::LoseRequest)).await;
            let lost = Some(Fault::LoseResponse);
            account.send(sms("c", to, to), lost).await;
        }
        account.twilio.account().messages[1].body.clear();
        let sent = account.sent_according_to(source).await;
        assert_eq!(sent, [format!("{ANN} {}", sid(1))], "{source:?}");
    }
}

/// An ordinary account, whose log can be listed.
fn infobip(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.method == "POST" {
        let id = &request.json()["messages"][0]["destinations"][0]["messageId"];
        let record =
            json!({ "messageId": id, "sentAt": Utc::now(), "status": { "groupId": 1, "id": 26 } });
        state.accept("", "", record.clone());
        return Reply::json(200, json!({ "messages": [record] }));
    }
    let records: Vec<_> = state.log().iter().map(|it| &it.request).collect();
    Reply::json(200, json!({ "results": records }))
}

#[tokio::test(flavor = "multi_thread")]
async fn infobip_copies_with_one_id_are_distinguished_by_time() {
    let (world, fake) = (World::new().await, Fake::serve(infobip).await);
    let service = format!(
        "kind = \"infobip\"\nhost = \"abc12.api.infobip.com\"\napi_key = \"key\"\ntest_url = \"{}\"",
        fake.url
    );
    let mut config = config(&world, "sms", AtMostOnce, service);
    config.end.clear();
    let worker = world.start_with_roles(&config, "worker").await;
    world
        .publisher(&config)
        .await
        .json("c", &sms("c", "one", ANN))
        .await;
    world.wait_until_terminal(1).await;
    worker.stop().await;
    let original = fake.state().accepted[0].request.clone();
    let earlier = json!(Utc::now() - TimeDelta::minutes(11));
    let (mut refusal, mut copy) = (original.clone(), original.clone());
    refusal["sentAt"] = earlier.clone();
    refusal["status"] = json!({ "groupId": 5, "id": 12 });
    copy["sentAt"] = earlier;
    // Neither the same record on another page nor a request refused for lack of credit is a copy.
    for (record, code, copies) in [(original, 0, 0), (refusal, 0, 0), (copy, 1, 1)] {
        fake.state().accept("", "", record);
        let (exit, report) = reconcile(&world, &config).await;
        let counts = ["matched", "uncounted_copies"].map(|name| &report["counts"][name]);
        assert_eq!(
            (exit, json!(counts)),
            (Some(code), json!([1, copies])),
            "{report}"
        );
    }
    let row = world.row("c", "one").await;
    assert_eq!(row.provider_id, Some(row.id.to_string()));
}
