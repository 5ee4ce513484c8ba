//! Whether a record that belongs to no notification could be a certain message after all, because the provider has
//! rewritten either its recipient or its text. Unlike the other rules, this errs towards yes: it only prevents a resend.

use super::text::{ComparableText, TextMatch};

/// Providers rewrite the prefixes of a number, as from +52 to +521, and keep this many digits at its end.
const STABLE_DIGITS: usize = 8;

/// The recipient and text of a message or a record. Each is `None` if it is missing, redacted or unreadable.
pub struct Likeness {
    recipient: Option<String>,
    text: Option<ComparableText>,
}

impl Likeness {
    /// The `text` of an email is its subject.
    #[must_use]
    pub fn new(recipient: Option<&str>, text: Option<&str>) -> Self {
        Self {
            recipient: recipient.and_then(stable_recipient),
            text: text.and_then(readable_text),
        }
    }

    /// Whether this record could be that `message`.
    #[must_use]
    pub fn could_be(&self, message: &Self) -> bool {
        let recipients = self.recipient.as_ref().zip(message.recipient.as_ref());
        recipients.is_none_or(|(logged, ours)| logged == ours)
            || TextMatch::of(message.text.as_ref(), self.text.as_ref()) != TextMatch::Different
    }
}

/// The part of a recipient that providers do not rewrite. `None` if it is redacted or unreadable.
#[must_use]
pub fn stable_recipient(recipient: &str) -> Option<String> {
    if recipient.contains('@') {
        return (!recipient.contains('*')).then(|| recipient.to_lowercase());
    }
    // It may have a prefix such as `whatsapp:`.
    let number = recipient.rsplit(':').next()?;
    let digits = number.replace(['+', ' ', '-', '(', ')'], "");
    let is_number = digits.len() >= STABLE_DIGITS && digits.bytes().all(|it| it.is_ascii_digit());
    is_number.then(|| digits[digits.len() - STABLE_DIGITS..].to_owned())
}

fn readable_text(text: &str) -> Option<ComparableText> {
    if text.contains("***") || text.contains('\u{fffd}') {
        return None;
    }
    // A provider may both replace apostrophes and add a footer.
    ComparableText::new(&text.replace(['\'', '\u{2bc}'], " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_ruled_out_only_by_another_recipient_and_another_text() {
        let message = Likeness::new(Some("+525512345678"), Some("Don’t miss offer 1"));
        let (stranger, other) = (Some("+525587654321"), Some("Your invoice"));
        for (to, text, expected) in [
            (stranger, other, false),
            (stranger, Some("Don't miss offer 12"), false),
            (stranger, Some("Don't miss"), false),
            (Some("whatsapp:+525587654321"), other, false),
            (Some("ann@example.com"), other, false),
            (Some("+525512345678"), other, true),
            (Some("+5215512345678"), other, true),
            (Some("+52558765XXXX"), other, true),
            (Some("a***@example.com"), other, true),
            (None, other, true),
            (stranger, Some("Shop: Don't miss offer 1. Reply STOP"), true),
            (stranger, Some("Don't mi..."), true),
            (stranger, Some("Don't miss offer ****"), true),
            (stranger, Some("[REDACTED]"), true),
            (stranger, Some(""), true),
            (stranger, None, true),
        ] {
            let record = Likeness::new(to, text);
            assert_eq!(record.could_be(&message), expected, "{to:?} {text:?}");
        }
    }
}
