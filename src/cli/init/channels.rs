//! The channels that `nuncio init` writes.

use super::providers::{ProviderTable, ProviderTemplate, SANDBOX};
use super::{EDIT_MARK, InitArgs};
use nuncio_config::purpose::Purpose;
use nuncio_domain::message::notification::Kind;
use nuncio_provider::facts::SuppressionScope;

pub(super) const PURPOSES: [&str; 3] = [CODES, TRANSACTIONAL, MARKETING];
pub(super) const CODES: &str = Purpose::Codes.as_str();
const TRANSACTIONAL: &str = Purpose::Transactional.as_str();
const MARKETING: &str = Purpose::Marketing.as_str();

/// What is left for the team to decide. The purpose sets the rest.
struct ChannelTemplate {
    purpose: &'static str,
    comment: &'static str,
    settings: &'static str,
    sms: &'static str,
    email: &'static str,
    /// The last two digits of its example numbers.
    number: &'static str,
    /// Its email sender if it cannot share one.
    own_sender: &'static str,
}

const CHANNELS: [ChannelTemplate; 3] = [
    ChannelTemplate {
        purpose: CODES,
        comment: "Login codes or reset links. A second copy is harmless, but a late or lost one locks the user out.\n\
            # A code overtakes a waiting reset link to the same person, so give each its own channel.\n\
            # Messages in a queue need timestamps, which show the newest: docs/guides/login-codes.md",
        settings: "ignores_suppression = true      # an opt-out must not lock anyone out\n",
        sms: "",
        email: "",
        number: "10",
        own_sender: "login@example.com",
    },
    ChannelTemplate {
        purpose: TRANSACTIONAL,
        comment: "Orders, invoices and warnings. A rare duplicate is better than a loss.",
        settings: r#"# per_recipient = "500/h"       # stops a producer's loop, but drops the excess for good
"#,
        sms: "",
        email: "",
        number: "06",
        own_sender: "shop@example.com",
    },
    ChannelTemplate {
        purpose: MARKETING,
        comment: "Campaigns. A rare loss is better than a duplicate.\n\
            # One provider: a spare would send to people who opted out only at the first (docs/guides/suppression.md).",
        settings: "",
        sms: r#"send_window = { hours = "09:00-20:00", time_zone = "TIME_ZONE" }    # check the rules for your recipients
"#,
        email: "# Bulk email needs one-click unsubscribe, which [receipts] turns on: docs/guides/suppression.md\n",
        number: "20",
        own_sender: "news@example.com",
    },
];

const SMS_BUDGET: &str =
    "budget = \"5000/d\"               # SMS segments a day; further messages wait or expire\n";

const CAMPAIGN_RATE: &str = "# The segments that your number can send. Typical rates: docs/guides/campaign.md#typical-rates\nrate = \"1/s\"";

/// A channel of the file.
pub(super) struct InitChannel {
    template: &'static ChannelTemplate,
    kind: Kind,
    pub(super) providers: Vec<&'static ProviderTemplate>,
}

/// One channel for each chosen purpose, of each kind that a provider sends.
pub(super) fn plan(args: &InitArgs) -> Vec<InitChannel> {
    let mut channels = Vec::new();
    for kind in [Kind::Sms, Kind::Email] {
        for template in CHANNELS.iter().filter(|it| args.includes(it.purpose)) {
            let mut providers = args.provider.clone();
            providers.retain(|provider| provider.kinds.contains(&kind));
            if template.purpose == MARKETING {
                providers.truncate(1);
            }
            if !providers.is_empty() {
                channels.push(InitChannel {
                    template,
                    kind,
                    providers,
                });
            }
        }
    }
    channels
}

/// The channel of this kind that examples name: the transactional one, or else the first.
pub(super) fn example_name(args: &InitArgs, kind: Kind) -> Option<String> {
    plan(args)
        .iter()
        .filter(|it| it.kind == kind)
        .min_by_key(|it| it.template.purpose != TRANSACTIONAL)
        .map(InitChannel::name)
}

impl InitChannel {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.kind, self.template.purpose)
    }

    pub(super) fn provider_tables(&self) -> impl Iterator<Item = ProviderTable> {
        self.providers.iter().map(|it| match self.template.purpose {
            MARKETING => it.table_for_campaigns(),
            _ => it.table(),
        })
    }

    pub(super) fn render(&self, args: &InitArgs) -> String {
        let ChannelTemplate {
            purpose,
            comment,
            settings,
            sms,
            email,
            ..
        } = self.template;
        let (name, kind) = (self.name(), self.kind);
        let providers = Vec::from_iter(self.provider_tables().map(|it| it.name));
        let mut sender = self.sender(args);
        if providers != [SANDBOX] {
            sender += &format!("    {EDIT_MARK}");
            if kind == Kind::Sms && *purpose == MARKETING {
                sender += &format!("\n{CAMPAIGN_RATE}    {EDIT_MARK}");
            }
        }
        let for_codes = if *purpose == CODES {
            self.code_settings()
        } else {
            String::new()
        };
        let specific = match kind {
            Kind::Sms => {
                let sms = sms.replace("TIME_ZONE", &args.time_zone);
                format!("{SMS_BUDGET}{sms}{}", regions(args))
            }
            Kind::Email => (*email).to_owned(),
        };
        format!(
            "# {comment}\n[channels.{name}]\nkind = \"{kind}\"\npurpose = \"{purpose}\"\nproviders = {providers:?}\n\
             {sender}\n{settings}{for_codes}{specific}"
        )
    }

    fn sender(&self, args: &InitArgs) -> String {
        let blocks_sender = |it: &&ProviderTemplate| {
            it.kinds.contains(&Kind::Email) && it.facts().suppression == SuppressionScope::Sender
        };
        let from = match self.kind {
            Kind::Sms => self.numbers(),
            Kind::Email if args.provider.iter().any(blocks_sender) => {
                format!("{:?}", self.template.own_sender)
            }
            Kind::Email => return "from = \"shop@example.com\"".to_owned(),
        };
        format!(
            "# Give each channel its own sender: after an opt-out, the provider blocks the sender.\nfrom = {from}"
        )
    }

    /// What codes need at these vendors.
    fn code_settings(&self) -> String {
        let mut lines = String::new();
        for provider in &self.providers {
            let (name, facts) = (provider.name, provider.facts());
            let remedy = match facts.suppression {
                SuppressionScope::Domain { key } | SuppressionScope::Stream { key, .. } => {
                    Some(format!("a second provider with its own {key}"))
                }
                SuppressionScope::SenderList => {
                    Some("a sender with its own opt-out list".to_owned())
                }
                SuppressionScope::Unknown
                | SuppressionScope::Account
                | SuppressionScope::Sender => None,
            };
            lines.extend(remedy.map(|it| {
                format!("# An opt-out at {name} blocks codes too, unless they have {it}.\n")
            }));
            lines.extend(
                facts.untracked_permission.map(|it| {
                    format!("# Click tracking would rewrite reset links. To turn it off, {name} needs the permission {it}.\ntracking = false\n")
                }),
            );
        }
        lines
    }

    /// A TOML string if it has one provider, or else a table by provider.
    fn numbers(&self) -> String {
        let number = |index| format!("\"+15005550{index}{}\"", self.template.number);
        if self.providers.len() == 1 {
            return number(0);
        }
        let entries = (0..)
            .zip(&self.providers)
            .map(|(index, it)| format!("{} = {}", it.name, number(index)));
        format!("{{ {} }}", Vec::from_iter(entries).join(", "))
    }
}

fn regions(args: &InitArgs) -> String {
    if args.regions.is_empty() {
        return "# regions = [\"GB\", \"DE\"]        # the only countries to send to\n".to_owned();
    }
    format!("regions = {:?}\n", args.regions)
}
