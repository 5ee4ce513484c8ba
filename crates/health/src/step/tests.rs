//! How steps read on the command line, and which of them reach a chat.

use chrono::DateTime;
use serde_json::json;
use uuid::Uuid;

use super::{Condition, PhaseFilter, Since, Step};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::posted_step::PostedStep;
use nuncio_domain::send::outcome::NotSent;
use nuncio_domain::stats::Dimension;
use nuncio_ledger::operator::pauses::PauseTarget;

/// The command in a post, after an incident has stored the step.
fn posted(step: &Step) -> Option<String> {
    let stored: PostedStep = serde_json::from_value(json!(step.posted()?)).unwrap();
    Some(Step::from(stored).to_string())
}

#[test]
fn a_post_shows_views_tests_pauses_and_previews_as_the_command_line_does() {
    let (news, id) = (|| "news".to_owned(), Uuid::nil());
    let blocked = NotSent::RangeBlocked;
    #[rustfmt::skip]
    let cases = [
        (Step::Check, "check".to_owned()),
        (Step::Workers, "workers".into()),
        (Step::ListEvents, "events list".into()),
        (Step::ListQuarantine { channel: None }, "quarantine list".into()),
        (Step::ListQuarantine { channel: Some(news()) }, "quarantine list --channel news".into()),
        (Step::TryProvider("ses".into()), "providers try ses".into()),
        (Step::SendTest { provider: "ses".into() }, "check --provider ses --send-to ADDRESS".into()),
        (Step::Pause { channel: news(), reason: FindingCode::Bounces }, "pause --channel news --reason bounces".into()),
        (
            Step::List(vec![Condition::Delivery(Delivery::Undelivered), Condition::Country("FR".into()), Condition::EndedSince(DateTime::UNIX_EPOCH)]),
            "list --delivery undelivered --country FR --ended-since 1970-01-01T00:00Z".into(),
        ),
        (
            Step::List(vec![Condition::Phase(PhaseFilter::Suppressed), Condition::Error(blocked.to_string())]),
            format!("list --phase suppressed --error {blocked}"),
        ),
        (
            Step::Stats(vec![Condition::Since(Since::Hours(24)), Condition::By(Dimension::Error)]),
            "stats --since 24h --by error".into(),
        ),
        (Step::Explain(id), format!("explain {id}")),
        (Step::ResendIncident(id), format!("resolve --incident {id} --resend --reason TEXT")),
        (
            Step::DecideFromLog { selection: vec![Condition::Channel(news())], from_file: true },
            "resolve --channel news --proof-file FILE --rest resend --reason TEXT".into(),
        ),
        (Step::PreviewGap, "restored --dry-run".into()),
        (Step::SendRest, "restored --send-rest".into()),
    ];
    for (step, arguments) in cases {
        let command = format!("nuncio {arguments}");
        assert_eq!(json!(step), command);
        assert_eq!(posted(&step), Some(command));
    }
}

#[test]
fn a_post_takes_no_step_that_releases_messages_or_names_a_domain_or_a_number() {
    let domain = || vec![Condition::Domain("ann.example".into())];
    #[rustfmt::skip]
    let cases = [
        (Step::List(domain()), "list --domain ann.example"),
        (Step::Stats(domain()), "stats --domain ann.example"),
        (Step::List(vec![Condition::Error("4477009".into())]), "list --error 4477009"),
        (Step::BlockRange { prefix: "+4477009".into() }, "block add +4477009 --reason \"SMS pumping\""),
        (Step::Resume(PauseTarget::Channel, "news".into()), "resume --channel news"),
        (Step::Resume(PauseTarget::Provider, "ses".into()), "resume --provider ses"),
        (Step::Redrive { channel: "news".into() }, "redrive --channel news"),
        (Step::ShowQuarantined(7), "quarantine show 7"),
        (
            Step::Reconcile { since: Since::Minutes(35), provider: "ses".into(), from_file: true },
            "reconcile --full --since 35m --provider ses --file FILE",
        ),
        (Step::PreviewPrune, "prune --dry-run"),
        (Step::Migrate, "migrate"),
    ];
    for (step, arguments) in cases {
        assert_eq!(step.to_string(), format!("nuncio {arguments}"));
        assert_eq!(posted(&step), None, "{step}");
    }
}

#[test]
fn a_posted_name_cannot_mention_anyone() {
    let step = Step::List(vec![Condition::Channel("<!here>".into())]);
    assert_eq!(posted(&step).unwrap(), "nuncio list --channel ??here?");
}
