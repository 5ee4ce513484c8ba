//! Setup for each runbook task: the state in which an operator would turn to it.

use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::outcome::Doubt;
use nuncio::domain::phase::Phase;
use nuncio::ledger::quarantine::{Quarantined, StoredMessage};
use nuncio::ledger::transition::Move;
use serde_json::json;

use super::system::System;
use super::{delivery, incidents};
use crate::harness::{Channel, Gives, body};
use crate::intake::dead_letters::dead;
use crate::ops::harness::notification;
use nuncio::domain::policy::Policy::AtMostOnce;

/// Brings a system into the state that the task is about.
pub async fn prepare(task: &str, system: &mut System) {
    let ledger = &system.ledger;
    match task {
        "settle a parked notification" => {
            for key in ["login/7", "login/8", "login/9"] {
                let id = ledger.accept(notification("sms-otp", key)).await;
                ledger.park(id, 1, Doubt::Timeout).await;
                ledger.set(id, "attempt = 2, sends = 2").await;
            }
            system.keys = vec!["login/7", "login/7", "login/8", "login/9"];
        }
        "Triage" => {
            ledger.parked("order/42", Doubt::Timeout).await;
        }
        "many notifications are in doubt" => {
            incidents::hundreds_in_doubt(system).await;
        }
        "remove messages from a queue" => {
            incidents::wrong_messages(system).await;
        }
        "stop a campaign" => {
            incidents::campaign(ledger, 12).await;
            for key in ["soon/1", "soon/2"] {
                let mut soon = notification("sms", key);
                soon.send_at = Some(Utc::now() + TimeDelta::minutes(10));
                ledger.accept(soon).await;
            }
        }
        "a worker is crash-looping" => incidents::a_worker_dies(ledger).await,
        "a recipient got duplicates" => incidents::three_texts(ledger).await,
        "erase personal data" => {
            incidents::three_texts(ledger).await;
        }
        "no rule matches a response" => {
            incidents::no_rule(system).await;
        }
        "stop a message that is in doubt" => {
            let id = ledger.doubtful("order/42").await;
            ledger.set(id, "sends = 2").await;
            system.keys = vec!["order/42"];
        }
        "why is it still in doubt?" | "the resolver is stalled" => {
            let id = ledger.doubtful("order/42").await;
            ledger.set(id, "due_at = now()").await;
            system.keys = vec!["order/42"];
        }
        delivery::FRANCE => delivery::france_is_not_delivering(system).await,
        delivery::BILL => delivery::another_application_shares_the_account(system).await,
        delivery::RECEIPTS => delivery::receipts_were_lost_for_an_hour(system).await,
        "bounces or complaints are high" => delivery::a_list_bounces(system).await,
        "an outbox is not relayed" => delivery::the_outbox_table_is_missing(system).await,
        "a budget is running out" => delivery::the_budget_is_nearly_used(system).await,
        "a backlog will expire" => delivery::codes_wait_on_a_paused_channel(system).await,
        "continuous reconciliation is failing" => delivery::no_resolver_reconciles(system).await,
        "statistics are stale" => delivery::no_process_collects(system).await,
        "a provider is unavailable" => incidents::credentials_expired(system).await,
        "messages were accepted and did not arrive" => {
            for key in ["order/1", "order/2"] {
                let id = ledger.sent(key).await;
                ledger
                    .set(id, "delivery = 'undelivered', delivery_at = now()")
                    .await;
            }
            // What its receipt leaves behind, too.
            incidents::change(
                ledger,
                "insert into history (notification_id, attempt, actor, event, detail)
                 select id, attempt, 'receipts', 'receipt', 'undelivered' from entry",
            )
            .await;
        }
        "a channel or provider is not configured any more" => {
            incidents::wait(ledger, "old-sms", (1..=12).map(|n| format!("order/{n}"))).await;
            let id = ledger.accept(notification("old-sms", "order/13")).await;
            ledger.park(id, 1, Doubt::Timeout).await;
        }
        "the ledger was restored" => restored(system).await,
        "no request can be built for messages" => {
            for order in 42..54 {
                let id = ledger.sending(&format!("order/{order}")).await;
                let waits = Move::new(id, 1, Phase::Sending, Phase::Queued).expect("legal");
                let waits = waits.wait(Duration::from_secs(60)).without_form(true);
                ledger
                    .apply(waits.note("worker", "outcome", "no request can be built".into()))
                    .await;
            }
            system.keys = vec!["order/42"];
        }
        "messages in quarantine" => quarantined(system).await,
        "messages in a dead-letter queue" => {
            dead(
                &system.world,
                &system.config,
                &["news/1", "order/42", "news/2"],
            )
            .await;
            // In the part of the broker that the tests have. Servers that somebody has named may have no such program.
            let vhost = system.world.broker.vhost();
            let script = format!(
                "[ -z \"$NUNCIO_RABBITMQCTL\" ] || exec $NUNCIO_RABBITMQCTL \"$@\" -p {vhost}"
            );
            system.program("rabbitmqctl", &script);
        }
        "messages are superseded" => {
            let id = ledger.sending("order/42/packed").await;
            let superseded = "phase = 'superseded', due_at = null, settled_at = now(), stream = 'order/42', seq = 1";
            ledger.set(id, superseded).await;
            system.keys = vec!["order/42/packed"];
        }
        "a strict stream is blocked" => {
            let id = ledger.sending("order/42/packed").await;
            let waits = "phase = 'queued', attempt = 0, sends = 0, owner = null, due_at = null, waits_since = now(), \
                         first_request_at = null, last_request_at = null, stream = 'order/42', seq = 2";
            ledger.set(id, waits).await;
            system.keys = vec!["order/42/packed"];
        }
        "suppress a recipient" => {
            system.write(
                "optouts.csv",
                "Name,Phone\nAnn,020 7946 0019\nBen,+44 20 7946 0020\n",
            );
            system.codes = vec![("suppress show", 1)];
        }
        "unsuppress a recipient" => {
            system
                .run("nuncio suppress add ann@example.org --reason unsubscribed")
                .await;
        }
        "the suppression list's secret is lost" => {
            system.write("optouts.txt", "+442079460019\n");
        }
        "a receipt contradicts a decision" => {
            let id = ledger.sending("order/42").await;
            let refused = "phase = 'failed', due_at = null, settled_at = now(), \
                           delivery = 'delivered', delivery_at = now()";
            ledger.set(id, refused).await;
            system.keys = vec!["order/42"];
        }
        "most messages are refused" => {
            let id = ledger.sending("order/42").await;
            let refused = "phase = 'failed', due_at = null, settled_at = now(), last_text = 'sender not allowed'";
            ledger.set(id, refused).await;
            system.keys = vec!["order/42"];
        }
        "receipts are missing" => listening(system).await,
        "a worker is not ready" => {
            let mut worker = system.world.start(&system.config).await;
            system
                .fill
                .push(("HOST:8080", worker.address().await.to_string()));
            system.workers.push(worker);
        }
        "retention" => {
            let id = ledger.sending("order/42").await;
            let old = "phase = 'failed', due_at = null, settled_at = now() - interval '100 days', \
                       accepted_at = now() - interval '100 days'";
            ledger.set(id, old).await;
            quarantined(system).await;
            incidents::change(
                &system.ledger,
                "update quarantine set last_at = now() - interval '100 days', first_at = now() - interval '100 days' \
                 where id = 17",
            )
            .await;
        }
        // Nothing has to be wrong for these.
        "rotate a key" | "pause a channel" => {}
        "upgrade" | "drain and deploy" => {
            drop(system.world.publisher(&system.config).await); // declares the queues, as the old program did
            let server = "postgres://nuncio@server:5432/nuncio";
            system
                .fill
                .push((server, system.world.database.url.to_string()));
        }
        _ => panic!(
            "runbook.md has commands for the task {task:?}, and nothing prepares a system for it: add that to \
             tests/it/docs/runbook/tasks.rs"
        ),
    }
}

/// A backup, and a ledger that has gone on since.
async fn restored(system: &mut System) {
    incidents::wait(
        &system.ledger,
        "sms",
        (1..=12).map(|n| format!("order/{n}")),
    )
    .await;
    incidents::change(&system.ledger, "update entry set due_at = now()").await;
    system
        .ledger
        .ledger
        .beat()
        .await
        .expect("the ledger answers");
    system.write("optouts.csv", "+442079460019\n");
    system
        .run("nuncio suppress add +442079460018 --reason asked")
        .await;
    let name = system
        .world
        .database
        .url
        .path()
        .trim_start_matches('/')
        .to_owned();
    let dumped = system
        .run(&format!(
            "pg_dump --format custom --file nuncio.dump {name}"
        ))
        .await;
    assert_eq!(dumped.code, 0, "{}", dumped.printed);
    // The test has sessions of its own.
    system
        .fill
        .push(("dropdb nuncio", format!("dropdb --force {name}")));
    system
        .fill
        .push(("createdb nuncio", format!("createdb {name}")));
    system.fill.push(("-d nuncio ", format!("-d {name} ")));
    system.fill.push(("\"04:20\"", "1s".to_owned()));
}

/// Messages under the numbers that the runbook names.
async fn quarantined(system: &mut System) {
    drop(system.world.publisher(&system.config).await); // declares the queues
    let numbers = "alter table quarantine alter id restart with 17";
    incidents::change(&system.ledger, numbers).await;
    for (key, reason) in [
        ("order/1", "unknown_version"),
        ("order/2", "unknown_version"),
        ("order/3", "no_form"),
        ("order/4", "no_form"),
        ("order/5", "bad_content"),
        ("order/6", "unknown_version"),
    ] {
        let mut body = body("sms", key);
        if key == "order/6" {
            body["metadata"] = json!({ "region": "eu" });
        }
        let message = Quarantined {
            queue: system.config.queue("sms"),
            reason,
            detail: "what is wrong with it".to_owned(),
            message: StoredMessage {
                body: body.to_string().into_bytes(),
                ..StoredMessage::default()
            },
        };
        system
            .ledger
            .ledger
            .quarantine(&[message])
            .await
            .expect("kept");
    }
    // By then 17 has been released.
    system.fill.push(("drop 17", "drop 21".to_owned()));
}

/// A worker that takes Postmark's receipts.
async fn listening(system: &mut System) {
    let mut mail = Channel::new("mail", AtMostOnce, Gives::Nothing);
    mail.kind = "email";
    mail.more = "from = \"shop@example.com\"\n".to_owned();
    mail.service = Some(
        "kind = \"postmark\"\nserver_token = \"token\"\nreceipts = { user = \"nuncio\", password = \"password\" }"
            .to_owned(),
    );
    let mut config = system.world.config().channel(mail);
    config.end =
        "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n".to_owned();
    let mut worker = system.world.start_as(&config, "receipts").await;
    let line = worker.says("listening for receipts address=").await;
    let (_, address) = line
        .split_once("address=")
        .expect("the log has the address");
    system.fill.push((
        "https://hooks.example.com",
        format!("http://{}", address.trim()),
    ));
    // The harness names a provider as its channel.
    system
        .fill
        .push(("receipts/postmark", "receipts/mail".to_owned()));
    system.workers.push(worker);
}
