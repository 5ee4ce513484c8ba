//! A channel's `category`, `complaint_scope`, `stop_scope`, `one_click_unsubscribe` and `ignores_suppression`, and
//! `suppression.stop_keywords`.

use std::sync::Arc;

use super::purpose::Purpose;
use super::types::{Channel, Config, ReceiptsConfig};
use nuncio_domain::gate::consent::{ChannelConsent, Consent, ConsentRules, Keyword};
use nuncio_domain::message::notification::Kind;
use nuncio_toml::Section;
use nuncio_toml::values::{boolean, choice, name, one_or_more, string};

/// Whether a report is limited to the category.
const SCOPES: &[(&str, bool)] = &[("all", false), ("category", true)];

const ONE_CLICK: &str = "one_click_unsubscribe";

pub(super) fn read(
    section: &mut Section<'_, '_>,
    kind: Option<Kind>,
    receipts: Option<&ReceiptsConfig>,
) -> Consent {
    let category = section.optional("category", |value| {
        let category = string(value)?;
        name(&category).map(|()| Arc::<str>::from(category))
    });
    let limits_complaints = section.optional("complaint_scope", choice(SCOPES)) == Some(true);
    let limits_stop = section.optional("stop_scope", choice(SCOPES)) == Some(true);
    let one_click = section.optional(ONE_CLICK, boolean) == Some(true);
    for (key, is_set, only_for) in [
        ("complaint_scope", limits_complaints, Kind::Email),
        ("stop_scope", limits_stop, Kind::Sms),
        (ONE_CLICK, one_click, Kind::Email),
    ] {
        if is_set && kind.is_some_and(|kind| kind != only_for) {
            section.error(
                key,
                format!("only applies to channels of kind \"{only_for}\""),
            );
        } else if is_set && !section.is_specified("category") {
            section.error(key, "needs a `category`, such as category = \"marketing\"");
        }
    }
    let receipts = receipts.filter(|receipts| one_click && receipts.url.scheme() == "https");
    if one_click && receipts.is_none() {
        section.error(
            ONE_CLICK,
            "needs a [receipts] section with an https:// `url`, which serves the links",
        );
    }
    Consent {
        category,
        limits_complaints,
        limits_stop,
        unsubscribe_url: receipts.map(|receipts| {
            let mut url = receipts.url.clone();
            url.set_path(&format!("{}/unsubscribe/", receipts.base_path()));
            url
        }),
    }
}

/// Reads `ignores_suppression`. No purpose can supply it, because `true` also overrides complaints and operators' entries.
pub(super) fn ignores_suppression(
    section: &mut Section<'_, '_>,
    purpose: Option<Purpose>,
    consent: &Consent,
) -> bool {
    const KEY: &str = "ignores_suppression";
    if purpose == Some(Purpose::Codes) && !section.has(KEY) {
        section.error(
            KEY,
            "is required with purpose = \"codes\": `true` sends codes to everyone on the suppression list, even after \
             a complaint or a bounce. With `false`, someone who has opted out, even of an offer, cannot log in",
        );
    }
    let ignores = section.optional(KEY, boolean) == Some(true);
    if ignores && purpose == Some(Purpose::Marketing) {
        section.error(
            KEY,
            "would send campaigns to people who have opted out: remove it. If this channel sends no marketing, change \
             its `purpose`",
        );
    } else if ignores && consent.unsubscribe_url.is_some() {
        section.error(ONE_CLICK, "would have no effect with `ignores_suppression`");
    }
    ignores
}

pub(super) fn stop_keywords(section: &mut Section<'_, '_>) -> Vec<String> {
    let keywords = section.optional("stop_keywords", |value| {
        one_or_more(value, |value| {
            let word = Keyword::words(&string(value)?);
            match Keyword::parse(&word) {
                Some(Keyword::Start) => Err(format!("{word} opts in, so it cannot opt out")),
                _ if word.is_empty() => Err("each keyword needs a letter or a digit".to_owned()),
                _ => Ok(word),
            }
        })
    });
    keywords.unwrap_or_default()
}

impl Channel {
    /// The category whose opt-outs apply, if any.
    #[must_use]
    pub fn suppression_category(&self) -> Option<&str> {
        self.suppression().and(self.consent.category.as_deref())
    }
}

impl Config {
    /// The consent settings of all channels.
    #[must_use]
    pub fn consent_rules(&self) -> ConsentRules {
        let channels = self.channels.iter().map(|channel| ChannelConsent {
            name: channel.name.clone(),
            kind: channel.kind,
            senders: (channel.providers.iter())
                .map(|provider| {
                    let from = channel.sender_at(provider);
                    (provider.name.clone(), from.map(str::to_owned))
                })
                .collect(),
            ignores_suppression: channel.ignores_suppression,
            is_marketing: channel.purpose == Some(Purpose::Marketing),
            has_secrets: channel.hide_content || channel.keep_content.is_some(),
            consent: channel.consent.clone(),
        });
        ConsentRules {
            channels: channels.collect(),
            stop_keywords: self.stop_keywords.clone(),
        }
    }
}
