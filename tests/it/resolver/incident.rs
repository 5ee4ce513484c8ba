//! An incident loses responses, delays the log and prevents the acceptances that would expose the delay.

use nuncio::domain::phase::Phase::{Parked, Queued, Sending, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};

use super::account::{Account, COMPLETE, EMPTY, NO_LATER_CONTROL, Visibility, email};
use crate::harness::{Flow, Proxy, execute, wait_until};

const FIVE: [&str; 5] = [
    "incident-1",
    "incident-2",
    "incident-3",
    "incident-4",
    "incident-5",
];
const STALLED: Visibility = |key, _| key.starts_with("before");

#[tokio::test]
async fn at_most_once_sends_five_people_five_emails_and_parks_after_a_final_lookup() {
    let account = Account::new(AtMostOnce).await;
    account.send(&[&["before"], &FIVE[..]].concat()).await;
    execute(
        &account.world,
        "update entry set expires_at = now() where key = 'incident-5'",
    )
    .await;
    account.run(&["11 min"; 4], STALLED).await;
    assert_eq!(account.copies(FIVE), [1; 5]);
    for key in FIVE {
        account.assert_row(key, Sending, NO_LATER_CONTROL).await;
    }
    assert!(!account.blames_log().await);

    account
        .run(&["16 min"], |key, _| ["before", FIVE[0]].contains(&key))
        .await;
    for (key, phase) in FIVE
        .into_iter()
        .zip([Sent, Parked, Parked, Parked, Unconfirmed])
    {
        account.assert_row(key, phase, "asked mail").await;
    }
    assert_eq!(account.copies(FIVE), [1; 5]);
    let explained = account.explain(FIVE[1]).await;
    assert!(explained.contains(NO_LATER_CONTROL), "{explained}");
}

#[tokio::test]
async fn at_least_once_counts_every_resend_and_stops_at_max_possible_duplicates() {
    let mut account = Account::new(AtLeastOnce).await;
    account.channel_settings =
        "resend = { first = \"1s\", longest = \"1s\" }\nmax_possible_duplicates = 2";
    account.send(&[&["before"], &FIVE[..]].concat()).await;
    account.run(&["11 min"; 3], STALLED).await;
    assert_eq!(account.copies(FIVE), [3; 5]);
    for key in FIVE {
        account.assert_row(key, Parked, "sent again 2 times").await;
    }
}

#[tokio::test]
async fn the_first_later_acceptance_releases_a_request_that_was_really_lost() {
    let account = Account::new(AtMostOnce).await;
    let keys = ["lost-request", "incident"];
    account.send(&keys).await;
    account.run(&["11 min"], EMPTY).await;
    assert_eq!(account.copies(keys), [0, 1]);
    account.send(&["after"]).await;
    account.run(&["1 min"], COMPLETE).await;
    assert_eq!(account.copies(keys), [1, 1]);
}

#[tokio::test]
async fn one_missing_control_of_three_prevents_proof_without_blaming_the_log() {
    let six = ["1", "2", "3", "4", "5", "6"].map(|n| format!("lost-response-{n}"));
    let six = six.each_ref().map(String::as_str);
    let (before, after) = (
        ["before-1", "before-2", "before-3"],
        ["after-1", "after-2", "after-3"],
    );
    let logs: [(_, Visibility, _); 2] = [
        (
            AtMostOnce,
            |key, _| !key.starts_with("lost") && key != "after-3",
            Parked,
        ),
        (
            AtLeastOnce,
            |key, _| !key.starts_with("lost") && key != "before-1",
            Queued,
        ),
    ];
    for (policy, shows, phase) in logs {
        let account = Account::new(policy).await;
        account.send(&[&before[..], &six, &after].concat()).await;
        // Downtime alone does not end the wait.
        account.run(&["2 hours"], shows).await;
        assert_eq!(account.copies(six), [1; 6]);
        account.assert_row(six[0], Sending, "only some").await;
        assert!(!account.blames_log().await);
        account.advance_time("1 hour").await;
        account.resolve(shows).await;
        account.assert_row(six[0], phase, "cannot be settled").await;
    }
}

/// Sends `earlier`, then kills a worker during its request for `killed`, which arrives unless `flow` holds it.
async fn kill_after(earlier: &[&str], flow: Flow) -> (Account, Proxy) {
    let mut account = Account::new(AtMostOnce).await;
    let proxy = Proxy::for_url(&account.fake.url).await;
    account
        .fake
        .url
        .set_port(Some(proxy.address.port()))
        .unwrap();
    account.send(earlier).await;
    let (world, config) = (&account.world, account.config());
    let mut worker = world.start_with_roles(&config, "worker").await;
    let copies = [usize::from(matches!(flow, Flow::HoldResponses))];
    proxy.set_flow(flow);
    world
        .publisher(&config)
        .await
        .json("mail", &email("killed"))
        .await;
    wait_until("the request is in flight", async || {
        let row = world.find("mail", "killed").await;
        row.filter(|_| account.copies(["killed"]) == copies)
    })
    .await;
    worker.kill().await;
    proxy.cut();
    proxy.set_flow(Flow::Pass);
    (account, proxy)
}

#[tokio::test]
async fn a_crash_behind_a_late_log_is_parked_and_the_log_is_offered_first() {
    let (account, _proxy) = kill_after(&["before"], Flow::HoldResponses).await;
    account.run(&["12 min"; 3], STALLED).await;
    account
        .assert_row("killed", Sending, NO_LATER_CONTROL)
        .await;
    assert_eq!(account.world.row("mail", "killed").await.empty_reads, 0);
    account.run(&["30 min"], STALLED).await;
    account.assert_row("killed", Parked, NO_LATER_CONTROL).await;
    assert_eq!(account.copies(["killed"]), [1]);
    let explained = account.explain("killed").await;
    let (before_resend, _) = explained.split_once("--resend").unwrap();
    assert!(before_resend.contains("--proof-listing"), "{explained}");
}

#[tokio::test]
async fn a_request_lost_in_a_crash_is_resent_once_the_log_shows_a_later_message() {
    let (account, _proxy) = kill_after(&["before"], Flow::Hold).await;
    account.run(&["12 min"], COMPLETE).await;
    assert_eq!(account.copies(["killed"]), [0]);
    account.send(&["after"]).await;
    account.run(&["1 min"], COMPLETE).await;
    assert_eq!(account.copies(["killed"]), [1]);
}

#[tokio::test]
async fn at_least_once_waits_for_a_lagging_log_that_it_never_trusts_and_then_counts() {
    let mut account = Account::new(AtLeastOnce).await;
    account.settings = "server_token = \"t\"\ntrust_absence = \"never\"";
    let keys = ["lost-request", "lost-response", "after"];
    account.send(&keys).await;
    account.run(&["11 min"], EMPTY).await;
    assert_eq!(account.copies(keys), [0, 1, 1]);
    assert!(account.blames_log().await);
    account.run(&["1 min"], COMPLETE).await;
    assert_eq!(account.copies(keys), [1; 3]);
    assert_eq!(
        account.world.row("mail", keys[0]).await.possible_duplicates,
        1
    );
}

#[tokio::test]
async fn trust_absence_decides_what_a_lookup_proves_and_check_states_the_risk() {
    for (settings, keys, phase, reason, risk) in [
        (
            "server_token = \"t\"",
            &["lost-request"][..],
            Parked,
            NO_LATER_CONTROL,
            "up to 8 copies, uncounted, if its log shows newer messages before older ones",
        ),
        (
            "server_token = \"t\"\ntrust_absence = \"always\"",
            &["lost-request"],
            Queued,
            "proved not sent",
            "up to 8 copies, uncounted, if its log lags",
        ),
        (
            "server_token = \"t\"\ntrust_absence = \"never\"",
            &["lost-request", "after"],
            Parked,
            "trust_absence",
            "its log causes no copy",
        ),
    ] {
        let mut account = Account::new(AtMostOnce).await;
        account.settings = settings;
        account.send(keys).await;
        account.advance_time("1 hour").await;
        assert_eq!(account.resolve(COMPLETE).await, 1);
        account.assert_row("lost-request", phase, reason).await;
        let check = account
            .world
            .nuncio(&account.config(), &["check", "--offline", "--verbose"])
            .await;
        assert!(check.stdout.contains(risk), "{check:?}");
    }
}

#[tokio::test]
async fn at_most_once_waits_for_a_receipt_before_it_resends() {
    let mut account = Account::new(AtMostOnce).await;
    account.settings = "server_token = \"t\"\nreceipts = { user = \"hook\", password = \"hook-password\" }\n\
        [receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"";
    account.send(&["lost-request", "after"]).await;
    account.run(&["10 min"], COMPLETE).await;
    account
        .assert_row("lost-request", Sending, "a receipt may still arrive")
        .await;
    account.run(&["6 min"], COMPLETE).await;
    assert_eq!(account.copies(["lost-request"]), [1]);
}
