//! How a configured listing gets from one page to the next. It ends only where the response shows that it has.

use minijinja::Value;
use sha2::{Digest, Sha256};

use super::call::ConfiguredRequest;
use super::conditions::ParsedResponse;
use super::extract::Extractor;
use nuncio_toml::{Section, values};

/// The paging scheme, which follows from the variable that the request uses.
pub(super) enum Paging {
    /// One page is all there is.
    None,
    /// `{{ cursor }}`, taken from the previous response.
    Cursor(Extractor),
    /// `{{ page }}`, from 1.
    Page,
    /// `{{ offset }}`, from 0.
    Offset,
}

/// What paging needs to know about a page.
pub(super) struct PageSummary<'a> {
    pub(super) response: &'a ParsedResponse<'a>,
    /// All its records, readable or not.
    pub(super) records: &'a [&'a serde_json::Value],
    pub(super) is_full: bool,
    /// Whether `complete` matches, if it is configured.
    pub(super) is_last: Option<bool>,
}

/// What follows a page.
pub(super) enum NextPage {
    At(String),
    End,
    /// There may be more records, but no way to request them.
    Unreachable,
}

const REPEATED_PAGE: &str =
    "the gateway returned the same page again: check the paging parameter in `listing`";

impl Paging {
    /// Reads `next`, and checks it against the request.
    pub(super) fn read(
        section: &mut Section<'_, '_>,
        call: Option<&ConfiguredRequest>,
    ) -> Option<Self> {
        let next = section.optional("next", |value| Extractor::parse(&values::string(value)?));
        let call = call?;
        let used = ["cursor", "page", "offset"].map(|name| call.reads(&[name]));
        let (key, error) = match (used, section.is_specified("next")) {
            ([false, false, false], false) => return Some(Self::None),
            ([true, false, false], true) => return next.map(Self::Cursor),
            ([false, true, false], false) => return Some(Self::Page),
            ([false, false, true], false) => return Some(Self::Offset),
            ([true, false, false], false) => {
                ("next", "is missing: {{ cursor }} takes its value from it")
            }
            ([false, ..], true) => ("next", "has no effect unless the request uses {{ cursor }}"),
            _ => (
                "url",
                "use only one of {{ cursor }}, {{ page }} and {{ offset }}",
            ),
        };
        section.error(key, error);
        None
    }

    /// The template variable for the page at `cursor`.
    pub(super) fn variable(&self, cursor: Option<&str>) -> Result<(&'static str, Value), String> {
        Ok(match self {
            Self::None | Self::Cursor(_) => ("cursor", cursor.map_or(Value::from(()), Value::from)),
            Self::Page => ("page", Value::from(position(cursor)?.0.saturating_add(1))),
            Self::Offset => ("offset", Value::from(position(cursor)?.0)),
        })
    }

    /// What follows the page at `cursor`.
    pub(super) fn next(
        &self,
        cursor: Option<&str>,
        page: &PageSummary<'_>,
    ) -> Result<NextPage, String> {
        if page.is_last == Some(true) {
            return Ok(NextPage::End);
        }
        let end = |is_certain: bool| match is_certain && page.is_last.is_none() {
            true => NextPage::End,
            false => NextPage::Unreachable,
        };
        let step = match self {
            Self::None => return Ok(end(!page.is_full)),
            Self::Cursor(field) => {
                return match field.from(page.response) {
                    Some(next) if Some(&*next) != cursor => Ok(NextPage::At(next)),
                    Some(_) if page.records.is_empty() => Ok(end(true)),
                    Some(_) => Err(REPEATED_PAGE.into()),
                    // A full page without the field suggests that `next` names the wrong one.
                    None => Ok(end(!page.is_full || field.is_present(page.response))),
                };
            }
            // A short page is not the end, because a gateway may lower the page size silently.
            Self::Page | Self::Offset if page.records.is_empty() => return Ok(end(true)),
            Self::Page => 1,
            Self::Offset => page.records.len() as u64,
        };
        let (skipped, previous) = position(cursor)?;
        let digest = Sha256::digest(serde_json::to_vec(page.records).unwrap_or_default());
        let digest = hex::encode(&digest[..8]);
        if digest == previous {
            return Err(REPEATED_PAGE.into());
        }
        Ok(NextPage::At(format!(
            "{}:{digest}",
            skipped.saturating_add(step)
        )))
    }
}

/// Splits a numeric cursor into the pages or records to skip, and the digest of the previous page. The digest reveals a
/// gateway that ignores the parameter, whose listing would never end.
fn position(cursor: Option<&str>) -> Result<(u64, &str), String> {
    let Some(cursor) = cursor else {
        return Ok((0, ""));
    };
    let parts = cursor.split_once(':');
    let parsed = parts.and_then(|(skipped, digest)| Some((skipped.parse().ok()?, digest)));
    parsed.ok_or_else(|| "the cursor does not match the configured paging".into())
}
