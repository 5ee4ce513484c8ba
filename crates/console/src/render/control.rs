//! A [`Step`] as the console offers it: a link, a form, or a reference to the runbook.

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;

use super::links::href;
use super::period::Period;
use nuncio_health::step::{Condition, PhaseFilter, Since, Step};
use nuncio_ledger::operator::pauses::PauseTarget;

type Fields = Vec<(&'static str, String)>;

/// What `parts/step.html` and `parts/next.html` render.
#[derive(Debug, PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Control {
    Link {
        label: &'static str,
        href: String,
    },
    /// A form with one button, which acts at once.
    Button {
        label: &'static str,
        path: &'static str,
        fields: Fields,
    },
    /// A form that asks for a reason, and leads to the preview of a bulk decision.
    Preview {
        label: &'static str,
        path: &'static str,
        fields: Fields,
    },
    /// The form of `parts/bulk.html` for what a gap holds.
    Gap,
    /// Work that only a shell can do. The runbook's task has its command.
    Shell {
        work: &'static str,
    },
}

impl Control {
    pub fn new(step: &Step, now: DateTime<Utc>) -> Self {
        let page = |label, href: String| Self::Link { label, href };
        let shell = |work| Self::Shell { work };
        match step {
            Step::Status => page("Show the overview", "/".into()),
            Step::StatusOf(part, name) => list(vec![(part.as_str(), name.clone())]),
            Step::Findings => page("Show the incidents", "/findings".into()),
            Step::Workers => page("Show the workers", "/workers".into()),
            Step::List(selection) => list(fields(selection)),
            Step::ListStuck => list(Fields::new()),
            Step::Stats(selection) => statistics(selection, now),
            Step::Explain(id) => page("Show the message", format!("/notifications/{id}")),
            Step::ListQuarantine { .. } => page("Show the quarantine", "/quarantine".into()),
            Step::ShowQuarantined(id) => page("Show the message", format!("/quarantine/{id}")),
            Step::Pause { channel, .. } => page(
                "Pause it on the channel’s page",
                format!("/channels/{channel}"),
            ),
            Step::Resume(part, name) => Self::Button {
                label: "Resume",
                path: "/resume",
                fields: vec![(part.as_str(), name.clone())],
            },
            Step::TryProvider(name) => Self::Button {
                label: "Test now",
                path: "/test",
                fields: vec![(PauseTarget::Provider.as_str(), name.clone())],
            },
            Step::ResendIncident(id) => Self::Preview {
                label: "Preview the resend",
                path: "/decisions",
                fields: vec![("incident", id.to_string()), ("decision", "resend".into())],
            },
            Step::DecideFromLog {
                selection,
                from_file,
            } => {
                let mut fields = fields(selection);
                fields.push(Condition::Phase(PhaseFilter::SendingOrParked).field());
                // The list has the form that uploads a file.
                if *from_file {
                    return list(fields);
                }
                fields.extend([
                    ("decision", "proof_listing".into()),
                    ("rest", "resend".into()),
                ]);
                Self::Preview {
                    label: "Decide from the provider’s log",
                    path: "/decisions/listing",
                    fields,
                }
            }
            Step::SendRest => Self::Gap,
            Step::ListEvents => shell("Listing the events"),
            Step::Check => shell("Checking the configuration"),
            Step::SendTest { .. } => shell("Sending a test message"),
            Step::BlockRange { .. } => shell("Blocking the range"),
            Step::Redrive { .. } => shell("Moving the dead letters back"),
            Step::LimitDeliveries { .. } => shell("Setting the policy"),
            Step::Reconcile { .. } => shell("Reconciling the log"),
            Step::PreviewGap => shell("Examining the gap"),
            Step::PreviewPrune => shell("Pruning"),
            Step::Migrate => shell("Migrating the ledger"),
            Step::Run => shell("Starting a worker"),
        }
    }
}

fn fields(selection: &[Condition]) -> Fields {
    selection.iter().map(Condition::field).collect()
}

fn link(label: &'static str, path: &str, fields: &[(&str, String)]) -> Control {
    let query = Vec::from_iter(fields.iter().map(|(name, value)| (*name, value.as_str())));
    let href = href(path, &query);
    Control::Link { label, href }
}

fn list(fields: Fields) -> Control {
    link("List the messages", "/list", &fields)
}

/// The page offers only some periods, so it shows the shortest that includes the selection's.
fn statistics(selection: &[Condition], now: DateTime<Utc>) -> Control {
    let fields = selection.iter().map(|condition| {
        let Condition::Since(since) = condition else {
            return condition.field();
        };
        let start = match *since {
            Since::Minutes(minutes) => now - TimeDelta::minutes(minutes),
            Since::Hours(hours) => now - TimeDelta::hours(hours),
            Since::At(at) => at,
        };
        ("period", Period::since(start, now).name.to_owned())
    });
    link("Show the statistics", "/stats", &Vec::from_iter(fields))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::stats::Dimension;

    #[test]
    fn a_view_links_to_its_page_with_the_same_selection() {
        let sms = || Condition::Channel("sms".into());
        let ended = Condition::EndedSince(DateTime::UNIX_EPOCH);
        let (day, by) = (
            Condition::Since(Since::Hours(24)),
            Condition::By(Dimension::Error),
        );
        for (step, expected) in [
            (
                Step::List(vec![sms(), Condition::Phase(PhaseFilter::Lost), ended]),
                "/list?channel=sms&phase=lost&ended_since=1970-01-01T00%3A00Z",
            ),
            (
                Step::Stats(vec![day, sms(), by]),
                "/stats?period=24h&channel=sms&by=error",
            ),
            (
                Step::DecideFromLog {
                    selection: vec![sms()],
                    from_file: true,
                },
                "/list?channel=sms&phase=sending%2Cparked",
            ),
        ] {
            let control = Control::new(&step, "2026-02-11T05:07:00Z".parse().unwrap());
            assert!(
                matches!(&control, Control::Link { href, .. } if href == expected),
                "{control:?}"
            );
        }
    }
}
