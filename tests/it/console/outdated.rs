//! Forms from outdated pages, and repeated forms: each acts on what its page showed, and reports what it did.

use chrono::{TimeDelta, Utc};
use nuncio::domain::message::notification::{Kind, Notification};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::suppression::{SuppressionCause, SuppressionList, SuppressionReason};
use serde_json::json;
use uuid::Uuid;

use super::forms::{Form, Operator, assert_shows};
use super::rows::{Parked, park};
use super::{ConsoleClient, token_config};
use crate::harness::console::address;
use crate::harness::ledger::fresh::{Harness, notification};
use crate::harness::ledger::{audit_entries, harness};
use crate::harness::wording::stdout_json;
use crate::harness::{Channel, Config, Supports, Worker, World, execute, wait_until};

/// A console for ann and ben. No worker runs, so what is resent stays queued.
struct Desk {
    console: ConsoleClient,
    config: Config,
    h: Harness,
    _process: Worker,
    world: World,
}

impl Desk {
    async fn open() -> Self {
        let world = World::new().await;
        let offers = Channel::new("offers", AtLeastOnce, Supports::Nothing);
        let mut config = world
            .config()
            .channel(Channel::new("sms", AtMostOnce, Supports::Lookup))
            .channel(offers.setting("category = \"marketing\""));
        let users = token_config("ann", "act") + &token_config("ben", "act");
        config.end = format!("[console]\nlisten = \"127.0.0.1:0\"\n{users}");
        let mut process = world.start_with_roles(&config, "console").await;
        Self {
            console: ConsoleClient::new(address(&mut process).await),
            config,
            h: harness(&world),
            _process: process,
            world,
        }
    }

    fn operators(&self) -> [Operator<'_>; 2] {
        ["ann", "ben"].map(|name| Operator::new(&self.console, name))
    }

    async fn schedule(&self, key: &str) -> Uuid {
        let later = Notification {
            send_at: Some(Utc::now() + TimeDelta::hours(1)),
            ..notification("sms", key)
        };
        self.h.accept(later).await
    }

    /// The operator whose pause of `sms` is in effect.
    async fn paused_by(&self) -> Option<String> {
        let mut pauses = self.h.ledger.availability_snapshot().await.unwrap().pauses;
        pauses.pop().map(|it| it.by)
    }
}

/// Previews a decision about the channel `sms`, and returns the URL of the preview.
async fn preview(operator: &Operator<'_>, decision: &str, phase: &str) -> String {
    let fields = [("channel", "sms"), ("decision", decision), ("phase", phase)];
    let form = Form::new("/decisions", &fields);
    operator.redirect(&form, &[("reason", "ticket 7")]).await
}

/// Returns the page of the result, once the decision has ended.
async fn confirm(operator: &Operator<'_>, form: &Form) -> String {
    let url = operator.redirect(form, &[]).await;
    wait_until("the decision has ended", async || {
        Some(operator.open(&url).await).filter(|page| !page.contains("<progress"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_decision_records_who_decided_first_and_its_preview_can_be_revisited() {
    let desk = Desk::open().await;
    let [ann, ben] = desk.operators();
    park(&desk.world, "timeout", &["a", "b", "c"].map(Parked::new)).await;
    let close = preview(&ann, "close", "parked").await;
    let resend = preview(&ben, "resend", "parked").await;
    let close_form = ann.form(&close, "Close 3 notifications").await;
    let resend_form = ben.form(&resend, "Send 3 notifications again").await;

    for _ in 0..2 {
        let result = confirm(&ann, &close_form).await;
        assert_shows(&result, &["<h1>3 notifications changed"]);
    }
    let result = confirm(&ben, &resend_form).await;
    assert_shows(&result, &["0 of 3 notifications changed"]);
    assert_eq!(result.matches("ann closed it").count(), 3, "{result}");
    let log = ann.open("/decisions").await;
    assert_shows(&log, &["close (3)", "send again (0 of 3 changed)"]);

    let revisited = ben.open(&resend).await;
    assert_shows(&revisited, &["already confirmed", "/notifications/"]);
    assert!(!revisited.contains("name=\"expect\""), "{revisited}");
    let as_ann = [("authorization", "Bearer annann")];
    assert_eq!(desk.console.get(&resend, &as_ann).await.status, 404);
    let pages = sqlx::query_scalar("select string_agg(page, '') from decision_preview");
    let pages: String = pages.fetch_one(&desk.h.pool).await.unwrap();
    assert!(
        !pages.contains("+44") && !pages.contains("\"key\""),
        "{pages}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_has_one_number_and_records_which_messages_were_sent_before_it() {
    let desk = Desk::open().await;
    let [ann, _] = desk.operators();
    for key in ["a", "b", "old"] {
        desk.schedule(key).await;
    }
    let backdate = "update entry set accepted_at = now() - interval '3 hours' where key = 'old'";
    execute(&desk.world, backdate).await;
    let list = ann.open("/list?channel=sms&phase=any").await;
    assert_shows(&list, &["Decide about all that match"]);
    let plan = ann.submit(&Form::on(&list, "Preview the changes")).await;

    let send = "update entry set phase = 'sent', attempt = 1, sends = 1, due_at = null, settled_at = now(),
        settled_by = 'answer', first_request_at = now(), last_request_at = now(), request_hash = sha256(content),
        token = gen_random_uuid()";
    execute(&desk.world, send).await;
    let result = confirm(&ann, &Form::on(&plan, "Cancel 3 notifications")).await;
    assert_shows(&result, &["0 of 3 notifications changed"]);
    assert_eq!(result.matches(": it was sent<").count(), 3, "{result}");
    assert_shows(&ann.open("/decisions").await, &["cancel (0 of 3 changed)"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_form_is_refused_and_names_the_newer_decision_but_a_cancel_holds() {
    let desk = Desk::open().await;
    let [ann, ben] = desk.operators();
    let ids = park(&desk.world, "timeout", &["a", "b"].map(Parked::new)).await;
    for (id, button, decided, phase) in [
        (ids[0], "Send it again", "ann resent it", Phase::Queued),
        (ids[1], "Close it", "ann closed it", Phase::Unconfirmed),
    ] {
        let path = format!("/notifications/{id}");
        let outdated = ben.form(&path, "Mark as sent").await;
        ann.submit(&ann.form(&path, button).await).await;
        let typed = [("proof", "in the log"), ("reason", "ticket 8")];
        let refused = ben.post(&outdated, &typed).await;
        assert_eq!((refused.status, desk.h.row(id).await.phase), (409, phase));
        assert_shows(&refused.text, &[decided, "value=\"in the log\""]);
    }

    let path = format!("/notifications/{}", ids[0]);
    let stop = ben.form(&path, "Stop it").await;
    desk.h.set(ids[0], "attempt = attempt + 1").await;
    for _ in 0..2 {
        assert_shows(&ben.submit(&stop).await, &["It is stopped"]);
    }
    assert_eq!(desk.h.row(ids[0]).await.phase, Phase::Unconfirmed);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_double_click_resends_once_and_reports_it_as_done() {
    let desk = Desk::open().await;
    let [ann, ben] = desk.operators();
    let id = park(&desk.world, "timeout", &[Parked::new("a")]).await[0];
    let form = ann
        .form(&format!("/notifications/{id}"), "Send it again")
        .await;
    let (first, second) = tokio::join!(ann.submit(&form), ann.submit(&form));
    for page in [first, second, ann.submit(&form).await] {
        assert_shows(&page, &["It is resent"]);
    }
    assert_eq!(desk.h.row(id).await.possible_duplicates, 1);
    assert_eq!(ben.post(&form, &[("reason", "me too")]).await.status, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dismissal_covers_only_the_failures_that_its_page_showed() {
    let desk = Desk::open().await;
    let [ann, _] = desk.operators();
    let fail = async |numbers: std::ops::Range<u32>| {
        for number in numbers {
            let failing = Notification {
                to: format!("+4420794600{number:02}"),
                ..notification("offers", &number.to_string())
            };
            let id = desk.h.accept(failing).await;
            desk.h.set(id, "phase = 'failed', settled_at = now()").await;
            let detail = format!(
                "insert into error_detail (notification_id, attempt, status, at, reason, cause)
                 select id, attempt, 'failed', settled_at, 'refused', 'route' from entry where id = '{id}'"
            );
            execute(&desk.world, detail).await;
        }
    };
    fail(0..2).await;
    let form = ann.form("/", "Leave unsent").await;
    fail(2..8).await;
    let remaining = "6 failed messages on offers can be resent";
    let page = ann.submit(&form).await;
    assert_shows(&page, &["Acknowledged 2 failed messages", remaining]);
    assert_shows(&ann.submit(&form).await, &["Already done", remaining]);
    assert_eq!(audit_entries(&desk.h.url).await, [json!(["ack", "ann", 1])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledged_finding_returns_for_what_its_page_did_not_show() {
    let desk = Desk::open().await;
    let [ann, _] = desk.operators();
    let refuse = async |reason: &str| {
        let row = format!("insert into intake_refusal values ('sms', '{reason}', now(), 3)");
        execute(&desk.world, row).await;
    };
    refuse("too_large").await;
    let form = ann.form("/", "Acknowledge").await;
    refuse("invalid_json").await;
    for _ in 0..2 {
        let page = ann.submit(&form).await;
        assert_shows(&page, &["Acknowledged. The", "value=\"intake_refused\""]);
    }
    assert_eq!(audit_entries(&desk.h.url).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_page_acknowledges_only_the_gap_that_it_showed() {
    let desk = Desk::open().await;
    let [ann, _] = desk.operators();
    let add_gap = async |age: &str| {
        let gap = format!(
            "insert into gap (since, until, sends_end, sign, done)
             select at - interval '1 minute', at, at, 'by_hand', true from (select now() - interval '{age}' as at) t"
        );
        execute(&desk.world, gap).await;
    };
    let acknowledged = async || {
        let gaps = desk.h.ledger.gaps().await.unwrap();
        gaps.iter().filter(|it| it.is_acknowledged).count()
    };
    add_gap("1 hour").await;
    let outdated = ann.form("/", "Acknowledge").await;
    add_gap("1 minute").await;
    for _ in 0..2 {
        let page = ann.submit(&outdated).await;
        assert_shows(&page, &["Acknowledged. The", "value=\"ledger_gap\""]);
        assert_eq!(acknowledged().await, 1);
    }
    ann.submit(&ann.form("/", "Acknowledge").await).await;
    assert_eq!(acknowledged().await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_later_end_of_two_pauses_wins_and_resume_ends_only_what_it_showed() {
    let desk = Desk::open().await;
    let [ann, ben] = desk.operators();
    let pause = ann.form("/channels/sms", "Pause sms").await;
    let invalid = ann
        .post(&pause, &[("reason", "wrong"), ("end", "30")])
        .await;
    assert_eq!(invalid.status, 400);
    let expected = ["channel sms still sends", "value=\"wrong\"", "value=\"30\""];
    assert_shows(&invalid.text, &expected);

    let pause = Form::on(&invalid.text, "Pause sms");
    let endless = [("end", "")];
    ann.redirect(&pause, &endless).await;
    let resume = ann.form("/", "Resume").await;
    let url = ben.redirect(&pause, &[("end", "1h")]).await;
    assert_shows(
        &ben.open(&url).await,
        &["The later end applies", "pause by ann"],
    );
    let line = "pause --channel sms --for 15s --reason test --by ben --yes --json";
    let line = Vec::from_iter(line.split(' '));
    let report = stdout_json(&desk.world.nuncio(&desk.config, &line).await);
    assert_eq!(
        json!([report["until"], report["outlasted_by"]]),
        json!([null, "ann"])
    );
    assert_eq!(desk.paused_by().await.as_deref(), Some("ann"));

    assert_shows(
        &ann.submit(&resume).await,
        &["stays paused", "pause by ben"],
    );
    assert_eq!(desk.paused_by().await.as_deref(), Some("ben"));
    let resume = ann.form("/", "Resume").await;
    for notice in ["Sending resumes", "already resumed"] {
        assert_shows(&ann.submit(&resume).await, &[notice]);
    }
    let url = ann.redirect(&pause, &endless).await;
    assert_shows(&ann.open(&url).await, &["has already ended"]);
    assert_eq!(desk.paused_by().await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_an_opt_out_spares_a_newer_one_and_names_those_that_remain() {
    const TO: &str = "+442079460018";
    let desk = Desk::open().await;
    let [ann, _] = desk.operators();
    let (ledger, to) = (&desk.h.ledger, [TO.to_owned()]);
    let list = |category| SuppressionList {
        kind: Kind::Sms,
        category,
    };
    let unsubscribe = async |category| {
        let cause = SuppressionCause {
            reason: SuppressionReason::OptedOut,
            told_by: "sms",
            detail: "texted STOP",
        };
        ledger.suppress(list(category), &to, cause).await.unwrap();
    };
    let marketing = Some("marketing");
    unsubscribe(marketing).await;
    let url = ann
        .redirect(&Form::new("/suppression", &[("to", TO)]), &[])
        .await;
    let page = ann.open(&url).await;
    assert_shows(&page, &["has opted out of marketing"]);

    let page = ann.submit(&Form::on(&page, "Add to the list")).await;
    let remove = Form::on(&page, "Remove from the list");
    for _ in 0..2 {
        let page = ann.submit(&remove).await;
        assert_shows(&page, &["Removed. Still opted out of: marketing."]);
    }

    let unlisted = [("category", "news"), ("reason", "ticket 7")];
    let page = ann.open(&ann.redirect(&remove, &unlisted).await).await;
    assert_shows(&page, &["The recipient was not on the list. Still"]);

    // The person unsubscribes again: first while the entry still exists, and then after its removal.
    for is_removed in [false, true] {
        let remove = ann.form(&url, "Remove the opt-out from marketing").await;
        if is_removed {
            assert_shows(&ann.submit(&remove).await, &["gets new messages again"]);
        }
        unsubscribe(marketing).await;
        assert_shows(&ann.submit(&remove).await, &["newer opt-out stays"]);
        let count = ledger.count_suppressed(list(marketing), &to).await;
        assert_eq!(count.unwrap(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_fails_shows_the_form_again_with_the_cause() {
    let desk = Desk::open().await;
    let [ann, _] = desk.operators();
    let id = desk.h.parked("a", Doubt::Timeout).await;
    desk.h.set(id, "provider = 'sms'").await;
    let plan = serde_json::from_value(json!({ "log": { "fail": "401" } }));
    desk.world.sandbox.plan(plan.unwrap()).await;
    let fields = [("decision", "proof_listing"), ("provider", "sms")];
    let form = Form::new("/decisions/listing", &fields);
    let failed = ann.post(&form, &[("reason", "crash")]).await;
    assert_eq!(failed.status, 503, "{}", failed.text);
    let expected = [
        "could not be listed",
        "value=\"crash\"",
        "Preview the changes",
    ];
    assert_shows(&failed.text, &expected);
}
