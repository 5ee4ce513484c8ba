//! Inbound texts, and the keywords with which they opt out and in.

use std::ops::RangeInclusive;

use chrono::{DateTime, Utc};

use super::consent::ConsentRules;
use crate::recipient::without_rcs_prefix;

/// The keywords of the FCC's rule and of the major providers, and the usual German and Spanish ones, without spaces and
/// punctuation. None may be the answer to an everyday question.
const STOP_WORDS: &[&str] = &[
    "STOP",
    "STOPALL",
    "UNSUBSCRIBE",
    "CANCEL",
    "END",
    "QUIT",
    "REVOKE",
    "OPTOUT",
    "REMOVE",
    "ARRET",
    "ARRÊT",
    "TD",
    "STOPP",
    "ABMELDEN",
    "BAJA",
];

/// Without YES, which usually answers a question.
const START_WORDS: &[&str] = &["START", "UNSTOP"];

/// The keywords that also count at the start of a longer text. The others have everyday meanings, as in "Cancel 4711".
const LEADING_STOP_WORDS: &[&str] = &["STOP", "STOPALL", "UNSUBSCRIBE"];

/// The keywords that count anywhere in a text to a marketing number.
const EMBEDDED_STOP_WORDS: &[&str] = &["STOP", "STOPP", "STOPALL", "UNSUBSCRIBE"];

/// A hyphen is a break only with a space, unlike in "Stop-over".
const SENTENCE_BREAKS: &[char] = &[
    '.', ',', ';', '!', '?', '\n', '\r', '…', '–', '—', '。', '，', '！', '？',
];

/// The digits of a short code. Fewer are more likely a time or a count, as in "Stop 5".
const SHORT_CODE_DIGITS: RangeInclusive<usize> = 3..=8;

impl ConsentRules {
    /// The keyword of a text, which includes the configured ones and those that only begin it.
    pub(super) fn keyword(&self, inbound: &InboundText) -> Option<Keyword> {
        if inbound.keyword.is_some() || inbound.is_continuation {
            return inbound.keyword;
        }
        if self.is_configured_keyword(&Keyword::normalize(&inbound.text)) {
            return Some(Keyword::Stop);
        }
        let text = (inbound.text).trim_start_matches(|c: char| !c.is_alphanumeric());
        let sentence = text.split(SENTENCE_BREAKS).next()?.split(" - ").next()?;
        let sentence = sentence.trim_end();
        let before_code = sentence.trim_end_matches(|c: char| c.is_ascii_digit());
        let has_code = SHORT_CODE_DIGITS.contains(&(sentence.len() - before_code.len()));
        let word = Keyword::normalize(if has_code { before_code } else { sentence });
        let is_stop = LEADING_STOP_WORDS.contains(&&*word) || self.is_configured_keyword(&word);
        is_stop.then_some(Keyword::LeadingStop)
    }

    /// Whether a text has one of [`EMBEDDED_STOP_WORDS`] or a configured keyword as whole words.
    pub(super) fn has_stop_word(&self, text: &str) -> bool {
        let words = format!(" {} ", Keyword::words(text));
        let configured = self.stop_keywords.iter().map(String::as_str);
        configured
            .chain(EMBEDDED_STOP_WORDS.iter().copied())
            .any(|keyword| words.contains(&format!(" {keyword} ")))
    }

    fn is_configured_keyword(&self, normalized: &str) -> bool {
        self.stop_keywords
            .iter()
            .any(|keyword| Keyword::normalize(keyword) == normalized)
    }
}

/// An inbound text that changes consent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyword {
    /// Opts out.
    Stop,
    /// Opts out and says more, so it is a reply too.
    LeadingStop,
    /// Opts in again.
    Start,
}

impl Keyword {
    /// The keyword that makes up the whole text, ignoring case, spaces and punctuation.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let word = Self::normalize(text);
        if STOP_WORDS.contains(&&*word) {
            return Some(Self::Stop);
        }
        START_WORDS.contains(&&*word).then_some(Self::Start)
    }

    /// The letters and digits of a text, in upper case.
    #[must_use]
    pub fn normalize(text: &str) -> String {
        let letters = text.chars().filter(|c| c.is_alphanumeric());
        letters.flat_map(char::to_uppercase).collect()
    }

    /// The runs of letters and digits in a text, in upper case and separated by one space.
    #[must_use]
    pub fn words(text: &str) -> String {
        let words = text.split(|c: char| !c.is_alphanumeric());
        Vec::from_iter(words.filter(|word| !word.is_empty()).map(Self::normalize)).join(" ")
    }
}

/// A text that someone sent to one of our numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboundText {
    pub id: Option<String>,
    /// The sender's international number, with or without a plus sign.
    pub from: String,
    /// Our number.
    pub to: Option<String>,
    /// The messaging service that has the number, if the provider names one.
    pub service: Option<String>,
    pub text: String,
    /// The keyword that the adapter recognized. [`ConsentRules::interpret`] knows more.
    pub keyword: Option<Keyword>,
    /// It is a later part of a long text, so its first word may be from the middle of a sentence.
    pub is_continuation: bool,
    /// Its time in the provider's log, if it was read there instead of pushed.
    pub listed_at: Option<DateTime<Utc>>,
    /// The XML with which the provider expects it to be acknowledged.
    pub response_xml: Option<&'static str>,
}

impl InboundText {
    /// A text with the keyword that it consists of, if any.
    #[must_use]
    pub fn new(id: Option<&str>, from: &str, to: Option<&str>, text: &str) -> Self {
        Self {
            id: id.map(str::to_owned),
            from: without_rcs_prefix(from).to_owned(),
            to: to.map(str::to_owned),
            service: None,
            text: text.to_owned(),
            keyword: Keyword::parse(text),
            is_continuation: false,
            listed_at: None,
            response_xml: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyword_is_the_whole_text_in_any_case_and_punctuation() {
        let mut rng = fastrand::Rng::with_seed(7);
        for (words, keyword) in [(STOP_WORDS, Keyword::Stop), (START_WORDS, Keyword::Start)] {
            for word in words.repeat(20) {
                let mut text = String::new();
                for letter in word.chars() {
                    text.extend(rng.choice([" ", "", "", "-", "!\n"]));
                    match rng.bool() {
                        true => text.push(letter),
                        false => text.extend(letter.to_lowercase()),
                    }
                }
                assert_eq!(Keyword::parse(&text), Some(keyword), "{text:?}");
                assert_eq!(Keyword::parse(&format!("{text} order 7")), None, "{text:?}");
            }
        }
        assert_eq!([Keyword::parse(""), Keyword::parse("yes")], [None, None]);
    }

    #[test]
    fn stop_also_counts_before_a_sentence_break_or_a_short_code() {
        let rules = ConsentRules {
            stop_keywords: vec!["STOPP".into(), "BAJA".into(), "NO MÁS".into()],
            ..ConsentRules::default()
        };
        let (stop, leading) = (Some(Keyword::Stop), Some(Keyword::LeadingStop));
        for (texts, expected) in [
            ("stop.|Stopp| ¡baja! |Cancel|Nomás", stop),
            ("Stop. Thank you|STOP 12345|stop36111|Stop, please", leading),
            ("Unsubscribe\nAnn|Stop - thanks|¡Baja! Gracias", leading),
            ("Stopp 4711. Danke|Stop all. Now", leading),
            ("Stop by at 5|Cancel 4711|Cancel. Thanks|Stop 5", None),
            (
                "Stop-over in Rome|Stop 10.30|Stop by 1230|Stop 2079460018",
                None,
            ),
            (
                "Please stop|Don't stop. Thanks|Stopped. Why?|Bajar||...",
                None,
            ),
            ("Start. Thank you|START 12345", None),
            ("Start!", Some(Keyword::Start)),
        ] {
            for text in texts.split('|') {
                let inbound = InboundText::new(None, "+15550001", None, text);
                assert_eq!(rules.keyword(&inbound), expected, "{text:?}");
            }
        }
        let mut part = InboundText::new(None, "+15550001", None, "stop. See you there");
        part.is_continuation = true;
        assert_eq!(rules.keyword(&part), None);
        let unconfigured = InboundText::new(None, "+15550001", None, "No más");
        assert_eq!(ConsentRules::default().keyword(&unconfigured), None);
    }
}
