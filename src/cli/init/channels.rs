//! The channels that `nuncio init` writes.

use super::providers::{ProviderTemplate, SANDBOX};
use super::{EDIT_MARK, InitArgs};
use crate::domain::message::notification::Kind;
use crate::provider::facts::SuppressionScope;

pub(super) const PURPOSES: [&str; 3] = [CODES, TRANSACTIONAL, MARKETING];
pub(super) const CODES: &str = "codes";
const TRANSACTIONAL: &str = "transactional";
const MARKETING: &str = "marketing";

/// The `expires_after` of codes, and so their `validity`.
const CODE_MINUTES: u64 = 10;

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
            # A code overtakes a waiting reset link to the same person, so give each purpose its own channel.\n\
            # Messages in a queue need timestamps, which show the newest: docs/guides/login-codes.md",
        settings: r#"policy = "at-least-once"
latest_only = true              # only the newest code goes out, through a spare if the last one did not arrive
resend.within = "20s"           # the longest wait for evidence after a lost response
resend.undelivered = true       # with receipts and a spare: resend there after a failed delivery,
resend.undelivered_after = "45s"    # or if none is reported by then; a late code then arrives twice
priority = "high"
expires_after = "10m"
keep_content = "1h"             # then the text is erased from the ledger
per_recipient = "5/h"           # further messages to one person are suppressed
ignores_suppression = true      # an opt-out must not lock anyone out
"#,
        sms: "budget = \"5000/d\"               # segments; then messages wait or expire\n",
        email: "tracking = false                # click tracking would rewrite reset links\n",
        number: "10",
        own_sender: "login@example.com",
    },
    ChannelTemplate {
        purpose: TRANSACTIONAL,
        comment: "Orders, invoices and warnings. A rare duplicate is better than a loss.",
        settings: r#"policy = "at-least-once"
resend.within = "1m"
resend.undelivered = true       # with receipts: resend a failed delivery through a spare, or once credit is back
# per_recipient = "500/h"       # stops a producer's loop, but drops the excess for good
"#,
        sms: "budget = \"5000/d\"\n",
        email: "max_attachments = \"7MB\"\n",
        number: "06",
        own_sender: "shop@example.com",
    },
    ChannelTemplate {
        purpose: MARKETING,
        comment: "Campaigns. A rare loss is better than a duplicate.\n\
            # One provider: a spare would send to people who opted out only at the first (docs/guides/suppression.md).",
        settings: r#"policy = "at-most-once"
category = "marketing"          # an unsubscribe applies only to it; STOP applies to all SMS
per_recipient = "3/d"
"#,
        sms: r#"budget = "5000/d"
send_window = { hours = "09:00-20:00", time_zone = "TIME_ZONE" }    # check the rules for your recipients
"#,
        email: "# one_click_unsubscribe = true  # bulk email needs it; set up [receipts] first: docs/guides/suppression.md\n",
        number: "20",
        own_sender: "news@example.com",
    },
];

const PRIVATE_COPIES: &str = "private_copies = true           # several recipients need it here; each then sees only their own address\n";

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
        let providers: Vec<&str> = self.providers.iter().map(|it| it.name).collect();
        let mut sender = self.sender(args);
        if providers != [SANDBOX] {
            sender += &format!("    {EDIT_MARK}");
        }
        let for_codes = if *purpose == CODES {
            self.code_settings()
        } else {
            String::new()
        };
        let specific = match kind {
            Kind::Sms => sms.replace("TIME_ZONE", &args.time_zone) + &regions(args),
            Kind::Email if self.providers.iter().all(|it| it.facts().sends_mime) => {
                (*email).to_owned()
            }
            Kind::Email if *purpose == TRANSACTIONAL => format!("{email}{PRIVATE_COPIES}"),
            Kind::Email => format!("{email}# {PRIVATE_COPIES}"),
        };
        format!(
            "# {comment}\n[channels.{name}]\nkind = \"{kind}\"\nproviders = {providers:?}\n\
             {sender}\n{settings}{for_codes}{specific}"
        )
    }

    fn sender(&self, args: &InitArgs) -> String {
        let blocks_sender = |it: &&ProviderTemplate| {
            it.kinds.contains(&Kind::Email) && it.facts().suppression == SuppressionScope::Sender
        };
        let from = match self.kind {
            Kind::Sms => self
                .by_provider(|index, _| Some(format!("+15005550{index}{}", self.template.number)))
                .unwrap_or_default(),
            Kind::Email if args.provider.iter().any(blocks_sender) => {
                format!("{:?}", self.template.own_sender)
            }
            Kind::Email => return "from = \"shop@example.com\"".to_owned(),
        };
        format!(
            "# Not shared with another channel: after an opt-out, the provider blocks the sender.\nfrom = {from}"
        )
    }

    /// What codes need at these vendors.
    fn code_settings(&self) -> String {
        let validity = self.by_provider(|_, provider| {
            let limits = provider.facts().validity.as_ref()?;
            (limits.advised_min <= CODE_MINUTES * 60).then(|| format!("{CODE_MINUTES}m"))
        });
        let validity = validity.map(|value| {
            format!(
                "{:<28}    # then the provider stops trying\n",
                format!("validity = {value}")
            )
        });
        let mut lines = validity.unwrap_or_default();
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
                    format!("# To turn tracking off, {name} needs the permission {it}.\n")
                }),
            );
        }
        lines
    }

    /// A TOML string if it has one provider, or else a table by provider. `None` if no provider has a value.
    fn by_provider(
        &self,
        value: impl Fn(usize, &ProviderTemplate) -> Option<String>,
    ) -> Option<String> {
        if let [only] = self.providers[..] {
            return Some(format!("{:?}", value(0, only)?));
        }
        let entries: Vec<String> = self
            .providers
            .iter()
            .enumerate()
            .filter_map(|(index, it)| Some(format!("{} = {:?}", it.name, value(index, it)?)))
            .collect();
        (!entries.is_empty()).then(|| format!("{{ {} }}", entries.join(", ")))
    }
}

fn regions(args: &InitArgs) -> String {
    if args.regions.is_empty() {
        return "# regions = [\"GB\", \"DE\"]        # the only countries to send to\n".to_owned();
    }
    format!("regions = {:?}\n", args.regions)
}
