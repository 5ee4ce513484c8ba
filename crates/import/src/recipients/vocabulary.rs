//! The words that a heading about consent may have. Any other word could reverse its meaning.

/// Words that leave the meaning of a term such as `subscribed` or `opt_out` unchanged.
#[rustfmt::skip]
const NEUTRAL_WORDS: &[&str] = &[
    // Grammar, the plural, and the suffix of Salesforce's custom fields.
    "is", "has", "was", "of", "from", "to", "for", "at", "on", "by", "all", "am", "vom", "s", "c",
    // Who.
    "user", "customer", "client", "contact", "member", "person", "lead", "recipient", "subscriber", "profile",
    "account",
    // The medium.
    "email", "mail", "mailing", "sms", "mms", "text", "message", "messaging", "phone", "mobile", "call", "fax", "push",
    "whatsapp", "address",
    // The subject. HubSpot's default subscriptions include "One to One".
    "marketing", "news", "newsletter", "promo", "promotion", "promotional", "offer", "campaign", "bulk",
    "transactional", "notification", "update", "communication", "information", "service", "sales", "onetoone", "list",
    "subscription", "receive", "werbung",
    // The record.
    "consent", "einwilligung", "given", "erteilt", "status", "state", "flag", "gdpr", "global", "globally", "hard",
    "soft", "back", "spam",
    // Its time.
    "date", "time", "timestamp", "datum", "utc", "last", "created", "updated",
];

/// Whether a squashed heading consists of `term` and neutral words. A second term, as in `opt_out_revoked`, is not neutral.
pub(super) fn is_plain_heading(heading: &str, term: &str) -> bool {
    heading
        .split_once(term)
        .is_some_and(|(before, after)| is_neutral(before) && is_neutral(after))
}

/// Headings such as `SMSOPTOUT` do not mark their words, so every way to split the text is tried.
fn is_neutral(text: &str) -> bool {
    let text = text.as_bytes();
    let mut is_boundary = vec![true];
    for end in 1..=text.len() {
        let ends_word = NEUTRAL_WORDS
            .iter()
            .any(|word| text[..end].ends_with(word.as_bytes()) && is_boundary[end - word.len()]);
        is_boundary.push(ends_word);
    }
    is_boundary[text.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_unknown_word_anywhere_makes_a_heading_unknown() {
        let mut random = fastrand::Rng::with_seed(1);
        for unknown in [
            "no", "not", "non", "un", "off", "less", "withheld", "refusé", "revoked",
        ]
        .repeat(50)
        {
            let mut words = vec!["optout"];
            for _ in 0..random.usize(..5) {
                words.push(NEUTRAL_WORDS[random.usize(..NEUTRAL_WORDS.len())]);
            }
            random.shuffle(&mut words);
            assert!(is_plain_heading(&words.concat(), "optout"), "{words:?}");
            words.insert(random.usize(..=words.len()), unknown);
            assert!(!is_plain_heading(&words.concat(), "optout"), "{words:?}");
        }
    }
}
