//! What an inbound text means, whether it was pushed or read in a provider's log.
//!
//! A keyword counts at any number. At a number that only marketing channels use, so does a stop word inside a sentence,
//! but only for their categories: a wrong guess there loses an offer, and never a login code or an order.

use std::collections::BTreeSet;

use super::consent::{ConsentRules, InboundText, Keyword, ReportOrigin, SuppressionReason};
use crate::message::notification::Kind;

/// The effects of an inbound text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interpretation<'a> {
    pub change: Option<ConsentChange<'a>>,
    /// It says more than a keyword.
    pub is_reply: bool,
    /// Its text is stored for operators.
    pub is_kept: bool,
    /// The channels that use the number at which it arrived.
    pub channels: Vec<&'a str>,
}

/// A change of the lists of these categories. `None` is the list for all messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsentChange<'a> {
    OptOut(BTreeSet<Option<&'a str>>),
    OptIn(BTreeSet<Option<&'a str>>),
}

impl ConsentRules {
    /// Interprets a text that `provider` received. `texted_by` is that of [`ReportOrigin`].
    #[must_use]
    pub fn interpret(
        &self,
        provider: &str,
        inbound: &InboundText,
        texted_by: &[String],
    ) -> Interpretation<'_> {
        let origin = ReportOrigin {
            kind: Kind::Sms,
            provider,
            number: inbound.to.as_deref(),
            service: inbound.service.as_deref(),
            texted_by,
        };
        let channels = self.candidates(origin);
        // A process without the provider's channels knows neither their purposes nor whether they have secrets.
        let is_known = !channels.is_empty();
        let is_marketing = is_known && channels.iter().all(|it| it.is_marketing);
        let may_be_secret = !is_known || channels.iter().any(|it| it.has_secrets);
        let keyword = self.keyword(inbound);
        let change = match keyword {
            Some(Keyword::Stop | Keyword::LeadingStop) => Some(ConsentChange::OptOut(
                self.opt_out_scopes(origin, SuppressionReason::OptedOut),
            )),
            Some(Keyword::Start) => Some(ConsentChange::OptIn(self.opt_in_scopes(origin))),
            None if is_marketing && self.has_stop_word(&inbound.text) => {
                let categories = channels.iter().map(|it| it.consent.category.as_deref());
                Some(ConsentChange::OptOut(categories.collect()))
            }
            None => None,
        };
        let is_reply = matches!(keyword, None | Some(Keyword::LeadingStop));
        Interpretation {
            change,
            is_reply,
            is_kept: is_reply && inbound.listed_at.is_none() && !may_be_secret,
            channels: channels.iter().map(|it| &*it.name).collect(),
        }
    }

    /// Whether a text changes consent at some number. If not, [`Self::interpret`] finds no change at any.
    #[must_use]
    pub fn may_change_consent(&self, inbound: &InboundText) -> bool {
        self.keyword(inbound).is_some() || self.has_stop_word(&inbound.text)
    }
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;
    use crate::gate::consent::{ChannelConsent, Consent};

    const OFFERS: &str = "+15550001";
    const ORDERS: &str = "+15550002";
    /// Of login codes and a marketing channel.
    const SHARED: &str = "+15550003";
    const UNNAMED: &str = "+15550009";

    /// A channel with a category is for marketing, and `codes` has secrets.
    fn rules(more: &[(&str, &str, Option<&str>)]) -> ConsentRules {
        let channels = [
            ("offers", OFFERS, Some("deals")),
            ("news", OFFERS, Some("news")),
            ("orders", ORDERS, None),
            ("codes", SHARED, None),
            ("surveys", SHARED, Some("surveys")),
        ];
        let channels = channels.iter().chain(more);
        let channels = channels.map(|&(name, from, category)| ChannelConsent {
            name: name.into(),
            kind: Kind::Sms,
            senders: vec![("p".into(), Some(from.to_owned()))],
            ignores_suppression: false,
            is_marketing: category.is_some(),
            has_secrets: name.starts_with("codes"),
            consent: Consent {
                category: category.map(Into::into),
                ..Consent::default()
            },
        });
        ConsentRules {
            channels: channels.collect(),
            stop_keywords: vec!["NO MÁS".into(), "СТОП".into()],
        }
    }

    fn text(to: &str, text: &str) -> InboundText {
        InboundText::new(None, "+442079460018", Some(to), text)
    }

    /// As in "out of deals news, kept".
    fn describe(meaning: &Interpretation<'_>) -> String {
        let change = meaning.change.iter().map(|change| {
            let (verb, scopes) = match change {
                ConsentChange::OptOut(scopes) => ("out of", scopes),
                ConsentChange::OptIn(scopes) => ("into", scopes),
            };
            let scopes = Vec::from_iter(scopes.iter().map(|it| it.unwrap_or("all")));
            format!("{verb} {}", scopes.join(" "))
        });
        Vec::from_iter(change.chain(meaning.is_kept.then(|| "kept".to_owned()))).join(", ")
    }

    #[test]
    fn a_stop_word_in_a_sentence_opts_out_only_at_a_marketing_number() {
        let rules = rules(&[]);
        let sentences = "Stop texting me|please STOP!!|Bitte stopp, danke|unsubscribe me|pls StopAll|don't stop|\
                         ok…stop🙏|Ya no, más|¡No más mensajes!|пожалуйста стоп|thanks\nstop|non-stop";
        let others = "STOPPED|nonstop deals|It stopped working|it's top|stopé|Ästop|no máscara|стопка|\
                      cancel my order|the end is near|planta baja|bitte abmelden|yes|no";
        let keywords = "STOP|Stopp|stopp.|¡Baja!|Abmelden|no más|стоп";
        for (texts, number, expected) in [
            (sentences, OFFERS, "out of deals news, kept"),
            (sentences, "1 555 0001", "out of deals news, kept"),
            (sentences, ORDERS, "kept"),
            (sentences, SHARED, ""),
            (sentences, UNNAMED, ""),
            (others, OFFERS, "kept"),
            (others, SHARED, ""),
            (keywords, OFFERS, "out of all"),
            (keywords, ORDERS, "out of all"),
            (keywords, SHARED, "out of all"),
            (keywords, UNNAMED, "out of all"),
            ("Stop. Thank you", OFFERS, "out of all, kept"),
            ("Stop. Thank you", SHARED, "out of all"),
            ("START|unstop", OFFERS, "into all deals news"),
            ("START", ORDERS, "into all"),
            ("start sending again", OFFERS, "kept"),
        ] {
            for inbound in texts.split('|').map(|it| text(number, it)) {
                let pushed = rules.interpret("p", &inbound, &[]);
                assert_eq!(describe(&pushed), expected, "{inbound:?}");
                assert!(pushed.change.is_none() || rules.may_change_consent(&inbound));
                let listed = InboundText {
                    listed_at: Some(DateTime::UNIX_EPOCH),
                    ..inbound
                };
                let listed = rules.interpret("p", &listed, &[]);
                assert_eq!((listed.change, listed.is_kept), (pushed.change, false));
            }
        }
    }

    #[test]
    fn a_number_belongs_to_every_channel_that_may_have_sent_from_it() {
        let (pool, codes) = (("pool", "MG1", Some("pool")), ("codes 2", "Shop", None));
        // Further channels, the number, its messaging service, the channel that texted from it, and the result.
        #[rustfmt::skip]
        let table: [(&[_], _, _, _, _); 9] = [
            (&[pool], Some(UNNAMED), None, None, ""),
            (&[codes], Some(UNNAMED), None, Some("offers"), "out of deals, kept"),
            (&[pool, codes], Some(UNNAMED), Some("MG1"), None, "out of pool, kept"),
            (&[pool], Some(OFFERS), Some("MG1"), None, "out of deals news pool, kept"),
            (&[pool], Some(ORDERS), Some("MG1"), None, "kept"),
            (&[], Some(UNNAMED), None, Some("surveys"), "out of surveys, kept"),
            (&[], Some(OFFERS), None, Some("orders"), "kept"),
            (&[], Some(OFFERS), None, Some("codes"), ""),
            (&[], None, None, None, ""),
        ];
        for (more, to, service, texted_by, expected) in table {
            let (rules, texted_by) = (rules(more), Vec::from_iter(texted_by.map(str::to_owned)));
            let inbound = |text| InboundText {
                service: service.map(str::to_owned),
                ..InboundText::new(None, "+442079460018", to, text)
            };
            let stop = rules.interpret("p", &inbound("Please stop"), &texted_by);
            assert_eq!(describe(&stop), expected, "{to:?} {service:?}");
            let start = rules.interpret("p", &inbound("START"), &texted_by);
            if let Some(ConsentChange::OptOut(stopped)) = stop.change {
                let is_lifted = matches!(start.change, Some(ConsentChange::OptIn(it)) if it.is_superset(&stopped));
                assert!(is_lifted, "{to:?} {service:?}");
            }
        }
        // With only the first channels, a number that none of them names.
        for (channels, expected) in [(0, ""), (2, "out of deals news, kept"), (3, "kept")] {
            let mut rules = rules(&[]);
            rules.channels.truncate(channels);
            let meaning = rules.interpret("p", &text(UNNAMED, "Please stop"), &[]);
            assert_eq!(describe(&meaning), expected, "{channels}");
        }
    }
}
