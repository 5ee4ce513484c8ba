//! Text with embedded timestamps. Commands and JSON show it as a string in UTC; the console also shows local times.

use std::fmt;

use chrono::{DateTime, Utc};
use serde::{Serialize, Serializer};

use super::format;

/// Concatenates strings and [`RichText`] values.
#[macro_export]
macro_rules! text {
    ($($part:expr),+ $(,)?) => {
        $crate::rich_text::RichText::default()$(.then($part))+
    };
}
pub use text;

/// A sequence of fragments. The console shows what a fragment has between backticks as code, unless it is verbatim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RichText(Vec<Fragment>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Fragment {
    text: String,
    /// The value, if `text` is a formatted time.
    at: Option<DateTime<Utc>>,
    is_verbatim: bool,
    /// What the console shows instead of `text`.
    in_console: Option<String>,
}

impl RichText {
    /// Text that is or quotes someone else's, such as a key, an operator's reason or a provider's response.
    pub fn verbatim(text: impl Into<String>) -> Self {
        Self::fragment(text.into(), None, true)
    }

    /// A phrase that names a flag or a command, and its wording for the console, which has fields and buttons instead.
    pub fn by_interface(command_line: impl Into<String>, console: &str) -> Self {
        Self(vec![Fragment {
            text: command_line.into(),
            at: None,
            is_verbatim: false,
            in_console: Some(console.to_owned()),
        }])
    }

    /// "04:12:03 (12 min)".
    pub fn since(at: DateTime<Utc>, now: DateTime<Utc>) -> Self {
        Self::time(at, now).then(format!(" ({})", format::span(now - at)))
    }

    /// "04:12:03, 12 min ago" or "04:12:03, in 12 min".
    pub fn ago(at: DateTime<Utc>, now: DateTime<Utc>) -> Self {
        Self::time(at, now).then(match at > now {
            true => format!(", in {}", format::span(at - now)),
            false => format!(", {} ago", format::span(now - at)),
        })
    }

    /// "04:12:03", with the date unless it is today's.
    pub fn time(at: DateTime<Utc>, now: DateTime<Utc>) -> Self {
        Self::fragment(format::time(at, now), Some(at), true)
    }

    /// One string with the console's wording, for a notice that outlives its request.
    pub fn for_console(&self) -> String {
        let texts = self
            .0
            .iter()
            .map(|it| it.in_console.as_deref().unwrap_or(&it.text));
        texts.collect()
    }

    pub fn then(mut self, next: impl Into<Self>) -> Self {
        self.0.extend(next.into().0);
        self
    }

    fn fragment(text: String, at: Option<DateTime<Utc>>, is_verbatim: bool) -> Self {
        Self(vec![Fragment {
            text,
            at,
            is_verbatim,
            in_console: None,
        }])
    }
}

impl From<String> for RichText {
    fn from(text: String) -> Self {
        Self::fragment(text, None, false)
    }
}

impl From<&str> for RichText {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl fmt::Display for RichText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|it| f.write_str(&it.text))
    }
}

/// Templates receive the fragments; all other formats receive one string.
impl Serialize for RichText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match minijinja::value::serializing_for_value() {
            true => self.0.serialize(serializer),
            false => serializer.collect_str(self),
        }
    }
}
