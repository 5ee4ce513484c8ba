//! Setup for each runbook task: the state in which an operator would turn to it.

use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::quarantine::{Quarantined, StoredMessage};
use nuncio::ledger::transition::Move;
use serde_json::json;

use super::system::System;
use super::{delivery, destinations, incidents, maintenance};
use crate::harness::dead_letters::dead;
use crate::harness::ledger::fresh::notification;
use crate::harness::ledger::stats::collect;
use crate::harness::{Channel, Supports, body, execute, wait_until};
use nuncio::domain::policy::Policy::AtMostOnce;

/// Puts the system into the state that the task describes.
pub async fn prepare(task: &str, system: &mut System) {
    let ledger = &system.ledger;
    match task {
        "a message is parked" => {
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
        "messages are stuck in `sending`" => {
            incidents::hundreds_in_doubt(system).await;
        }
        "remove messages from a queue" => {
            incidents::campaign_in_queue(system).await;
        }
        "a wrong campaign is going out" => {
            incidents::campaign(ledger, 12).await;
            for key in ["soon/1", "soon/2"] {
                let mut soon = notification("sms", key);
                soon.send_at = Some(Utc::now() + TimeDelta::minutes(10));
                ledger.accept(soon).await;
            }
            let mut unread = crate::harness::body("sms", "unread");
            unread["metadata"] = serde_json::json!({ "campaign": "spring" });
            let publisher = system.world.publisher(&system.config).await;
            publisher.json("sms", &unread).await;
        }
        super::relay_log::TASK => super::relay_log::prepare(system).await,
        super::wrong_text::TASK => super::wrong_text::prepare(system).await,
        "a worker is crash-looping" => incidents::crash_looping_worker(ledger).await,
        "a recipient got duplicates" => incidents::duplicate_texts(ledger).await,
        "one message is missing" => {
            let id = ledger.sent("login/7").await;
            let undelivered =
                "recipient = '+447700900123', delivery = 'undelivered', delivery_at = now()";
            ledger.set(id, undelivered).await;
            system.keys = vec!["login/7"];
        }
        "erase personal data" => {
            incidents::duplicate_texts(ledger).await;
        }
        "no rule matches a response" => {
            incidents::unclassified_response(system).await;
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
        delivery::FALSE_BOUNCES => delivery::valid_recipients_bounced(system).await,
        delivery::BILL => delivery::another_application_shares_the_account(system).await,
        delivery::RECEIPTS => delivery::receipts_were_lost_for_an_hour(system).await,
        "bounces or complaints are high" => delivery::a_list_bounces(system).await,
        "an outbox is not relayed" => delivery::the_outbox_table_is_missing(system).await,
        "a budget is running out" => delivery::the_budget_is_nearly_used(system).await,
        destinations::GMAIL => {
            destinations::add_email_channel(system);
            destinations::gmail_defers(system).await;
        }
        "a producer repeats a message" => {
            crate::harness::ledger::health::record_loop(ledger).await;
        }
        destinations::PUMPING => destinations::codes_are_pumped(system).await,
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
            // The code that a receipt would have written.
            execute(
                ledger,
                "insert into receipt_code (notification_id, provider, delivery, opted_out, result)
                 select id, provider, delivery, false, 'recorded' from entry where delivery = 'undelivered'",
            )
            .await;
        }
        "a channel or provider is not configured any more" => {
            incidents::schedule(ledger, "old-sms", (1..=12).map(|n| format!("order/{n}"))).await;
            let id = ledger.accept(notification("old-sms", "order/13")).await;
            ledger.park(id, 1, Doubt::Timeout).await;
        }
        "move the ledger" => restore_reminders(system, 50).await,
        "messages failed during an outage" => {
            crate::ops::alerts::record_outage(ledger).await;
            for (count, phase) in [(11, "expired"), (3, "failed")] {
                let ended = crate::harness::ledger::stats::Sent {
                    phase,
                    ..crate::harness::ledger::stats::Sent::new(count, None)
                };
                ended.ago(20).insert(ledger).await;
            }
            let exhausted = "insert into error_detail
                select id, attempt, phase, settled_at, 'attempts_exhausted' from entry where phase = 'failed'";
            sqlx::query(exhausted)
                .execute(&ledger.pool)
                .await
                .expect("the reasons are inserted");
        }
        "restore a backup" => take_backup(system).await,
        "the ledger was restored" => {
            restore_reminders(system, 12).await;
            let backdate = "update heartbeat set at = at - interval '35 minutes'";
            execute(&system.world, backdate).await;
            system.write("optouts.csv", "+442079460019\n");
            system.write("cancelled.txt", "order/1\norder/2\n");
            system.substitutions.push(("\"04:20\"", "1s".to_owned()));
        }
        "no request can be built for messages" => {
            for order in 42..54 {
                let id = ledger.sending(&format!("order/{order}")).await;
                let queued =
                    Move::new(id, 1, Phase::Sending, Phase::Queued).expect("a legal transition");
                let queued = queued.wait(Duration::from_mins(1)).without_form(true);
                ledger
                    .apply(queued.note("worker", "outcome", "no request can be built".into()))
                    .await;
            }
            // They are critical once the statistics show that nothing was sent since.
            collect(ledger).await;
            system.keys = vec!["order/42"];
        }
        "messages are in quarantine" => fill_quarantine(system).await,
        "messages in a dead-letter queue" => {
            dead(
                &system.world,
                &system.config,
                &["news/1", "order/42", "spring/1", "news/2"],
            )
            .await;
            // Restricted to the tests' vhost. Externally provided servers may have no rabbitmqctl.
            let vhost = system.world.broker.vhost();
            let script = format!(
                "[ -z \"$NUNCIO_RABBITMQCTL\" ] || exec $NUNCIO_RABBITMQCTL \"$@\" -p {vhost}"
            );
            system.install_script("rabbitmqctl", &script);
        }
        "messages are superseded" => {
            let id = ledger.sending("order/42/packed").await;
            let superseded = "phase = 'superseded', due_at = null, settled_at = now(), stream = 'order/42', seq = 1";
            ledger.set(id, superseded).await;
            system.keys = vec!["order/42/packed"];
        }
        "a strict stream is blocked" => {
            let id = ledger.sending("order/42/packed").await;
            let queued = "phase = 'queued', attempt = 0, sends = 0, token = null, due_at = null, waits_since = now(), \
                         first_request_at = null, last_request_at = null, stream = 'order/42', seq = 2";
            ledger.set(id, queued).await;
            system.keys = vec!["order/42/packed"];
        }
        "suppress a recipient" => {
            system.write(
                "optouts.csv",
                "Name,Phone\nAnn,020 7946 0019\nBen,+44 20 7946 0020\n",
            );
            system.exit_codes = vec![("suppress show", 1)];
        }
        "unsuppress a recipient" => {
            system
                .run("nuncio suppress add ann@example.org --reason unsubscribed")
                .await;
        }
        maintenance::LOST_SECRET => maintenance::lose_secret(system).await,
        maintenance::RENAME => maintenance::rename(system).await,
        maintenance::COPY => maintenance::copy_production(system).await,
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
        "receipts are missing" => start_receipt_listener(system).await,
        "a worker is not ready" => {
            let mut worker = system.world.start(&system.config).await;
            system
                .substitutions
                .push(("HOST:8080", worker.address().await.to_string()));
            system.workers.push(worker);
        }
        "retention" => {
            let id = ledger.sending("order/42").await;
            let old = "phase = 'failed', due_at = null, settled_at = now() - interval '100 days', \
                       accepted_at = now() - interval '100 days'";
            ledger.set(id, old).await;
            fill_quarantine(system).await;
            execute(
                &system.ledger,
                "update quarantine set last_at = now() - interval '40 days', first_at = now() - interval '40 days' \
                 where id = 17",
            )
            .await;
        }
        "drain and deploy" => {
            let (world, config) = (&system.world, &system.config);
            let worker = world.start(config).await;
            wait_until("the worker has evaluated its channels", async || {
                let status = world.nuncio(config, &["status"]).await;
                (!status.stdout.starts_with("UNKNOWN")).then_some(())
            })
            .await;
            system.workers.push(worker);
        }
        // These tasks need no setup.
        "rotate a key" | "pause a channel" => {}
        "upgrade" => {
            drop(system.world.publisher(&system.config).await); // declares the queues, as the old program did
            let server = "postgres://nuncio@server:5432/nuncio";
            system
                .substitutions
                .push((server, system.world.database.url.to_string()));
        }
        _ => panic!(
            "runbook.md has commands for the task {task:?}, but it has no setup: add one to \
             tests/it/docs/runbook/tasks.rs"
        ),
    }
}

/// Restores a backup that has this many scheduled messages. No process has recorded the gap.
async fn restore_reminders(system: &System, count: u32) {
    let ledger = &system.ledger;
    incidents::schedule(ledger, "sms", (1..=count).map(|n| format!("reminder/{n}"))).await;
    ledger.ledger.beat().await.expect("the query succeeds");
    let database = &system.world.database;
    database.restore(&database.dump().await).await;
}

/// Takes the backup that the task restores. It has a suppression key.
async fn take_backup(system: &mut System) {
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
    assert_eq!(dumped.code, 0, "{}", dumped.output);
    // The test's own connections would block `dropdb`.
    system
        .substitutions
        .push(("dropdb nuncio", format!("dropdb --force {name}")));
    system
        .substitutions
        .push(("createdb nuncio", format!("createdb {name}")));
    system
        .substitutions
        .push(("-d nuncio ", format!("-d {name} ")));
}

/// Quarantines messages with the ids that the runbook uses.
async fn fill_quarantine(system: &mut System) {
    drop(system.world.publisher(&system.config).await); // declares the queues
    let restart_ids = "alter table quarantine alter id restart with 17";
    execute(&system.ledger, restart_ids).await;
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
            detail_without_hashes: None,
            person: None,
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
            .expect("the message is quarantined");
    }
    // By then 17 has been released.
    system.substitutions.push(("drop 17", "drop 21".to_owned()));
}

/// Starts a worker that receives Postmark's receipts.
async fn start_receipt_listener(system: &mut System) {
    let mut mail = Channel::new("mail", AtMostOnce, Supports::Nothing);
    mail.kind = "email";
    mail.more = "from = \"shop@example.com\"\n".to_owned();
    mail.service = Some(
        "kind = \"postmark\"\nserver_token = \"token\"\ntest_url = \"http://{address}\"\nreceipts = { user = \"nuncio\", password = \"password\" }"
            .to_owned(),
    );
    let mut config = system.world.config().channel(mail);
    config.end =
        "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n".to_owned();
    let mut worker = system.world.start_with_roles(&config, "receipts").await;
    let line = worker.wait_for_log("listening for receipts address=").await;
    let (_, address) = line
        .split_once("address=")
        .expect("the log has the address");
    system.substitutions.push((
        "https://hooks.example.com",
        format!("http://{}", address.trim()),
    ));
    // The harness names each provider after its channel.
    system
        .substitutions
        .push(("receipts/postmark", "receipts/mail".to_owned()));
    system.workers.push(worker);
}
