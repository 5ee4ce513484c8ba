//! What observations confirm or contradict, and which settings to change. Pure.

use std::time::Duration;

use super::assessment::{Assessment, Assumption, AssumptionVerdict};
use super::watch::Observation;
use nuncio_domain::duration::format_duration;
use nuncio_domain::evidence::capability::{Dedupe, ReceiptSupport};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::send::outcome::{Doubt, NotSent, Outcome, describe, label};
use nuncio_provider::facts::VendorFacts;

/// The error of a listing that could be read, but not to its end.
pub(super) const TOO_MANY_RECORDS: &str = "the period has more records than can be listed";

/// What a log showed, `settle` after the repeat.
pub(super) enum Copies {
    /// No log has the message.
    NoLog,
    /// The log was not read that late.
    Unknown,
    Ids(Vec<String>),
}

/// Assesses the test of one provider.
pub(super) struct Judge<'a> {
    pub provider: &'a str,
    pub kind: &'a str,
    pub facts: &'a VendorFacts,
    pub channel: &'a str,
    pub dedupe: Dedupe,
    /// The log has a record for each copy under one id. The provider may then accept a repeat, and drop it later.
    pub repeats_ids: bool,
    pub receipts: ReceiptSupport,
    pub send_key: String,
}

impl Judge<'_> {
    /// `status` is the last that the provider has reported, with its error code.
    pub(super) fn accepted(&self, status: Option<(Delivery, Option<String>)>) -> Assessment {
        let mut detail = format!("as channel {} sends it", self.channel);
        match status {
            Some((delivery, code)) if delivery.is_failure() => {
                let code = code.map_or("no code".into(), |code| format!("code {code}"));
                return self.rejected(&format!(
                    "the provider then reported it as `{delivery}`, with {code}"
                ));
            }
            Some((Delivery::Delivered, _)) => {}
            Some(_) | None => detail += ". No delivery was reported, so check that it arrived",
        }
        Assumption::Accepted.is(AssumptionVerdict::Confirmed, detail)
    }

    fn rejected(&self, summary: &str) -> Assessment {
        Assumption::Accepted.contradicted(
            format!("{summary}. Check the account, the sender and the recipient"),
            vec![self.table(), format!("channels.{}.from", self.channel)],
        )
    }

    /// All assessments, after any other outcome of the first request.
    pub(super) fn not_accepted(&self, outcome: &Outcome) -> Vec<Assessment> {
        use Assumption::{Accepted, Listing, Log, Receipt, RepeatedKey};
        let (summary, quote) = summarize(outcome);
        let first = match outcome {
            Outcome::Accepted { .. } => Accepted.contradicted(
                "the provider reports a new key as a duplicate",
                self.keys(&["send"], &[]),
            ),
            Outcome::Refused { .. }
            | Outcome::NotSent {
                cause: NotSent::Account | NotSent::Unattributed | NotSent::Unreachable,
                ..
            } => self.rejected(&summary),
            Outcome::Unknown {
                cause: Doubt::Unclassified,
                ..
            } => Accepted.contradicted(summary, self.keys(&["send.answers"], &[])),
            Outcome::NotSent { .. } | Outcome::Unknown { .. } => {
                Accepted.is(AssumptionVerdict::Inconclusive, summary)
            }
        };
        let rest = [Log, Listing, RepeatedKey, Receipt].map(|it| {
            it.is(
                AssumptionVerdict::Inconclusive,
                "it needs an accepted message",
            )
        });
        let first = Assessment { quote, ..first };
        [first].into_iter().chain(rest).collect()
    }

    pub(super) fn invented_record(&self) -> Assessment {
        let detail = "it found the message before it was sent";
        Assumption::Log.contradicted(detail, self.keys(&["lookup"], &[]))
    }

    /// The log has the message, but the lookup before it was sent failed with `error`.
    pub(super) fn unproven_absence(found: Assessment, error: &str) -> Assessment {
        Assessment {
            result: AssumptionVerdict::Inconclusive,
            detail: found.detail
                + ". The lookup before it was sent failed, instead of finding nothing",
            quote: error.to_owned(),
            ..found
        }
    }

    /// For a lookup or a listing.
    pub(super) fn in_log(&self, assumption: Assumption, seen: &Observation) -> Assessment {
        let table = match assumption == Assumption::Log {
            true => "lookup",
            false => "listing",
        };
        let own: &[&str] = if self.facts.has_settle_key {
            &["settle"]
        } else {
            &[]
        };
        let settle = self.keys(&[&format!("{table}.settle")], own);
        let scope = match self.kind {
            "http" => self.keys(&[table], &[]),
            _ => vec![self.table()],
        };
        let mut assessment = by_time(assumption, seen, "`settle`");
        let is_unreadable = seen.error.as_ref().is_some_and(|it| it != TOO_MANY_RECORDS);
        if is_unreadable && assessment.result != AssumptionVerdict::Contradicted {
            assessment.result = AssumptionVerdict::Contradicted;
            assessment.detail =
                "the log cannot be read. Check that the credentials may read it".into();
            assessment.settings = scope;
        } else if assessment.result == AssumptionVerdict::Contradicted && seen.found_at.is_some() {
            assessment.detail += ". Raise `settle` well above that";
            assessment.settings = settle;
        } else if assessment.result == AssumptionVerdict::Contradicted {
            assessment.detail += ". Check that the account, domain or stream that is searched is the one that sends. \
                A longer --wait shows whether the log is only late";
            assessment.settings = [scope, settle].concat();
        }
        assessment
    }

    /// `rejected` is why this process's listener rejected a request for the provider, if it did.
    pub(super) fn receipt(
        &self,
        seen: &Observation,
        lacks_reference: bool,
        rejected: Option<&str>,
    ) -> Assessment {
        let mut assessment = by_time(Assumption::Receipt, seen, "the limit");
        let receipts = format!("{}.receipts", self.table());
        if let Some(delivery) = seen.entries.first() {
            // Such receipts settle no doubt, so nothing depends on their delay.
            if self.receipts == ReceiptSupport::ById {
                assessment.result = AssumptionVerdict::Confirmed;
                assessment.detail = "found by the provider's id".into();
            }
            assessment.detail += &format!(". It reports `{delivery}`");
            if assessment.result == AssumptionVerdict::Contradicted {
                assessment.settings = self.keys(&["receipts.within"], &[]);
            }
        } else if lacks_reference {
            assessment.result = AssumptionVerdict::Contradicted;
            assessment.detail =
                "a receipt arrived without nuncio's reference, so it could not settle a doubt"
                    .into();
            assessment.settings = self.keys(&["receipts.reference"], &[]);
        } else if let Some(reason @ ("ledger" | "unanswered")) = rejected {
            assessment.result = AssumptionVerdict::Inconclusive;
            assessment.detail = format!("nuncio could not process a receipt (`{reason}`)");
        } else if let Some(reason) = rejected {
            assessment.result = AssumptionVerdict::Contradicted;
            assessment.detail = format!(
                "requests to the webhook were rejected as `{reason}`. Check the secret, and that the provider calls \
                 exactly the configured URL"
            );
            assessment.settings = vec![receipts, "receipts.url".into()];
        } else if assessment.result == AssumptionVerdict::Contradicted {
            assessment.detail += ". Check the webhook at the provider, and that its URL reaches nuncio. If workers \
                received it, their `nuncio_receipts_refused_total` shows a wrong secret";
            assessment.settings = vec!["receipts.url".into(), receipts];
        }
        assessment
    }

    /// `first_id` is the id in the first response, and `repeat` the outcome of the same request again.
    pub(super) fn repeat(
        &self,
        first_id: Option<&str>,
        repeat: &Outcome,
        copies: Copies,
    ) -> Assessment {
        let it = Assumption::RepeatedKey;
        let settings = self.keys(&["dedupe", "send"], self.facts.dedupe_key.as_slice());
        let (summary, quote) = summarize(repeat);
        let replays = matches!(self.dedupe, Dedupe::Replay { .. });
        let (id, already) = match (repeat, &copies) {
            (_, Copies::Ids(ids)) if ids.len() > 1 => {
                let detail = format!("the log has {} messages under one key", ids.len());
                return it.contradicted(detail, settings);
            }
            (
                Outcome::Accepted {
                    provider_id,
                    already,
                },
                _,
            ) => (provider_id.as_deref(), *already),
            // Such a provider rejects a known key without saying what became of its first request.
            (
                Outcome::Unknown {
                    cause: Doubt::ReplayedFailure,
                    ..
                },
                _,
            ) if !replays => (None, true),
            (
                Outcome::Refused { .. }
                | Outcome::Unknown {
                    cause: Doubt::Unclassified | Doubt::KeyMismatch,
                    ..
                },
                _,
            ) => {
                let detail = format!(
                    "the response to the repeat is not recognized as a duplicate: {summary}"
                );
                return Assessment {
                    quote,
                    ..it.contradicted(detail, settings)
                };
            }
            (Outcome::NotSent { .. } | Outcome::Unknown { .. }, _) => {
                let detail = format!("the repeat got no decision: {summary}");
                return Assessment {
                    quote,
                    ..it.is(AssumptionVerdict::Inconclusive, detail)
                };
            }
        };
        let has_new_id = first_id
            .zip(id)
            .is_some_and(|(first, second)| first != second);
        if !already && (has_new_id || !(replays || self.repeats_ids)) {
            return it.contradicted("the repeat was accepted as a new message", settings);
        }
        // An id that is our own key would be the same for a second message.
        let is_distinctive = |id: &str| id != self.send_key;
        let response_agrees = already || first_id.and(id).is_some_and(is_distinctive);
        match copies {
            Copies::Ids(ids) if response_agrees || ids.iter().any(|id| is_distinctive(id)) => {
                it.is(AssumptionVerdict::Confirmed, "the log has one message, `settle` after the repeat")
            }
            Copies::Ids(_) if self.repeats_ids => it.is(
                AssumptionVerdict::Confirmed,
                "the log has one message, `settle` after the repeat. Both requests were accepted, so check that only one arrived",
            ),
            Copies::NoLog if response_agrees => it.is(
                AssumptionVerdict::Confirmed,
                "the response shows that the key was recognized. No log has the message, so check that only one arrived",
            ),
            Copies::Unknown => it.is(
                AssumptionVerdict::Inconclusive,
                "the log was not read `settle` after the repeat, when a second copy would be in it",
            ),
            Copies::Ids(_) | Copies::NoLog => it.is(
                AssumptionVerdict::Inconclusive,
                "neither the response nor a log can tell a second message from the first",
            ),
        }
    }

    fn table(&self) -> String {
        format!("providers.{}", self.provider)
    }

    /// The paths of keys in the provider's table: of an `http` provider, or of a built-in one.
    fn keys(&self, http: &[&str], built_in: &[&str]) -> Vec<String> {
        let keys = if self.kind == "http" { http } else { built_in };
        keys.iter()
            .map(|key| format!("{}.{key}", self.table()))
            .collect()
    }
}

/// Only a poll that ended within the limit confirms, and only one that began after it contradicts.
fn by_time(assumption: Assumption, seen: &Observation, limit_name: &str) -> Assessment {
    let seconds = |age: Duration| (age.as_secs_f64() * 10.0).ceil() / 10.0;
    let limit = format!("{limit_name} is {}", format_duration(seen.limit));
    let result = match seen.found_at {
        _ if seen.missing_at >= Some(seen.limit) => AssumptionVerdict::Contradicted,
        Some(age) if age <= seen.limit => AssumptionVerdict::Confirmed,
        Some(_) | None => AssumptionVerdict::Inconclusive,
    };
    let detail = match (seen.found_at.map(seconds), seen.missing_at.map(seconds)) {
        (Some(age), _) if result == AssumptionVerdict::Inconclusive => {
            format!("found after {age} s, and {limit}: it may have been late")
        }
        (Some(age), _) => format!("found after {age} s; {limit}"),
        (None, Some(age)) => format!("not found after {age} s; {limit}"),
        (None, None) => "no poll succeeded".to_owned(),
    };
    Assessment {
        seconds: seen.found_at.map(seconds),
        limit_seconds: Some(seen.limit.as_secs_f64()),
        quote: seen.error.clone().unwrap_or_default(),
        ..assumption.is(result, detail)
    }
}

/// An outcome in nuncio's words, and apart from them its message.
fn summarize(outcome: &Outcome) -> (String, String) {
    let mut bare = outcome.clone();
    let quote = match &mut bare {
        Outcome::Accepted { .. } => String::new(),
        Outcome::Refused { text, .. }
        | Outcome::NotSent { text, .. }
        | Outcome::Unknown { text, .. } => std::mem::take(text),
    };
    (
        format!("{} (`{}`)", describe(&bare).1, label(outcome)),
        quote,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge() -> Judge<'static> {
        Judge {
            provider: "p",
            kind: "http",
            facts: &VendorFacts::NONE,
            channel: "c",
            dedupe: Dedupe::None,
            repeats_ids: false,
            receipts: ReceiptSupport::ById,
            send_key: "key".into(),
        }
    }

    #[test]
    fn a_listing_that_is_too_long_does_not_contradict_the_credentials() {
        for (error, expected) in [
            (TOO_MANY_RECORDS, AssumptionVerdict::Inconclusive),
            ("HTTP 403", AssumptionVerdict::Contradicted),
        ] {
            let seen = Observation {
                error: Some(error.into()),
                ..Observation::default()
            };
            assert_eq!(judge().in_log(Assumption::Listing, &seen).result, expected);
        }
    }

    #[test]
    fn a_late_receipt_is_contradicted_only_if_workers_wait_for_it() {
        let within = Duration::from_secs(10);
        let seen = Observation {
            limit: within,
            missing_at: Some(within),
            found_at: Some(2 * within),
            entries: vec!["delivered".into()],
            error: None,
        };
        for (receipts, expected) in [
            (ReceiptSupport::ById, AssumptionVerdict::Confirmed),
            (
                ReceiptSupport::ByReference { within },
                AssumptionVerdict::Contradicted,
            ),
        ] {
            let judge = Judge {
                receipts,
                ..judge()
            };
            assert_eq!(judge.receipt(&seen, false, None).result, expected);
        }
    }

    #[test]
    fn a_receipt_that_nuncio_could_not_process_does_not_contradict_the_secret() {
        for (reason, expected) in [
            ("forged", AssumptionVerdict::Contradicted),
            ("ledger", AssumptionVerdict::Inconclusive),
            ("unanswered", AssumptionVerdict::Inconclusive),
        ] {
            let assessment = judge().receipt(&Observation::default(), false, Some(reason));
            assert_eq!(assessment.result, expected, "{reason}");
        }
    }

    #[test]
    fn only_a_poll_on_the_right_side_of_the_limit_decides() {
        for (missing_at, found_at, expected) in [
            (None, Some(10), AssumptionVerdict::Confirmed),
            (Some(9), Some(11), AssumptionVerdict::Inconclusive),
            (None, Some(11), AssumptionVerdict::Inconclusive),
            (Some(9), None, AssumptionVerdict::Inconclusive),
            (None, None, AssumptionVerdict::Inconclusive),
            (Some(10), Some(11), AssumptionVerdict::Contradicted),
            (Some(10), None, AssumptionVerdict::Contradicted),
        ] {
            let seen = Observation {
                limit: Duration::from_secs(10),
                missing_at: missing_at.map(Duration::from_secs),
                found_at: found_at.map(Duration::from_secs),
                ..Observation::default()
            };
            assert_eq!(
                by_time(Assumption::Log, &seen, "").result,
                expected,
                "{seen:?}"
            );
        }
    }

    #[test]
    fn a_repeat_is_confirmed_only_by_evidence_that_a_second_message_would_change() {
        use AssumptionVerdict::{Confirmed, Contradicted, Inconclusive};
        let window = Duration::from_mins(1);
        let (replay, client_id) = (Dedupe::Replay { window }, Dedupe::ClientId { window });
        let log = |id: &str| Copies::Ids(vec![id.to_owned()]);
        for (dedupe, id, already, copies, expected) in [
            (replay, Some("a"), false, Copies::NoLog, Confirmed),
            (replay, Some("a"), false, Copies::Unknown, Inconclusive),
            (replay, None, false, Copies::NoLog, Inconclusive),
            (replay, None, false, log("a"), Confirmed),
            (replay, Some("key"), false, log("key"), Inconclusive),
            (client_id, Some("key"), false, log("key"), Contradicted),
            (client_id, Some("key"), true, log("key"), Confirmed),
        ] {
            let judge = Judge { dedupe, ..judge() };
            let repeat = Outcome::Accepted {
                provider_id: id.map(str::to_owned),
                already,
            };
            let result = judge.repeat(id, &repeat, copies).result;
            assert_eq!(result, expected, "{dedupe:?} {id:?} {already}");
        }
    }
}
