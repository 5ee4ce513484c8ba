//! Chooses a language's files, and its names and separators. Scripts and regions come from CLDR, the rest from glibc.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use pure_rust_locales::{Locale, locale_match};
use regex::{Captures, Regex};
use unic_langid::LanguageIdentifier;

/// The codes of a date format that print a name, with their flag. `%%` is matched so that it starts no code.
static NAME_CODES: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new("%%|%([-_0^#]?)(OB|[AaBbhp])").ok());

/// The codes that stand for a locale's whole date or time.
static LAYOUT_CODES: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new("%%|%[-_0^#]?[0-9]*([cxXr])").ok());

/// `de_AT.UTF-8` as `de-at`.
pub fn normalize_language(tag: &str) -> String {
    let tag = tag
        .trim()
        .split(['.', ',', ';', '@'])
        .next()
        .unwrap_or_default();
    tag.to_ascii_lowercase().replace('_', "-")
}

/// The key of `files` for a tag, or the empty default. Among those with its language and script, it prefers its region,
/// then a prefix of the tag, then the language's main region.
pub(super) fn closest<T>(tag: &str, files: &BTreeMap<String, T>) -> String {
    let Some(wanted) = expand(tag) else {
        return longest_prefix(tag, files);
    };
    let (tag, main) = (normalize_language(tag) + "-", in_main_region(&wanted));
    let related = files
        .keys()
        .filter_map(|name| Some((name, expand(name)?)))
        .filter(|(_, it)| (it.language, it.script) == (wanted.language, wanted.script));
    let best = related.rev().max_by_key(|(name, it)| {
        let prefix = tag.starts_with(&format!("{name}-")).then_some(name.len());
        (it.region == wanted.region, prefix, it.region == main.region)
    });
    best.map(|(name, _)| name.clone()).unwrap_or_default()
}

/// The choice of 0.5.0, which identity fields still read as `language`.
pub(super) fn longest_prefix<T>(tag: &str, files: &BTreeMap<String, T>) -> String {
    let mut language = normalize_language(tag);
    while !language.is_empty() && !files.contains_key(&language) {
        language.truncate(language.rfind('-').unwrap_or(0));
    }
    language
}

/// Adds the likely script and region: `zh-TW` becomes `zh-Hant-TW`.
fn expand(tag: &str) -> Option<LanguageIdentifier> {
    let normalized = normalize_language(tag);
    let subtags = Vec::from_iter(normalized.split('-').take(3));
    let mut prefixes = (1..=subtags.len())
        .rev()
        .map(|end| subtags[..end].join("-"));
    let mut expanded: LanguageIdentifier = prefixes.find_map(|prefix| prefix.parse().ok())?;
    if let Some((script, _)) = MODIFIERS.iter().find(|(_, it)| tag.ends_with(*it)) {
        expanded.script = script.parse().ok();
    }
    let has_language = !expanded.language.is_empty();
    expanded.maximize();
    has_language.then_some(expanded)
}

/// How glibc and POSIX name a script that is not a language's usual one.
const MODIFIERS: [(&str, &str); 3] = [
    ("Latn", "@latin"),
    ("Cyrl", "@cyrillic"),
    ("Deva", "@devanagari"),
];

fn in_main_region(tag: &LanguageIdentifier) -> LanguageIdentifier {
    let mut main = LanguageIdentifier::from_parts(tag.language, tag.script, None, &[]);
    main.maximize();
    main
}

/// The data for a tag: of its region, or else of its language's main region, and always in its script.
pub(super) fn locale(tag: &str) -> Option<Locale> {
    let wanted = expand(tag)?;
    // Norwegian is written as Bokmål unless a tag says otherwise.
    let language = match wanted.language.as_str() {
        "no" => "nb",
        other => other,
    };
    let has_script = |tag: &str| expand(tag).is_some_and(|it| it.script == wanted.script);
    let script = wanted.script?;
    let modifier = MODIFIERS.iter().find(|(it, _)| *it == script.as_str());
    let modifier = modifier
        .filter(|_| !has_script(language))
        .map_or("", |(_, modifier)| modifier);
    [wanted.region, in_main_region(&wanted).region]
        .into_iter()
        .flatten()
        .map(|region| format!("{language}_{region}{modifier}"))
        .filter(|name| has_script(name))
        .find_map(|name| name.parse().ok())
}

/// Whether a date format prints the name of a day or a month.
pub(super) fn has_names(format: &str) -> bool {
    let mut codes = NAME_CODES.iter().flat_map(|it| it.find_iter(format));
    codes.any(|code| !code.as_str().ends_with(['%', 'p']))
}

/// Replaces `%x`, `%X`, `%c` and `%r` with the locale's formats. Without a locale, dates are in ISO 8601.
pub(super) fn insert_layouts(format: &str, locale: Option<Locale>) -> String {
    let replace = |found: &Captures<'_>| {
        let layout = match (found.get(1).map(|code| code.as_str()), locale) {
            (Some("x"), None) => "%F",
            (Some("c"), None) => "%F %T",
            (None, _) | (_, None) => &found[0],
            (Some("x"), Some(locale)) => locale_match!(locale => LC_TIME::D_FMT),
            (Some("c"), Some(locale)) => locale_match!(locale => LC_TIME::D_T_FMT),
            (Some(code), Some(locale)) => Some(locale_match!(locale => LC_TIME::T_FMT_AMPM))
                .filter(|layout| code == "r" && !layout.is_empty())
                .unwrap_or(locale_match!(locale => LC_TIME::T_FMT)),
        };
        // Years are Gregorian, and digits are ASCII.
        layout.replace("%Ey", "%Y").replace("%O", "%")
    };
    let replaced = LAYOUT_CODES
        .as_ref()
        .map(|it| it.replace_all(format, replace));
    replaced.map_or_else(|| format.to_owned(), String::from)
}

/// Replaces the codes for names in a date format. `number` gives the date's value for a numeric code, such as `%m`.
pub(super) fn insert_names(
    format: &str,
    locale: Locale,
    number: impl Fn(&str) -> Option<usize>,
) -> String {
    let name = |code: &str| {
        let (weekday, month) = (number("%w")?, number("%m")?.checked_sub(1)?);
        let months = locale_match!(locale => LC_TIME::MON);
        let (names, index) = match code {
            "A" => (locale_match!(locale => LC_TIME::DAY), weekday),
            "a" => (locale_match!(locale => LC_TIME::ABDAY), weekday),
            "B" => (months, month),
            "OB" => (
                locale_match!(locale => LC_TIME::ALT_MON).unwrap_or(months),
                month,
            ),
            "p" => (locale_match!(locale => LC_TIME::AM_PM), number("%H")? / 12),
            _ => (locale_match!(locale => LC_TIME::ABMON), month),
        };
        // Some names are padded for columns. A language without AM and PM keeps the English ones.
        names
            .get(index)
            .map(|name| name.trim())
            .filter(|name| !name.is_empty())
    };
    let replace = |found: &Captures<'_>| match found.get(2).and_then(|code| name(code.as_str())) {
        Some(name) if &found[1] == "^" => name.to_uppercase(),
        Some(name) => name.to_owned(),
        None => found[0].to_owned(),
    };
    let replaced = NAME_CODES
        .as_ref()
        .map(|it| it.replace_all(format, replace));
    replaced.map_or_else(|| format.to_owned(), String::from)
}

/// How a locale writes amounts.
#[derive(PartialEq, Eq)]
pub(super) struct AmountFormat {
    pub point: &'static str,
    pub separator: &'static str,
    /// The digits in the last group, and in each before it: 3 and 2 in India.
    pub groups: [usize; 2],
}

impl AmountFormat {
    pub const ENGLISH: Self = Self {
        point: ".",
        separator: ",",
        groups: [3, 3],
    };

    pub fn of(locale: Locale) -> Self {
        let groups: &[i64] = locale_match!(locale => LC_MONETARY::MON_GROUPING);
        let size = |size: Option<&i64>| {
            size.and_then(|it| usize::try_from(*it).ok())
                .filter(|it| *it > 0)
        };
        let point = locale_match!(locale => LC_MONETARY::MON_DECIMAL_POINT);
        Self {
            point: if point.is_empty() { "." } else { point },
            separator: locale_match!(locale => LC_MONETARY::MON_THOUSANDS_SEP),
            groups: [groups.first(), groups.last()].map(|it| size(it).unwrap_or(3)),
        }
    }
}
