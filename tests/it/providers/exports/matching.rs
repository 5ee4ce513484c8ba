//! Every reader of a log attributes a record in the same way, and exports are read despite their peculiarities.

use super::*;
use crate::harness::execute;
use Phase::{Parked, Queued, Sent, Unconfirmed};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reader {
    Lookup,
    Listing,
    Export,
    ProofFile,
    ProofListing,
}

#[derive(Clone, Copy, Debug)]
enum Expected {
    Present,
    /// Present if an operator has chosen the evidence.
    Similar,
    /// Present if its time is that of leaving the queue.
    Late,
    OptedOut,
    Unclear,
    Absent,
}

const TEXT: &str = "Order # isn’t ready";

/// A record's sender, text, kind and minutes after the request. Each case has its own recipient, and its number for `#`.
const CASES: [(&str, &str, &str, i64, Expected); 17] = [
    (OUR_NUMBER, TEXT, "", 0, Expected::Present),
    (OUR_NUMBER, "Order # isn't ready", "", 0, Expected::Present),
    (OUR_NUMBER, "", "", 0, Expected::Present),
    ("Former", TEXT, "", 0, Expected::Present),
    ("Unknown", "", "", 0, Expected::Unclear),
    ("Unknown", "Order # is...", "", 0, Expected::Unclear),
    ("Legacy", TEXT, "", 0, Expected::Absent),
    ("Legacy", TEXT, "opt-out", 0, Expected::Absent),
    (OUR_NUMBER, TEXT, "reply", 0, Expected::Absent),
    (OUR_NUMBER, "Order # is...", "", 0, Expected::Similar),
    (
        OUR_NUMBER,
        "Shop: Order # isn’t ready",
        "",
        0,
        Expected::Similar,
    ),
    (OUR_NUMBER, "Rewritten", "", 0, Expected::Unclear),
    (OUR_NUMBER, "👍", "", 0, Expected::Unclear),
    (OUR_NUMBER, "Rewritten", "opt-out", 0, Expected::OptedOut),
    (OUR_NUMBER, TEXT, "", -3, Expected::Unclear),
    (OUR_NUMBER, TEXT, "", 3, Expected::Late),
    (OUR_NUMBER, "Order # is...", "", 3, Expected::Unclear),
];

fn person(n: usize) -> String {
    format!("+4420794601{n:02}")
}

impl Account {
    /// Applies `--rest resend` to a complete export, or to the listing.
    async fn resend_rest(&self, export: Option<&str>) -> Value {
        let run = async |options: &str| -> Value {
            let options = format!("--rest resend --proof-complete {options}");
            if let Some(export) = export {
                let lines = export.lines().count() - 1;
                let options = format!("{options} --proof-made 1h --proof-lines {lines}");
                return self.resolve(export, &options).await;
            }
            let line = format!("resolve --channel c --json --reason log --proof-listing {options}");
            let ended = self
                .world
                .nuncio(&self.config, &Vec::from_iter(line.split(' ')))
                .await;
            serde_json::from_str(&ended.stdout).expect(&ended.stderr)
        };
        let plan = run("--dry-run").await;
        run(&format!("--yes --expect {}", plan["fit"])).await
    }

    /// By key.
    async fn phases(&self) -> Vec<Phase> {
        let mut rows = self.world.rows().await;
        rows.sort_by_key(|row| row.key.clone());
        rows.iter().map(|row| row.phase).collect()
    }
}

fn log_of_cases() -> (Value, String) {
    let mut export = "Sid,From,To,Body,Status,ErrorCode,Direction,SentDate\n".to_owned();
    let mut items = Vec::new();
    for (n, (from, text, kind, minutes, _)) in CASES.into_iter().enumerate() {
        let (status, code, direction) = match kind {
            "opt-out" => ("failed", 21610, "outbound-api"),
            "reply" => ("delivered", 0, "outbound-reply"),
            _ => ("delivered", 0, "outbound-api"),
        };
        let (sid, to, body) = (
            format!("SM{n:08}"),
            person(n),
            text.replace('#', &n.to_string()),
        );
        let at = noon() + TimeDelta::minutes(minutes);
        export += &format!("{sid},{from},{to},{body},{status},{code},{direction},{at:?}\n");
        items.push(json!({
            "sid": sid, "from": from, "to": to, "body": body, "status": status, "direction": direction,
            "error_code": code, "date_created": at.to_rfc2822()
        }));
    }
    (json!({ "messages": items, "next_page_uri": null }), export)
}

#[tokio::test(flavor = "multi_thread")]
async fn all_five_readers_agree_whose_record_it_is() {
    use Reader::{Export, Listing, Lookup, ProofFile, ProofListing};

    let ((page, export), mut wrong) = (log_of_cases(), Vec::new());
    for reader in [Lookup, Listing, Export, ProofFile, ProofListing] {
        let service = format!("{TWILIO}\nother_senders = ['Legacy']");
        let account = Account::open("sms", &service, page.clone()).await;
        for n in 0..CASES.len() {
            let (to, text) = (person(n), TEXT.replace('#', &n.to_string()));
            account
                .insert(notification_id("c", &to), &to, &text, None)
                .await;
        }
        let file = matches!(reader, Export | ProofFile).then_some(&*export);
        match reader {
            Lookup => {
                execute(&account.world, "update entry set phase = 'sending', parked_at = null, doubt_since = now(), due_at = now(),
                    request_hash = sha256('')").await;
                account.world.skip_worker_grace().await;
                account.world.reconcile(&account.config, &[]).await;
            }
            Listing | Export => drop(account.reconcile(file, &[]).await),
            ProofFile | ProofListing => drop(account.resend_rest(file).await),
        }
        for (case, phase) in CASES.iter().zip(account.phases().await) {
            let is_right = match (case.4, reader) {
                (Expected::Present, _)
                | (Expected::Similar, Export | ProofFile | ProofListing)
                | (Expected::Late, Export | ProofFile) => phase == Sent,
                (Expected::OptedOut, _) => phase == Unconfirmed,
                (Expected::Absent, ProofFile | ProofListing) => phase == Queued,
                _ => matches!(phase, Parked | Phase::Sending),
            };
            wrong.extend((!is_right).then(|| format!("{reader:?} {case:?}: {phase}")));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_automatic_reply_is_neither_a_discrepancy_nor_a_keyword() {
    let to = &*person(0);
    let (mut page, export) = twilio_log(&[
        (to, "STOP", "received", 0, 0),
        (to, "STOP", "delivered", 0, 0),
    ]);
    page["messages"][1]["direction"] = json!("outbound-reply");
    let account = Account::open("sms", TWILIO, page).await;
    let report = account.compare(&export.replace("-api", "-reply")).await;
    let counts = ["keywords", "log_messages"].map(|name| &report["counts"][name]);
    assert_eq!(json!([report["exit"], counts]), json!([0, [1, 0]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_line_settles_only_a_request_that_no_other_can_replace() {
    let account = Account::open("sms", TWILIO, json!({})).await;
    let to = person(0);
    account.insert(Uuid::new_v4(), &to, "Hello", None).await;
    execute(&account.world,
        "update entry set key = 'earlier', channel = 'other', accepted_at = accepted_at - interval '5 hours',
            first_request_at = first_request_at - interval '5 hours', last_request_at = last_request_at - interval '5 hours'",
    ).await;
    account.insert(Uuid::new_v4(), &to, "Hello", None).await;
    let (created, sent) = (noon(), noon() + TimeDelta::minutes(20));
    for (headings, times, settled) in [
        ("Date Sent", format!("{sent:?}"), 0),
        ("Date Sent", format!("{created:?}"), 1),
        ("Date Sent,Date Created", format!("{sent:?},{created:?}"), 1),
    ] {
        let export = format!("Sid,To,Body,Status,{headings}\nSM00000001,{to},Hello,sent,{times}\n");
        let report = account.reconcile(Some(&export), &["--dry-run"]).await;
        let plan = account.resolve(&export, "--dry-run").await;
        assert_eq!(
            [&report["counts"]["settled"], &plan["fit"]],
            [settled; 2],
            "{export}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reformatted_or_unreadable_error_code_bypasses_no_opt_out() {
    let account = Account::open("sms", TWILIO, json!({})).await;
    let mut export = "Sid;To;Status;ErrorCode;SentDate\n".to_owned();
    for (n, code) in ["21610.0", "21,610", "#####", "216100", "20500.0"]
        .iter()
        .enumerate()
    {
        let (to, at) = (person(n), noon());
        account.insert(Uuid::new_v4(), &to, "Hello", None).await;
        export += &format!(
            "SM0000000{n};{to};failed;{code};{at:?}\nSM1000000{n};{to};failed;20500;{at:?}\n"
        );
    }
    let report = account.reconcile(Some(&export), &["--dry-run"]).await;
    assert_eq!(report["export"]["unreadable_lines"], json!([6, 8]));
    account.resend_rest(Some(&export)).await;
    assert_eq!(
        account.phases().await,
        [Unconfirmed, Unconfirmed, Parked, Parked, Queued]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_is_a_send_only_in_an_export_with_one_line_for_each_email() {
    let (at, later) = (noon(), noon() + TimeDelta::minutes(5));
    let emails = format!(
        "Message ID,To,Status,Time\nid000001,ann@example.org,delivered,{at:?}\nid000002,bob@example.org,open,{at:?}\n"
    );
    let events = format!("{emails}id000001,ann@example.org,click,{later:?}\n");
    for (vendor, export, settled, bob) in [
        ("resend", &emails, 2, Sent),
        ("brevo", &events, 1, Queued),
        ("sendgrid", &events, 1, Queued),
    ] {
        let service = format!("kind = '{vendor}'\napi_key = 'key'");
        let account = Account::open("email", &service, json!({})).await;
        for to in ["ann@example.org", "bob@example.org"] {
            account.insert(Uuid::new_v4(), to, "Hello", None).await;
        }
        let report = account.reconcile(Some(export), &["--dry-run"]).await;
        let counts = ["settled", "only_in_log"].map(|name| &report["counts"][name]);
        assert_eq!(counts, [settled, 0], "{vendor}");
        account.resend_rest(Some(export)).await;
        assert_eq!(account.phases().await, [Sent, bob], "{vendor}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_without_an_id_keeps_a_failed_email_from_being_resent() {
    let (at, later) = (noon(), noon() + TimeDelta::minutes(20));
    let export = format!(
        "Email,Event,Time\nann@example.org,drop,{at:?}\nbob@example.org,delivered,{at:?}\nann@example.org,open,{later:?}\n"
    );
    let account = Account::open("email", "kind = 'sendgrid'\napi_key = 'key'", json!({})).await;
    for to in ["ann@example.org", "bob@example.org"] {
        account.insert(Uuid::new_v4(), to, "Hello", None).await;
    }
    account.resend_rest(Some(&export)).await;
    assert_eq!(account.phases().await, [Parked, Sent]);
}
