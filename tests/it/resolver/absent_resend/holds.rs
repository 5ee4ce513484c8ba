//! What `resend_absent` waits for or leaves to an operator, and how it reports that.

use chrono::Utc;

use super::*;
use crate::harness::execute;

const PREVIEW: &str =
    "resolve --channel sms --proof-listing --rest resend --reason test --by ann --dry-run";

impl Campaign {
    async fn output(&self, line: &str) -> String {
        let arguments = Vec::from_iter(line.split(' '));
        self.world.nuncio(&self.config(), &arguments).await.stdout
    }

    async fn assert_prints(&self, line: &str, parts: &[&str]) {
        let output = self.output(line).await;
        assert!(parts.iter().all(|part| output.contains(part)), "{output}");
    }

    /// Parks everything in doubt, as a running resolver would have.
    async fn park(&self) {
        let sql = "update entry set phase = 'parked', parked_at = doubt_since, due_at = null
                where doubt_since is not null and phase = 'sending';
            insert into process (id, host, pid, version, roles, started_at, seen_at)
            values ('resolver', 'web-1', 1, '0.7.0', 'resolver', now(), now() + interval '1 hour') on conflict do nothing";
        execute(&self.world, sql).await;
    }

    async fn parked_level(&self) -> Value {
        let status: Value = serde_json::from_str(&self.output("status --json").await).unwrap();
        let mut findings = status["health"].as_array().unwrap().iter();
        findings.find(|it| it["code"] == "parked").unwrap()["level"].clone()
    }

    /// Opens the send window for four hours a day, beginning this many hours from now.
    fn open_window_in(&mut self, hours: i64) {
        let [opens, closes] =
            [hours, hours + 4].map(|it| (Utc::now() + TimeDelta::hours(it)).format("%H:%M"));
        self.channel_settings = format!(
            "send_window = {{ hours = '{opens}-{closes}', time_zone = 'UTC' }}\nrate = '100/s'"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_message_keeps_the_original_parked_until_an_operator_resends_it() {
    let campaign = Campaign::with_lost(&["price", "late", "lost"]).await;
    campaign.settle("price/corrected").await;
    let schedule = "insert into entry (id, channel, key, recipient, content, accepted_at, send_at, due_at, phase, attempt, sends, provider)
        select gen_random_uuid(), channel, key || '/2', recipient, '{\"text\":\"newer\"}', last_request_at,
            now() + interval '1 day', now() + interval '1 day', 'queued', 0, 0, provider
        from entry where key in ('late', 'lost');
        update entry set send_at = null, due_at = now() where key = 'lost/2';
        insert into history (notification_id, attempt, actor, event, detail)
            select id, 0, 'ledger', 'cancel', '' from entry where key = 'lost/2'";
    execute(&campaign.world, schedule).await;
    assert_eq!(
        campaign.resolve().await,
        ["late", "late/2", "lost", "lost/2"]
    );
    campaign.park().await;

    // Now only the gate can stop the resend.
    execute(
        &campaign.world,
        "update entry set send_at = now(), due_at = now() where key = 'late/2'",
    )
    .await;
    campaign.send(&[]).await;
    assert_eq!(campaign.outcome("lost").await, (Sent, 1, 1));
    for key in ["price", "late"] {
        let (phase, _, copies) = campaign.outcome(key).await;
        assert_eq!((phase, copies), (Parked, 0), "{key}");
        campaign
            .assert_prints(
                &format!("explain {key}"),
                &["because the recipient has a newer message"],
            )
            .await;
        campaign
            .operate(&format!("resolve {key} --channel sms --resend"))
            .await;
    }
    campaign.send(&[]).await;
    for key in ["price", "late"] {
        assert_eq!(campaign.twilio.account().copies(key), 1, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_blocks_only_the_text_that_it_could_be_and_is_named() {
    let campaign = Campaign::with_lost(&["lost", "renumbered", "queued"]).await;
    let [renumbered, queued] = [
        TwilioMessage::new(&recipient("somebody"), FROM, "renumbered"),
        TwilioMessage::new(&recipient("queued"), FROM, "https://short.example")
            .with_status("queued", None),
    ]
    .map(|message| campaign.twilio.account().log(message));
    campaign.advance(1).await;
    campaign.send(&["stuck"]).await;
    if let Some(stuck) = campaign.twilio.account().messages.last_mut() {
        *stuck = stuck.clone().with_status("queued", None);
    }
    campaign.advance(5).await;
    campaign.settle("control").await;
    campaign
        .assert_prints(PREVIEW, &["2 to resend", &queued])
        .await;
    assert_eq!(campaign.resolve().await, ["lost"]);
    campaign.park().await;
    campaign
        .assert_prints("explain renumbered", &[&renumbered])
        .await;
    campaign.assert_prints("explain queued", &[&queued]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn texts_wait_for_their_senders_queue_without_a_critical_finding() {
    let campaign = Campaign::with_lost(&["lost"]).await;
    let multiply = "insert into entry select copy.* from entry e, generate_series(10, 73) n, jsonb_populate_record(e,
        jsonb_build_object('id', gen_random_uuid(), 'key', 'lost' || n, 'recipient', '+4479111234' || n)) copy";
    execute(&campaign.world, multiply).await;
    campaign.twilio.account().queue(FROM).hold();
    campaign.send(&["first", "second"]).await;
    let ahead_of_second = campaign.twilio.account().queue(FROM).depth() - 1;
    campaign.advance(90).await;
    assert_eq!(campaign.resolve().await, NONE);
    campaign.park().await;
    assert_eq!(campaign.parked_level().await, "warning");
    campaign
        .assert_prints("status", &["working through the sender's queue"])
        .await;
    campaign
        .assert_prints(PREVIEW, &["may still be in their sender's queue"])
        .await;

    campaign.advance(180).await;
    assert_eq!(
        campaign.parked_level().await,
        "critical",
        "no resolver has renewed the wait"
    );
    campaign.twilio.account().release(FROM, ahead_of_second);
    assert_eq!(campaign.resolve().await.len(), 65);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_window_delays_the_decision_and_its_hours_do_not_count() {
    let mut campaign = Campaign::with_lost(&["lost", "logged late", "abroad"]).await;
    let set_zone = r#"update entry set content = convert_to('{"text":"abroad","metadata":{"\u0001time_zone":"Asia/Tokyo"}}', 'utf8')
        where key = 'abroad'"#;
    execute(&campaign.world, set_zone).await;
    campaign.settle("control").await;
    campaign.open_window_in(2);
    campaign.advance(48 * 60).await;
    assert_eq!(campaign.resolve().await, NONE);
    campaign.park().await;
    campaign
        .assert_prints("status", &["Nothing: the send window is closed"])
        .await;
    let groups = crate::harness::ledger::open(&campaign.world, 1)
        .doubt_groups(&[])
        .await
        .unwrap();
    assert_eq!((groups[0].waiting, groups[0].undecided_since), (3, None));

    campaign.log("logged late", FROM, "logged late", "delivered", None);
    campaign.open_window_in(-1);
    assert_eq!(campaign.resolve().await, ["lost"]);
}
