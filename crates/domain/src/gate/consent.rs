//! Consent: which messages an opt-out applies to.
//!
//! Reports apply in the order in which they happened, and an opt-out wins over an opt-in with the same time. Without a
//! time of its own, an inbound text is dated by its first arrival, which is remembered for 30 days. A failed delivery
//! is dated by when the message got that delivery state, and any other opt-out by each arrival.
//!
//! A provider may drop an email because its recipient unsubscribed, complained or bounced earlier. If it names that
//! cause, nuncio suppresses the recipient as it would have for the earlier report. The dropped email's delivery state
//! stays `undelivered`.
//!
//! A person can text START to any of our numbers at the provider that reported their STOP, unless `stop_scope =
//! "category"` limits a STOP to that number to its categories. A START to such a number lifts only those categories.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use url::Url;

pub use super::keyword::{InboundText, Keyword};
pub use super::reply::{ConsentChange, Interpretation};
use crate::message::notification::Kind;
use crate::recipient::mailbox::sender_key;
use crate::send::outcome::codes;

codes! {
    /// Why a recipient is on the suppression list. Its name is stored in the ledger.
    SuppressionReason {
        /// The recipient opted out, by STOP or by unsubscribing.
        OptedOut = "opted_out",
        /// The recipient reported a message as spam.
        Complained = "complained",
        /// The address does not exist, or permanently rejects messages.
        Bounced = "bounced",
        /// An operator or an application added it.
        ByHand = "by_hand",
    }
}

/// A channel's consent settings.
#[derive(Clone, Debug, Default)]
pub struct Consent {
    /// The category of its messages.
    pub category: Option<Arc<str>>,
    /// A complaint applies only to the category.
    pub limits_complaints: bool,
    /// A STOP applies only to the category.
    pub limits_stop: bool,
    /// With `one_click_unsubscribe`: the URL to which a token is appended.
    pub unsubscribe_url: Option<Url>,
}

impl Consent {
    /// The category to which a report about one of the channel's messages applies. `None`: all messages.
    #[must_use]
    pub fn scope(&self, kind: Kind, reason: SuppressionReason) -> Option<&str> {
        let is_limited = match reason {
            SuppressionReason::OptedOut => kind == Kind::Email || self.limits_stop,
            SuppressionReason::Complained => self.limits_complaints,
            SuppressionReason::Bounced | SuppressionReason::ByHand => false,
        };
        self.category.as_deref().filter(|_| is_limited)
    }
}

/// What attributes a provider's report to a channel.
#[derive(Clone, Debug)]
pub struct ChannelConsent {
    pub name: Arc<str>,
    pub kind: Kind,
    /// The name of each of its providers, with the default sender there.
    pub senders: Vec<(Arc<str>, Option<String>)>,
    /// Whether it also sends to suppressed recipients.
    pub ignores_suppression: bool,
    /// Its purpose is `marketing`.
    pub is_marketing: bool,
    /// It has `hide_content` or `keep_content`, so a reply may quote a secret.
    pub has_secrets: bool,
    pub consent: Consent,
}

/// Where a report that names no message came from.
#[derive(Clone, Copy, Debug)]
pub struct ReportOrigin<'a> {
    pub kind: Kind,
    pub provider: &'a str,
    /// For an inbound text: our number.
    pub number: Option<&'a str>,
    /// The messaging service that has that number.
    pub service: Option<&'a str>,
    /// The channels whose messages to this person named that number as their own `from`.
    pub texted_by: &'a [String],
}

/// A sender without the plus sign and separators, which providers and producers write differently.
#[must_use]
pub fn normalize_sender(sender: &str) -> String {
    sender.replace(|c: char| !c.is_alphanumeric(), "")
}

/// The consent settings of all channels. A report that cannot be attributed applies to all messages.
#[derive(Clone, Debug, Default)]
pub struct ConsentRules {
    pub channels: Vec<ChannelConsent>,
    /// The [words](Keyword::words) of each of `suppression.stop_keywords`.
    pub stop_keywords: Vec<String>,
}

impl ConsentRules {
    #[must_use]
    pub fn categories(&self) -> BTreeSet<&str> {
        let channels = self.channels.iter();
        channels
            .filter_map(|one| one.consent.category.as_deref())
            .collect()
    }

    /// [`Consent::scope`] of a channel.
    #[must_use]
    pub fn scope(&self, channel: &str, reason: SuppressionReason) -> Option<&str> {
        let channel = self.channels.iter().find(|one| *one.name == *channel)?;
        channel.consent.scope(channel.kind, reason)
    }

    /// The names of a channel's providers.
    pub fn providers_of<'a>(&'a self, channel: &'a str) -> impl Iterator<Item = &'a str> {
        let channel = self.channels.iter().filter(move |it| *it.name == *channel);
        channel.flat_map(|it| &it.senders).map(|(name, _)| &**name)
    }

    /// The sender of a channel's messages at a provider, unless they have their own.
    #[must_use]
    pub fn default_sender(&self, channel: &str, provider: &str) -> Option<&str> {
        let channel = self.channels.iter().find(|one| *one.name == *channel)?;
        let (_, sender) = (channel.senders.iter()).find(|(name, _)| **name == *provider)?;
        sender.as_deref()
    }

    /// The channel's provider that sent a record in the log of `listed`, if that is another one. Providers that share an
    /// account list the same records, so in a gap only the record's sender can tell them apart.
    #[must_use]
    pub fn other_provider_of<'a>(
        &'a self,
        channel: &'a str,
        listed: &str,
        sender: Option<&str>,
    ) -> Option<&'a str> {
        let sender = sender_key(sender?);
        let has_sender = |name| {
            (self.default_sender(channel, name)).is_some_and(|own| sender_key(own) == sender)
        };
        self.providers_of(channel)
            .find(|name| has_sender(name) && !has_sender(listed))
    }

    /// The scopes of an opt-out that names no message: those of every channel that it may refer to.
    #[must_use]
    pub fn opt_out_scopes(
        &self,
        origin: ReportOrigin<'_>,
        reason: SuppressionReason,
    ) -> BTreeSet<Option<&str>> {
        let channels = self.candidates(origin).into_iter();
        let channels = channels.filter(|one| !one.ignores_suppression);
        let scopes: BTreeSet<Option<&str>> = channels
            .map(|one| one.consent.scope(one.kind, reason))
            .collect();
        match scopes.is_empty() || scopes.contains(&None) {
            true => [None].into(),
            false => scopes,
        }
    }

    /// The scopes in which an opt-in lifts the provider's opt-outs.
    #[must_use]
    pub fn opt_in_scopes(&self, origin: ReportOrigin<'_>) -> BTreeSet<Option<&str>> {
        // START to one category's number must not lift a STOP that was sent to another number.
        let stop_scopes = self.opt_out_scopes(origin, SuppressionReason::OptedOut);
        if origin.kind == Kind::Sms && !stop_scopes.contains(&None) {
            return stop_scopes;
        }
        let channels = self.candidates(origin).into_iter();
        let categories = channels.map(|one| one.consent.category.as_deref());
        categories.chain([None]).collect()
    }

    /// The channels that use a report's number: those whose sender is the number or its service, and those that texted
    /// the person from it. If there are none, it may be any of the provider's channels.
    pub(super) fn candidates(&self, origin: ReportOrigin<'_>) -> Vec<&ChannelConsent> {
        let channels = self.channels.iter().filter(|it| it.kind == origin.kind);
        let at_provider = channels.clone().filter(|it| {
            it.senders
                .iter()
                .any(|(name, _)| **name == *origin.provider)
        });
        let at_provider = Vec::from_iter(at_provider);
        let destinations = [origin.number, origin.service].map(|it| it.map(normalize_sender));
        let at_number = Vec::from_iter(channels.filter(|channel| {
            let mut senders = channel.senders.iter().flat_map(|(_, from)| from);
            senders.any(|from| destinations.contains(&Some(normalize_sender(from))))
                || origin.texted_by.iter().any(|name| **name == *channel.name)
        }));
        // If no channel uses the provider, the report cannot be attributed.
        if at_number.is_empty() || at_provider.is_empty() {
            at_provider
        } else {
            at_number
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SuppressionReason::{Bounced, Complained, OptedOut};
    use super::*;

    fn channel(name: &str, from: &str, category: Option<&str>) -> ChannelConsent {
        ChannelConsent {
            name: name.into(),
            kind: Kind::Sms,
            senders: vec![("p".into(), Some(from.to_owned()))],
            ignores_suppression: false,
            is_marketing: false,
            has_secrets: false,
            consent: Consent {
                category: category.map(Arc::from),
                limits_stop: true,
                ..Consent::default()
            },
        }
    }

    #[test]
    fn a_record_belongs_to_another_provider_only_if_it_has_that_providers_sender() {
        let mut sms = channel("sms", "+15550001", None);
        for (name, from) in [("q", "+15550002"), ("r", "+15550002")] {
            sms.senders.push((name.into(), Some(from.to_owned())));
        }
        let rules = ConsentRules {
            channels: vec![sms],
            ..ConsentRules::default()
        };
        for (listed, sender, expected) in [
            ("p", Some("15550002"), Some("q")),
            ("p", Some("+15550001"), None),
            ("p", Some("+15550003"), None),
            ("p", None, None),
            ("r", Some("+15550002"), None),
        ] {
            let other = rules.other_provider_of("sms", listed, sender);
            assert_eq!(other, expected, "{listed}, {sender:?}");
        }
    }

    #[test]
    fn only_an_unsubscribe_is_limited_to_the_category_by_default() {
        let mut consent = Consent {
            category: Some("news".into()),
            ..Consent::default()
        };
        let reports = [
            (Kind::Email, OptedOut),
            (Kind::Email, Complained),
            (Kind::Email, Bounced),
            (Kind::Sms, OptedOut),
        ];
        let limited =
            |consent: &Consent| reports.map(|(kind, reason)| consent.scope(kind, reason).is_some());
        assert_eq!(limited(&consent), [true, false, false, false]);
        (consent.limits_complaints, consent.limits_stop) = (true, true);
        assert_eq!(limited(&consent), [true, true, false, true]);
    }

    #[test]
    fn a_stop_applies_to_everything_unless_its_number_sends_only_categories() {
        let rules = ConsentRules {
            channels: vec![
                channel("offers", "+15550001", Some("news")),
                channel("orders", "+15550002", None),
            ],
            ..ConsentRules::default()
        };
        for (provider, number, expected) in [
            ("p", Some("15550001"), Some("news")),
            ("p", Some("+15550002"), None),
            ("p", Some("+15550003"), None),
            ("p", None, None),
            ("other", Some("+15550001"), None),
        ] {
            let origin = ReportOrigin {
                kind: Kind::Sms,
                provider,
                number,
                service: None,
                texted_by: &[],
            };
            assert_eq!(
                rules.opt_out_scopes(origin, OptedOut),
                [expected].into(),
                "{origin:?}"
            );
            let clears_all = rules.opt_in_scopes(origin).contains(&None);
            assert_eq!(clears_all, expected.is_none(), "{origin:?}");
        }
    }
}
