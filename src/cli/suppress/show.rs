//! The text of `nuncio suppress show` and `list`.

use super::in_category;
use nuncio_ledger::suppression::{SuppressionEntry, SuppressionGroup};
use nuncio_ops::suppress::{SuppressionStatus, describe_reason};
use nuncio_output::format;
use nuncio_output::table::{indented, table};

pub(super) fn format_status(status: &SuppressionStatus, category: Option<&str>) -> String {
    let list = format!("on the suppression list for {}", status.kind);
    let verdict = match (status.suppressed, status.categories.is_empty()) {
        (true, _) => format!("is {list}{}", in_category(category)),
        (false, true) => format!("is not {list}{}", in_category(category)),
        (false, false) => format!("is {list} only in these categories, and gets other messages"),
    };
    let entries: String = status.entries.iter().map(format_entry).collect();
    format!("{} {verdict}.\n{entries}", status.to)
}

pub(in crate::cli) fn format_entry(entry: &SuppressionEntry) -> String {
    let since = format::ago(entry.since, entry.now);
    let (by, detail) = (
        format::name(&entry.told_by),
        format::text(&entry.detail, ""),
    );
    let added = format!(
        "{}{}, according to {by}: {detail}.",
        describe_reason(&entry.reason),
        in_category(entry.category.as_deref())
    );
    match entry.until {
        None => format!("  since {since}: {added}\n"),
        Some(until) => format!(
            "  from {since}: {added}\n  until {}: removed by {}: {}.\n",
            format::ago(until, entry.now),
            format::name(entry.removed_by.as_deref().unwrap_or_default()),
            format::text(entry.why_removed.as_deref().unwrap_or_default(), ""),
        ),
    }
}

pub(super) fn format_groups(groups: &[SuppressionGroup]) -> String {
    if groups.is_empty() {
        return "The suppression list is empty.\n".to_owned();
    }
    let mut table = table([
        "KIND",
        "REASON",
        "SOURCE",
        "RECIPIENTS",
        "FIRST (UTC)",
        "LAST (UTC)",
    ]);
    for group in groups {
        table.add_row([
            group.kind.clone() + &in_category(group.category.as_deref()),
            describe_reason(&group.reason).to_owned(),
            format::name(&group.told_by),
            group.people.to_string(),
            format::time(group.first, group.now),
            format::since(group.last, group.now),
        ]);
    }
    indented(&table) + "\nFor one recipient: nuncio suppress show TO\n"
}
