//! The factors of a feature round, and a covering array over them.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::LazyLock;

use chrono::{Timelike as _, Utc};
use fastrand::Rng;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde::{Deserialize, Serialize};

use super::journal::{DAY, Millis};
use crate::harness::{Channel, Supports};

/// The levels of each factor. An empty name means that the feature is off.
const FACTORS: &[&[&str]] = &[
    &["at-most-once", "at-least-once"],
    &["", "replay", "log", "replay+log", "fuzzy-log", "receipts"],
    &["queue", "http", "outbox", "smtp"],
    &["", "latest", "strict"],
    &["", "two-providers"],
    &["", "same-text"],
    &["", "expiry"],
    &["", "rate", "channel-rate"],
    &["", "new-sender", "new-scope"],
    &["", "provider-outage", "no-credit", "incident"],
    &["", "pause-channel", "pause-provider"],
    &["", "cancel", "delete"],
    &["", "bulk-cancel"],
    &["", "bulk-resend", "bulk-close"],
    &["", "opt-out", "category-opt-out", "stop-start"],
    &["", "forget"],
    &["", "reschedule"],
    &["", "per-recipient"],
    &["", "budget", "daily-budget"],
    &["", "attachments", "regions"],
    &["", "keep-content"],
    &["", "send-window"],
    &["", "reconcile", "reconcile-every"],
    &["", "resend-failures"],
    &["", "blind-log", "late-log", "forgetful-log"],
    &["", "several-recipients"],
    &["", "avoided-route", "refused-sender"],
    &["", "limited-spare"],
    &["", "deadline"],
    &["", "login-codes"],
    &["", "undelivered"],
    &["", "rules"],
    &["", "logged-refusals"],
    &["", "resend-absent"],
];

/// Levels that only fixed cases have, because each needs certain others.
const FIXED_LEVELS: [&str; 13] = [
    // These need all of `DELIVERY_RESEND`, and minutes of skipped time.
    "dead-spare",
    "blamed-account",
    "lost-receipts",
    // Needs the levels whose keys it replaces: see `Case::use_purpose`.
    "purpose",
    // Needs `rules` on an email channel.
    "invalid-entries",
    // Needs at-most-once without evidence, which leaves messages parked.
    "log-decision",
    // Needs at-least-once, and no other source of resends or deadlines.
    "resend-times",
    // Needs `resend-times` without a spare, and `receipts`, whose provider has a credentials test.
    "api-outage",
    // Needs `fuzzy-log`, an honest log, and no spare.
    "twilio",
    // Needs `several-recipients`, and no level that needs email.
    "sms-copies",
    // Needs `several-recipients` and `rules`.
    "personal-copies",
    // Needs an intake other than SMTP. It replaces the night of `send-window`.
    "own-hours",
    // Needs `latest`.
    "per-stream",
];

/// Combinations of more than two levels that have had bugs, and one of each way to reach several recipients or a spare.
pub const REGRESSIONS: [&[&str]; 11] = [
    &[
        "at-least-once",
        "receipts",
        "two-providers",
        "refused-sender",
        "pause-provider",
    ],
    &[
        "at-most-once",
        "log",
        "two-providers",
        "avoided-route",
        "regions",
    ],
    &["at-least-once", "replay", "same-text", "rate", "opt-out"],
    &["at-least-once", "log", "strict", "pause-channel"],
    &[
        "at-least-once",
        "replay",
        "pause-channel",
        "reschedule",
        "bulk-cancel",
    ],
    &["at-least-once", "outbox", "latest", "forget"],
    &[
        "at-most-once",
        "replay+log",
        "two-providers",
        "provider-outage",
    ],
    &[
        "at-most-once",
        "replay+log",
        "http",
        "new-sender",
        "reschedule",
        "delete",
    ],
    &[
        "at-most-once",
        "receipts",
        "http",
        "opt-out",
        "bulk-cancel",
        "bulk-resend",
    ],
    &[
        "at-most-once",
        "replay",
        "smtp",
        "several-recipients",
        "attachments",
        "delete",
    ],
    &[
        "at-least-once",
        "log",
        "queue",
        "several-recipients",
        "cancel",
        "forget",
    ],
];

/// More of those, about evidence from logs and about limits.
pub const EVIDENCE_REGRESSIONS: [&[&str]; 11] = [
    &[
        "at-most-once",
        "receipts",
        "new-scope",
        "resend-failures",
        "delete",
    ],
    &[
        "at-most-once",
        "log",
        "new-scope",
        "reconcile-every",
        "stop-start",
    ],
    &["at-most-once", "log", "blind-log", "keep-content"],
    &["at-most-once", "log", "late-log", "forget"],
    &["at-least-once", "log", "forgetful-log", "budget"],
    &[
        "at-most-once",
        "fuzzy-log",
        "outbox",
        "reconcile",
        "resend-failures",
        "bulk-resend",
    ],
    &[
        "at-least-once",
        "replay",
        "http",
        "no-credit",
        "daily-budget",
    ],
    &[
        "at-least-once",
        "http",
        "per-recipient",
        "provider-outage",
        "rules",
        "invalid-entries",
    ],
    &["at-most-once", "log", "incident"],
    &["at-least-once", "log", "incident"],
    &[
        "at-most-once",
        "per-recipient",
        "purpose",
        "rules",
        "invalid-entries",
        "log-decision",
    ],
];

/// Doubt beside a spare, with each kind of evidence, and the deadline without a spare.
pub const OUTAGES: [&[&str]; 11] = [
    &[
        "at-least-once",
        "two-providers",
        "deadline",
        "receipts",
        "reconcile",
    ],
    &[
        "at-least-once",
        "two-providers",
        "deadline",
        "replay",
        "incident",
    ],
    &[
        "at-least-once",
        "two-providers",
        "deadline",
        "log",
        "late-log",
        "resend-failures",
    ],
    &[
        "at-least-once",
        "two-providers",
        "deadline",
        "fuzzy-log",
        "reconcile-every",
    ],
    &[
        "at-least-once",
        "two-providers",
        "deadline",
        "per-recipient",
        "same-text",
        "keep-content",
    ],
    &[
        "at-least-once",
        "two-providers",
        "expiry",
        "replay+log",
        "pause-provider",
        "regions",
    ],
    &["at-least-once", "deadline", "receipts", "pause-channel"],
    &["at-most-once", "two-providers", "bulk-resend", "incident"],
    &["at-most-once", "two-providers", "replay", "incident"],
    &[
        "at-least-once",
        "two-providers",
        "deadline",
        "limited-spare",
        "pause-provider",
    ],
    &["at-least-once", "fuzzy-log", "late-log", "login-codes"],
];

/// What a delivery resend needs.
pub const DELIVERY_RESEND: [&str; 4] =
    ["at-least-once", "two-providers", "receipts", "undelivered"];

/// The levels with which it is combined.
pub const FAILED_DELIVERIES: [&[&str]; 8] = [
    &["deadline", "reconcile"],
    &["http", "delete", "per-recipient"],
    &["cancel", "opt-out", "reconcile-every", "channel-rate"],
    &["http", "pause-channel", "bulk-cancel"],
    &["outbox", "latest", "budget", "forget"],
    &["smtp", "several-recipients", "attachments", "stop-start"],
    &["expiry", "rate", "new-sender"],
    &["strict", "same-text"],
];

/// What a delivery resend needs without a spare.
pub const RESEND_WITHOUT_SPARE: [&str; 3] = ["at-least-once", "receipts", "undelivered"];

/// The levels with which it waits for a spare or for credit, or its timer rests.
pub const RESEND_WAITS: [&[&str]; 9] = [
    &["dead-spare", "two-providers", "cancel"],
    &["dead-spare", "two-providers", "http", "pause-channel"],
    &["blamed-account", "outbox", "purpose"],
    &["blamed-account", "login-codes", "budget"],
    &["blamed-account", "http", "delete"],
    &["blamed-account", "bulk-cancel", "pause-provider"],
    &["blamed-account", "dead-spare", "two-providers", "outbox"],
    &["lost-receipts", "two-providers", "http"],
    &["lost-receipts", "two-providers", "outbox", "bulk-cancel"],
];

/// What the channel's `latest_only` needs to divert a message.
pub const CODES_WITH_SPARE: [&str; 2] = ["login-codes", "two-providers"];

/// The levels with which it is combined.
pub const LOGIN_CODES: [&[&str]; 10] = [
    &[
        "at-least-once",
        "receipts",
        "undelivered",
        "http",
        "delete",
        "per-recipient",
    ],
    &[
        "at-least-once",
        "fuzzy-log",
        "deadline",
        "pause-channel",
        "cancel",
    ],
    &[
        "at-least-once",
        "replay",
        "outbox",
        "provider-outage",
        "expiry",
        "forget",
    ],
    &[
        "at-least-once",
        "receipts",
        "resend-failures",
        "category-opt-out",
    ],
    &[
        "at-least-once",
        "log",
        "several-recipients",
        "bulk-cancel",
        "rate",
    ],
    &["at-most-once", "http", "bulk-resend", "limited-spare"],
    &["at-most-once", "log", "smtp", "keep-content"],
    &[
        "at-least-once",
        "same-text",
        "receipts",
        "undelivered",
        "http",
    ],
    &[
        "at-least-once",
        "same-text",
        "deadline",
        "provider-outage",
        "purpose",
    ],
    &["at-most-once", "same-text", "replay+log"],
];

/// Messages that stay in doubt: the list of resend times, logs with refused requests, and `resend_absent`.
pub const STUCK: [&[&str]; 11] = [
    &[
        "at-least-once",
        "resend-times",
        "resend-absent",
        "pause-channel",
    ],
    &["at-least-once", "resend-times", "receipts", "api-outage"],
    &[
        "at-least-once",
        "logged-refusals",
        "log",
        "two-providers",
        "reconcile",
    ],
    &[
        "at-least-once",
        "logged-refusals",
        "fuzzy-log",
        "resend-absent",
        "twilio",
    ],
    &[
        "at-most-once",
        "logged-refusals",
        "log",
        "resend-failures",
        "cancel",
    ],
    &[
        "at-most-once",
        "resend-absent",
        "fuzzy-log",
        "logged-refusals",
    ],
    &[
        "at-most-once",
        "resend-absent",
        "two-providers",
        "cancel",
        "opt-out",
    ],
    &[
        "at-most-once",
        "resend-absent",
        "late-log",
        "pause-provider",
    ],
    &["at-most-once", "resend-absent", "incident", "new-scope"],
    &[
        "at-most-once",
        "resend-absent",
        "fuzzy-log",
        "twilio",
        "http",
    ],
    &[
        "at-most-once",
        "resend-absent",
        "fuzzy-log",
        "twilio",
        "logged-refusals",
        "reconcile",
    ],
];

/// Copies of texts and in streams, lists of objects, a message's own hours, and `per_stream`.
#[rustfmt::skip]
pub const ALERTS: [&[&str]; 9] = [
    &["at-least-once", "latest", "per-stream", "two-providers", "deadline", "provider-outage"],
    &["at-most-once", "log", "outbox", "latest", "per-stream", "pause-channel", "expiry", "own-hours"],
    &["at-least-once", "replay", "http", "latest", "per-stream", "several-recipients", "sms-copies", "delete"],
    &["at-least-once", "latest", "per-stream", "several-recipients", "sms-copies", "rules", "personal-copies", "own-hours"],
    &["at-least-once", "receipts", "two-providers", "undelivered", "latest", "per-stream", "several-recipients", "budget"],
    &["at-most-once", "log", "several-recipients", "sms-copies", "regions", "two-providers", "cancel", "forget"],
    &["at-most-once", "replay", "outbox", "several-recipients", "rules", "personal-copies", "reschedule", "keep-content"],
    &["at-least-once", "http", "several-recipients", "sms-copies", "rules", "invalid-entries", "opt-out", "bulk-cancel"],
    &["at-least-once", "log", "several-recipients", "latest", "send-window", "own-hours", "per-recipient", "forget"],
];

/// The period in which a stream may send one message, at the level `per-stream`.
pub const STREAM_PERIOD: Millis = 3000;

/// `resend.first`.
pub const RESEND_FIRST: Millis = 200;

/// `resend.within`, which is shorter than any settle time.
pub const RESEND_WITHIN: Millis = 800;

/// The resends of the level `resend-times`: as many as a purpose has.
pub const LISTED_RESENDS: i32 = 4;

/// How an `http` provider reads the records of refused requests.
const REFUSAL_STATUSES: &str = r#"accepted = "accepted"
rejected = "failed"
causes = { route = ["internal_error", "unavailable"], recipient = "bad_number" }
"#;

const TWILIO: &str = r#"kind = "twilio"
account_sid = "AC0"
secret = "secret"
request_timeout = "6s"
settle = "1s"
test_url = "http://{address}"
"#;

/// Shorter than a pause, so that a timeout which runs during the pause is noticed.
pub const GAP_TIMEOUT: Millis = 5000;

/// One less than each recipient is sent.
pub const PER_RECIPIENT: usize = 3;

/// Messages per second, at the level `channel-rate`.
pub const CHANNEL_RATE: i64 = 3;

/// The provider that receives STOP and START. No channel sends through it.
pub const INBOUND: &str = "inbound";

/// User and password of the receipts listener.
pub const RECEIPTS_LOGIN: &str = "feature-rounds";

/// The time zones in which it is about noon and about midnight.
pub static ZONES: LazyLock<[String; 2]> = LazyLock::new(|| {
    let hour = Utc::now().hour().cast_signed();
    // These names have the opposite sign of their offset.
    [hour, (hour + 12) % 24].map(|hour| format!("Etc/GMT{:+}", hour - 12))
});

/// The configurations of a round, in the order in which workers get them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deployment {
    First,
    /// With a new sender or scope.
    Changed,
    /// Also with a daily budget that suffices, and without `resend_absent`.
    Funded,
}

/// Two factors with one level each, by index.
type Pair = [(usize, usize); 2];

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Case {
    /// One level of every factor, by index.
    levels: Vec<usize>,
    fixed_levels: Vec<&'static str>,
}

impl Case {
    /// The case with these levels, and the first level of all other factors.
    pub fn with(names: &[&str]) -> Self {
        let index = |levels: &&[&str]| levels.iter().position(|level| names.contains(level));
        Self {
            levels: Vec::from_iter(FACTORS.iter().map(|levels| index(levels).unwrap_or(0))),
            fixed_levels: Vec::from_iter(FIXED_LEVELS.into_iter().filter(|it| names.contains(it))),
        }
    }

    pub fn has(&self, name: &str) -> bool {
        assert!(is_level(name), "unknown level {name}");
        self.names().any(|level| level == name)
    }

    pub fn is_ordered(&self) -> bool {
        self.has("latest") || self.has("strict")
    }

    /// Regions, routes, STOP and Twilio need an SMS channel. SMTP, attachments, the provider with
    /// receipts, and copies other than `sms-copies` need email.
    pub fn is_sms(&self) -> bool {
        let email_only = ["smtp", "several-recipients", "attachments", "receipts"];
        let is_wanted = self.has("regions")
            || self.has("stop-start")
            || self.has("avoided-route")
            || self.has("twilio")
            || self.has("limited-spare") && self.has("two-providers");
        self.has("sms-copies") || is_wanted && !email_only.iter().any(|level| self.has(level))
    }

    /// With regions, the spare is the first provider of some messages.
    pub fn has_limited_spare(&self) -> bool {
        self.has("limited-spare") && self.is_sms() && !self.has_regions()
    }

    /// Its last texts are lost in a step of their own: see `Stage::lose_texts`.
    pub fn loses_last_texts(&self) -> bool {
        self.has("twilio") && self.has("at-most-once")
    }

    pub fn has_regions(&self) -> bool {
        self.has("regions") && self.is_sms()
    }

    /// Only the provider with receipts has a response that blames the sender.
    pub fn has_refused_senders(&self) -> bool {
        self.has("refused-sender") && self.has("receipts") && !self.has("smtp")
    }

    /// The judge cannot tell which copy an operator's resend replaces.
    pub fn has_failing_route(&self) -> bool {
        DELIVERY_RESEND.iter().all(|level| self.has(level)) && !self.has("resend-failures")
    }

    pub fn has_waiting_resends(&self) -> bool {
        self.has("dead-spare") || self.has("blamed-account")
    }

    pub fn has_deadline(&self) -> bool {
        self.has("deadline") && self.has("at-least-once")
    }

    /// Postmark does not log the requests that it refuses.
    pub fn logs_refusals(&self) -> bool {
        self.has("logged-refusals") && !self.has("receipts")
    }

    /// Whether no replay or resend can come before a lookup has shown the record of a request in doubt.
    pub fn awaits_log(&self) -> bool {
        (self.has("log") || self.has("fuzzy-log"))
            && self.has_complete_log()
            && !self.has_deadline()
            && !self.has("expiry")
    }

    /// Whether the log shows every record from `settle` until `retention`.
    pub fn has_honest_log(&self) -> bool {
        let faults = ["blind-log", "late-log", "forgetful-log", "incident"];
        !faults.iter().any(|level| self.has(level))
    }

    /// Whether every worker can find every record.
    pub fn has_complete_log(&self) -> bool {
        self.has_honest_log() && !self.has("new-scope")
    }

    /// The longer one lets later messages become controls, and new workers meet the requests of old ones.
    pub fn settle(&self) -> Millis {
        if self.has_complete_log() { 1000 } else { 3000 }
    }

    /// The number of messages and their period. The daily one covers half of the workload.
    pub fn budget(&self) -> Option<(usize, Millis)> {
        let budgets = [("budget", (6, 2000)), ("daily-budget", (12, DAY))];
        let found = budgets.into_iter().find(|(level, _)| self.has(level));
        found.map(|(_, budget)| budget)
    }

    pub fn channel(
        &self,
        name: &str,
        providers: [SocketAddr; 2],
        deployment: Deployment,
    ) -> Channel {
        let policy = if self.has("at-most-once") {
            AtMostOnce
        } else {
            AtLeastOnce
        };
        let capabilities = [
            ("replay", Supports::Replay),
            ("log", Supports::Lookup),
            ("replay+log", Supports::ReplayAndLookup),
            ("fuzzy-log", Supports::FuzzyLookup),
        ];
        let supports = capabilities.into_iter().find(|(level, _)| self.has(level));
        let mut channel = Channel::new(
            name,
            policy,
            supports.map_or(Supports::Nothing, |found| found.1),
        )
        .timeouts("6s", "14s")
        .max_sends(100)
        .provider_at(providers[0])
        .field("from", "{{ from }}");
        // Lookups that prove nothing must leave the decision to the policy within the round, or a skip of time.
        let resolve_within = if self.has_complete_log() { "10m" } else { "8s" };
        channel = channel.setting(&format!("resolve_within = \"{resolve_within}\""));
        channel.settle = format!("{}ms", self.settle());
        channel.window = "1d".into();
        channel.retention = "1d".into();
        let [sender, stream] = ["new-sender", "new-scope"].map(|level| {
            let is_new = self.has(level) && deployment > Deployment::First;
            if is_new { "new" } else { "old" }
        });
        channel.stream = Some(stream);
        if let Some((mut limit, period)) = self.budget() {
            if period == DAY && deployment == Deployment::Funded {
                limit = 1000;
            }
            channel = channel.setting(&format!("budget = \"{limit}/{}s\"", period / 1000));
        }
        if self.has_regions() {
            channel = channel.setting("regions = [\"DE\", \"GB\"]");
            if self.has("two-providers") {
                channel.first_provider_extra = "regions = \"DE\"".into();
            }
        }
        if self.is_sms() {
            channel = channel.setting(&format!("from = \"{sender}\"\nmax_segments = 1"));
        } else {
            channel.kind = "email";
            channel = channel.setting(&format!("from = \"{sender}@example.com\""));
            if self.has("category-opt-out") {
                channel = channel.setting("complaint_scope = \"category\"");
            }
            if self.has("several-recipients") {
                channel = channel.setting("private_copies = true");
            }
        }
        let window = format!(
            "send_window = {{ hours = \"06:00-18:00\", time_zone = \"{}\" }}",
            ZONES[0]
        );
        let strict = format!("ordering = \"strict\"\ngap_timeout = \"{GAP_TIMEOUT}ms\"");
        for (level, line) in [
            ("latest", "ordering = \"latest\""),
            ("strict", &strict),
            ("same-text", "same_text_within = \"1d\""),
            (
                "per-recipient",
                &format!("per_recipient = \"{PER_RECIPIENT}/d\""),
            ),
            ("category-opt-out", "category = \"news\""),
            ("attachments", "max_attachments = \"1MB\""),
            ("keep-content", "keep_content = \"0s\""),
            ("send-window", &window),
            (
                "per-stream",
                &format!("per_stream = \"1/{}s\"", STREAM_PERIOD / 1000),
            ),
        ] {
            if self.has(level) {
                channel = channel.setting(line);
            }
        }
        channel = channel.setting(&format!(
            "resend.first = \"{RESEND_FIRST}ms\"\nresend.longest = \"1s\""
        ));
        if self.has_refused_senders() {
            // Without a healthy spare, a message in doubt stays with a provider that refuses it, until this limit parks it.
            channel = channel.setting("max_possible_duplicates = 2");
        } else if !self.has("resend-times") {
            channel = channel.setting("max_possible_duplicates = 100");
        }
        if self.has("undelivered") && self.has("at-least-once") {
            channel =
                channel.setting("resend.undelivered = true\nresend.undelivered_after = \"2s\"");
        }
        if self.has_deadline() || self.has("resend-times") {
            channel = channel.setting(&format!("resend.within = \"{RESEND_WITHIN}ms\""));
        }
        if self.has_deadline() {
            channel = channel.setting("resend.after_error = \"100ms\"");
        }
        if self.has("two-providers") {
            channel = channel.fallback(&format!("{name}-fallback"), providers[1]);
        }
        if self.has_limited_spare() {
            channel.fallback_service = Some(TWILIO.into());
        }
        if self.has("login-codes") {
            channel = channel.setting("latest_only = true\nexpires_after = \"2d\"");
        }
        if self.has("attachments") {
            // Only the first provider's request has the field, so files must not fail over.
            channel = channel.field("attachments", "{{ attachments }}");
        }
        if self.has("fuzzy-log") {
            channel.lookup_extra = "text = \"$.request.text\"".into();
            channel.listing_extra = channel.lookup_extra.clone();
        }
        if self.has("rate") {
            channel.provider_extra = "rate = \"3/s\"\n".into();
        }
        if self.has("channel-rate") {
            channel = channel.setting(&format!("rate = \"{CHANNEL_RATE}/s\""));
        } else if self.has("send-window") && (self.has("twilio") || self.has_limited_spare()) {
            // A window requires a rate if Twilio is among the providers. No workload reaches this rate.
            channel = channel.setting("rate = \"100/s\"");
        }
        if self.has("reconcile-every") {
            channel.provider_extra += "reconcile_every = \"2s\"\nreconcile_window = \"1h\"\n";
        }
        if self.has("api-outage") {
            // The log keeps working, and would otherwise end each doubt before the schedule does.
            channel.provider_extra += "trust_absence = \"never\"\n";
        }
        channel = self.with_doubt_settings(channel, deployment);
        if self.has("receipts") {
            channel.service = Some(format!(
                "kind = \"postmark\"\nserver_token = \"token\"\nrequest_timeout = \"6s\"\n\
                 settle = \"{}\"\nmessage_stream = \"{stream}\"\ntest_url = \"http://{{address}}\"\n{}\n\
                 receipts = {{ user = \"{RECEIPTS_LOGIN}\", password = \"{RECEIPTS_LOGIN}\" }}",
                channel.settle, channel.provider_extra
            ));
        }
        if self.has("twilio") {
            channel.service = Some(format!("{TWILIO}{}", channel.provider_extra));
        }
        if self.has("blamed-account") {
            // The spare remains a Postmark.
            channel.fallback_service = channel.service.replace(format!(
                "kind = \"brevo\"\napi_key = \"key\"\nrequest_timeout = \"6s\"\nsettle = \"{}\"\n\
                 lookup_rate = \"10/s\"\ntest_url = \"http://{{address}}\"\n\
                 receipts = {{ user = \"{RECEIPTS_LOGIN}\", password = \"{RECEIPTS_LOGIN}\" }}",
                channel.settle
            ));
        }
        if self.has("purpose") {
            self.use_purpose(&mut channel);
        }
        if self.has("rules") && !self.has("smtp") {
            channel = channel.setting(&format!(
                    "[[channels.{name}.rules]]\nwhen = 'event.cancel'\ncancel = true\nkey = '{{{{ event.cancel }}}}'"
));
            channel = channel.setting(&self.rules(name));
        }
        channel
    }

    fn with_doubt_settings(&self, mut channel: Channel, deployment: Deployment) -> Channel {
        if self.has("resend-times") {
            channel = channel.setting(r#"resend.again_at = ["3s", "6s", "9s"]"#);
        }
        if self.has("resend-absent") && deployment != Deployment::Funded {
            channel.provider_extra += "resend_absent = true\n";
        }
        if self.logs_refusals() {
            channel.lookup_extra += "\nstatus = \"$.status\"\nerror_code = \"$.error_code\"\n";
            channel.statuses_extra = REFUSAL_STATUSES.into();
        }
        channel
    }

    /// Leaves the policy and one key to a purpose, so that the judge's rules for them check its values.
    fn use_purpose(&self, channel: &mut Channel) {
        let (purpose, line, replacement) = if self.has("at-most-once") {
            // The provider's request has no field for the link.
            (
                "marketing",
                "per_recipient = \"3/d\"",
                "one_click_unsubscribe = false",
            )
        } else if self.has("login-codes") {
            ("codes", "latest_only = true", "ignores_suppression = false")
        } else {
            ("transactional", "resend.undelivered = true", "")
        };
        assert!(channel.more.contains(line), "[{self}] lacks {line}");
        channel.more = channel.more.replace(line, replacement);
        channel.purpose = Some(purpose);
    }

    /// Rules that read a message as an event, and render the same message.
    fn rules(&self, channel: &str) -> String {
        let mut names = vec![
            "key",
            "occurred_at",
            "to",
            "from",
            "text",
            "stream",
            "seq",
            "send_at",
            "expires_at",
            "time_zone",
            "hours",
            "reschedule",
            "metadata.campaign",
        ];
        if !self.is_sms() {
            names.push("subject");
        }
        let is_personal = self.has("personal-copies");
        if !self.is_sms() && !is_personal {
            names.extend(["cc", "bcc"]);
        }
        let has_invalid = self.has("invalid-entries");
        let fields = names.iter().map(|name| match *name {
            "to" if is_personal => {
                "to = { each = 'event.to', address = '{{ recipient.address }}' }\n".to_owned()
            }
            "text" | "hours" if is_personal => {
                format!("{name} = \"{{{{ recipient.{name} | default('') }}}}\"\n")
            }
            "to" if self.has("sms-copies") => {
                "to = [{ each = 'event.to' }, { each = '[none]' }]\n".to_owned()
            }
            "to" if has_invalid => "to = { each = \"[none, event.to, 'nobody']\" }\n".to_owned(),
            _ => format!("{name} = \"{{{{ event.{name} | default('') }}}}\"\n"),
        });
        let rule = format!(
            "[[channels.{channel}.rules]]\n{}",
            String::from_iter(fields)
        );
        if !self.has("attachments") {
            return rule;
        }
        let file = "attachments = [{ filename = 'a.txt', content = '{{ event.attachments[0].content }}' }]";
        format!("{rule}when = 'event.attachments'\n{file}\n{rule}")
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        let names = FACTORS
            .iter()
            .zip(&self.levels)
            .map(|(levels, index)| levels[*index]);
        names
            .filter(|name| !name.is_empty())
            .chain(self.fixed_levels.clone())
    }

    /// The pairs that involve one factor.
    fn pairs_of(&self, factor: usize) -> impl Iterator<Item = Pair> {
        let others = (0..FACTORS.len()).filter(move |other| *other != factor);
        others.map(move |other| [other.min(factor), other.max(factor)].map(|i| (i, self.levels[i])))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().collect::<Vec<_>>().join(" "))
    }
}

/// A case is saved by the names of its levels, which keep their meaning when a factor is added.
impl From<Case> for String {
    fn from(case: Case) -> Self {
        case.to_string()
    }
}

impl TryFrom<String> for Case {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let names: Vec<&str> = text.split(' ').collect();
        match names.iter().find(|name| !is_level(name)) {
            Some(name) => Err(format!("unknown level {name}")),
            None => Ok(Self::with(&names)),
        }
    }
}

fn is_level(name: &str) -> bool {
    FIXED_LEVELS.contains(&name) || FACTORS.iter().any(|levels| levels.contains(&name))
}

fn all_pairs() -> BTreeSet<Pair> {
    let levels = || (0..FACTORS.len()).flat_map(|i| (0..FACTORS[i].len()).map(move |j| (i, j)));
    let pairs = levels().flat_map(|a| levels().map(move |b| [a, b]));
    pairs.filter(|[a, b]| a.0 < b.0).collect()
}

/// Cases in which every two levels of different factors occur together at least once.
pub fn covering_array(rng: &mut Rng) -> Vec<Case> {
    let attempts = (0..3).map(|_| greedy_array(rng));
    attempts.min_by_key(Vec::len).expect("there are attempts")
}

/// Each case starts from an uncovered pair, then each other factor takes the level that
/// covers the most new pairs. Pairs of factors with many levels need the most cases, and so weigh more.
fn greedy_array(rng: &mut Rng) -> Vec<Case> {
    let mut uncovered = all_pairs();
    let mut cases = Vec::new();
    let weight = |[a, b]: Pair| (FACTORS[a.0].len() * FACTORS[b.0].len()).pow(3);
    while let Some(&pair) = uncovered
        .iter()
        .max_by_key(|pair| (weight(**pair), rng.u32(..)))
    {
        let mut case = Case {
            levels: Vec::from_iter(FACTORS.iter().map(|levels| rng.usize(..levels.len()))),
            fixed_levels: Vec::new(),
        };
        let mut free: Vec<usize> = (0..FACTORS.len()).collect();
        for (factor, level) in pair {
            case.levels[factor] = level;
            free.retain(|other| *other != factor);
        }
        rng.shuffle(&mut free);
        for factor in free.repeat(3) {
            let best = (0..FACTORS[factor].len()).max_by_key(|level| {
                case.levels[factor] = *level;
                let new = case
                    .pairs_of(factor)
                    .filter(|pair| uncovered.contains(pair));
                (new.map(weight).sum::<usize>(), rng.u32(..))
            });
            case.levels[factor] = best.expect("a factor has levels");
        }
        for pair in (0..FACTORS.len()).flat_map(|factor| case.pairs_of(factor)) {
            uncovered.remove(&pair);
        }
        cases.push(case);
    }
    cases
}

#[test]
fn at_most_thirty_cases_cover_all_pairs() {
    for seed in 0..5 {
        let cases = covering_array(&mut Rng::with_seed(seed));
        assert!(cases.len() <= 30, "seed {seed}: {}", cases.len());
        for pair in all_pairs() {
            let covers = |case: &Case| {
                pair.iter()
                    .all(|(factor, level)| case.levels[*factor] == *level)
            };
            assert!(cases.iter().any(covers), "seed {seed}: {pair:?}");
        }
    }
}
