//! The attribution rules, one situation each.

use super::Attribution::{Account, Isolated, Message, Run, Undecided};
use super::*;

/// The attribution for an account, a sender and an ambiguous hint.
fn by_hint(history: RefusalHistory) -> [Attribution; 3] {
    [Hint::Account, Hint::Sender, Hint::Ambiguous].map(|hint| attribute(hint, &history, false))
}

fn consecutive(recipients: u32) -> RefusalHistory {
    RefusalHistory {
        consecutive_recipients: recipients,
        recent_recipients: recipients,
        ..RefusalHistory::default()
    }
}

fn retried(strikes: u32) -> RefusalHistory {
    RefusalHistory {
        strikes,
        refused_for: Some(Duration::from_secs(1)),
        ..consecutive(1)
    }
}

#[test]
fn only_an_account_hint_trips_the_breaker_without_a_run() {
    assert_eq!(
        by_hint(consecutive(RUN_LENGTH - 1)),
        [Account, Undecided, Isolated]
    );
    assert_eq!(by_hint(consecutive(RUN_LENGTH)), [Account, Run, Run]);
}

#[test]
fn a_message_that_is_refused_while_others_are_accepted_is_at_fault() {
    assert_eq!(by_hint(retried(0)), [Account, Undecided, Undecided]);
    assert_eq!(by_hint(retried(1)), [Undecided, Message, Undecided]);
    assert_eq!(by_hint(retried(2)), [Message; 3]);
}

#[test]
fn a_rolling_quota_is_not_blamed_on_the_messages_that_miss_it() {
    let transient = RefusalHistory {
        transient: true,
        ..retried(9)
    };
    assert_eq!(by_hint(transient), [Account, Undecided, Undecided]);
    let backlog = RefusalHistory {
        recent_recipients: RUN_LENGTH,
        ..retried(9)
    };
    assert_eq!(attribute(Hint::Account, &backlog, false), Account);
    assert_eq!(attribute(Hint::Account, &retried(9), true), Account);
}

#[test]
fn a_campaign_does_not_trip_the_breaker_again_once_another_message_was_accepted() {
    let campaign = RefusalHistory {
        run_ended: true,
        recently_accepted: true,
        ..consecutive(50)
    };
    assert_eq!(by_hint(campaign), [Account, Undecided, Undecided]);
    let outage = RefusalHistory {
        transient: true,
        ..campaign
    };
    assert_eq!(attribute(Hint::Ambiguous, &outage, false), Run);
}

#[test]
fn only_ambiguous_refusals_fail_by_time_alone() {
    let old_run = RefusalHistory {
        run_age: Some(WINDOW),
        ..consecutive(1)
    };
    assert_eq!(by_hint(old_run), [Account, Run, Message]);
    let old_message = RefusalHistory {
        refused_for: Some(WINDOW),
        ..consecutive(1)
    };
    assert_eq!(by_hint(old_message), [Account, Undecided, Message]);
}

#[test]
fn a_message_at_fault_is_refused_unless_another_provider_may_have_it() {
    let is_refused = |in_doubt, has_alternative| {
        let outcome = Outcome::NotSent {
            cause: NotSent::Unattributed,
            retry_after: None,
            text: String::new(),
        };
        matches!(
            Message.apply(outcome, in_doubt, has_alternative),
            Outcome::Refused { .. }
        )
    };
    assert!(is_refused(false, false) && is_refused(true, true));
    assert!(!is_refused(false, true));
}

#[test]
fn signatures_differ_by_code_and_wording_but_not_by_id_or_address() {
    let mut random = fastrand::Rng::with_seed(25);
    for _ in 0..500 {
        let (name, count, id) = (random.alphabetic(), random.u16(..), random.u64(..));
        let text = format!("SMTP 554: 5.7.1 <{name}@example.org>: over {count} mails [id=0{id:x}]");
        assert_eq!(signature(&text), "SMTP 554 5.7.1 over mails");
    }
    assert_ne!(signature("HTTP 400: 21606"), signature("HTTP 400: 21659"));
}

#[test]
fn a_limit_is_not_about_the_recipient_even_if_it_mentions_one() {
    for text in ["No such user here", "invalid_number", "Invalid `to` field"] {
        assert!(names_recipient(text), "{text}");
    }
    for text in [
        "Recipient address rejected: You have exceeded your quota",
        "'From' phone number not verified",
        "From address not allowed",
        "Looks like spam",
        "",
    ] {
        assert!(!names_recipient(text), "{text}");
    }
}

#[test]
fn a_wrong_sender_holds_the_backlog_for_a_while_although_other_channels_succeed() {
    let after = |refused_for| {
        let history = RefusalHistory {
            recent_recipients: RUN_LENGTH,
            refused_for: Some(refused_for),
            ..retried(3)
        };
        attribute(Hint::Sender, &history, false)
    };
    assert_eq!([after(WINDOW / 2), after(WINDOW)], [Undecided, Message]);
}
