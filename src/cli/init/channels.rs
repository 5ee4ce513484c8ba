//! The channels that `nuncio init` writes.

use super::providers::SANDBOX;
use super::{EDIT_MARK, InitArgs};
use crate::domain::message::notification::Kind;

struct ChannelTemplate {
    purpose: &'static str,
    comment: &'static str,
    settings: &'static str,
    sms: &'static str,
    email: &'static str,
    /// Its sender if it cannot share one.
    own_sender: &'static str,
}

const CHANNELS: [ChannelTemplate; 3] = [
    ChannelTemplate {
        purpose: "codes",
        comment: "Login codes and reset links. A second copy is harmless, but a late or lost one locks the user out.",
        settings: r#"policy = "at-least-once"
resend.within = "20s"           # the longest wait for evidence after a lost response
priority = "high"
expires_after = "10m"
keep_content = "1h"             # then the text is erased from the ledger
per_recipient = "5/h"           # further messages to one person are suppressed
ignores_suppression = true      # an opt-out must not lock anyone out
"#,
        sms: "budget = \"5000/d\"               # segments; then messages wait or expire\n",
        email: "tracking = false                # click tracking would rewrite reset links\n",
        own_sender: "login@example.com",
    },
    ChannelTemplate {
        purpose: "transactional",
        comment: "Orders, invoices and warnings. A rare duplicate is better than a loss.",
        settings: r#"policy = "at-least-once"
resend.within = "1m"
# per_recipient = "500/h"       # stops a producer's loop, but drops the excess for good
"#,
        sms: "budget = \"5000/d\"\n",
        email: "max_attachments = \"7MB\"\n",
        own_sender: "shop@example.com",
    },
    ChannelTemplate {
        purpose: "marketing",
        comment: "Campaigns. A rare loss is better than a duplicate.",
        settings: r#"policy = "at-most-once"
category = "marketing"          # an unsubscribe applies only to it; STOP applies to all SMS
per_recipient = "3/d"
"#,
        sms: r#"budget = "5000/d"
send_window = { hours = "09:00-20:00", time_zone = "TIME_ZONE" }    # check the rules for your recipients
"#,
        email: "# one_click_unsubscribe = true  # bulk email needs it; set up [receipts] first: docs/guides/suppression.md\n",
        own_sender: "news@example.com",
    },
];

/// The providers whose envelope is separate from To and Cc.
const SHOW_RECIPIENTS: [&str; 3] = ["mailgun", "ses", "smtp"];

const PRIVATE_COPIES: &str = "private_copies = true           # several recipients need it here; each then sees only their own address\n";

/// One table for each purpose, or none if no provider sends this kind.
pub(super) fn render(kind: Kind, args: &InitArgs) -> Vec<String> {
    let providers = args
        .provider
        .iter()
        .filter(|provider| provider.kinds.contains(&kind));
    let providers: Vec<&str> = providers.map(|provider| provider.name).collect();
    if providers.is_empty() {
        return Vec::new();
    }
    let mark = match providers == [SANDBOX] {
        true => String::new(),
        false => format!("    {EDIT_MARK}"),
    };
    let (from, regions) = match kind {
        Kind::Sms if args.regions.is_empty() => (
            "+15005550006",
            "# regions = [\"GB\", \"DE\"]        # the only countries to send to\n".to_owned(),
        ),
        Kind::Sms => ("+15005550006", format!("regions = {:?}\n", args.regions)),
        Kind::Email => ("shop@example.com", String::new()),
    };
    let tables = CHANNELS.iter().map(|channel| {
        let ChannelTemplate { purpose, comment, settings, sms, email, own_sender } = channel;
        let (from, note) = match providers.contains(&"brevo") {
            true => (*own_sender, "# Not shared with another channel: after an unsubscribe, Brevo blocks the sender.\n"),
            false => (from, ""),
        };
        let specific = match kind {
            Kind::Sms => sms.replace("TIME_ZONE", args.time_zone.name()),
            Kind::Email if providers.iter().all(|name| SHOW_RECIPIENTS.contains(name)) => (*email).to_owned(),
            Kind::Email if *purpose == "transactional" => format!("{email}{PRIVATE_COPIES}"),
            Kind::Email => format!("{email}# {PRIVATE_COPIES}"),
        };
        format!(
            "# {comment}\n[channels.{kind}-{purpose}]\nkind = \"{kind}\"\nproviders = {providers:?}\n\
             {note}from = \"{from}\"{mark}\n{settings}{specific}{regions}"
        )
    });
    tables.collect()
}
