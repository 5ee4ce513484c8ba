//! Looks up the keys of a [key file](nuncio_import::keys) in the ledger.

use std::collections::{BTreeSet, HashMap, HashSet};

use uuid::Uuid;

use super::OpsError;
use super::lookup::typed_id;
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::identity::notification_id;
use nuncio_import::keys::{KeyColumn, KeyFile, KnownKeys, may_be_heading, spellings};
use nuncio_import::sheet::rows::is_rounded;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::{agree, format, plural};

/// Cells per query.
pub const BATCH_SIZE: usize = 10_000;

/// Unmatched lines listed in the warning.
const MAX_LISTED_LINES: usize = 5;

/// What the keys of a file select.
#[derive(Default)]
pub struct KeyMatches {
    pub ids: Vec<Uuid>,
    /// All its keys, for messages that are not in the ledger.
    pub keys: HashSet<String>,
    /// The line number and cell of each row that matches nothing, including a heading.
    pub unmatched: Vec<(u64, String)>,
    /// The line number of its first row.
    pub first_line: u64,
    /// The ids of the emails from SMTP that it names by key or id, and that can still get recipients.
    pub envelopes: BTreeSet<Uuid>,
    /// About lines that match nothing or are skipped, and copies that are left out.
    pub warning: Option<String>,
}

/// Finds the notifications whose keys or send keys are in a file.
#[nuncio_runtime::boxed]
pub async fn find_ids(
    name: &str,
    file: KeyFile,
    channel: Option<&str>,
    with_copies: bool,
    ledger: &Ledger,
    names: &ConfiguredNames,
) -> Result<KeyMatches, OpsError> {
    let channels = match channel {
        Some(channel) => vec![channel.to_owned()],
        None => {
            let (mut channels, _) = ledger.known_names(None).await?;
            channels.extend(names.channel_names());
            channels.sort();
            channels.dedup();
            channels
        }
    };
    let index = KeyLookup {
        ledger,
        channels,
        with_copies,
    };
    let (known, _) = index.look_up(&Vec::from_iter(&file.sample())).await?;
    let KeyColumn { rows: keys, titles } = file
        .keys(&known)
        .map_err(|error| OpsError::Usage(format!("{name}: {error}")))?;
    let (known, envelopes) = index
        .look_up(&Vec::from_iter(keys.iter().map(|(_, key)| key)))
        .await?;
    let mut found = BTreeSet::new();
    let mut unknown = Vec::new();
    for (position, (line, key)) in keys.iter().enumerate() {
        match known.get(key) {
            Some(ids) => found.extend(ids),
            None if position == 0 && keys.len() > 1 && may_be_heading(key) => {}
            None => unknown.push((*line, &**key)),
        }
    }
    let mut warnings = Vec::from_iter(describe_unknown(&unknown, found.len(), channel));
    if titles > 0 {
        let rows = plural(titles, "row");
        warnings.push(format!("skipped {rows} above the heading \"key\""));
    }
    let ids: Vec<Uuid> = found.iter().copied().collect();
    if !with_copies {
        let copies = ledger.copies_of(&ids, usize::MAX).await?;
        if let others @ 1.. = copies.iter().filter(|(_, id)| !found.contains(id)).count() {
            warnings.push(format!(
                "a message's key selects only its first copy here. Copies not selected: {others}; \
                 `nuncio list --keys` shows their keys"
            ));
        }
    }
    let warning = (!warnings.is_empty()).then(|| warnings.join(". "));
    Ok(KeyMatches {
        ids,
        first_line: keys.first().map_or(0, |(line, _)| *line),
        keys: keys
            .iter()
            .flat_map(|(_, cell)| spellings(cell))
            .map(str::to_owned)
            .collect(),
        unmatched: keys
            .into_iter()
            .filter(|(_, cell)| !known.contains_key(cell))
            .collect(),
        envelopes,
        warning,
    })
}

/// Looks up keys on these channels.
struct KeyLookup<'l> {
    ledger: &'l Ledger,
    channels: Vec<String>,
    with_copies: bool,
}

impl KeyLookup<'_> {
    /// Also returns [`KeyMatches::envelopes`].
    async fn look_up(&self, texts: &[&String]) -> Result<(KnownKeys, BTreeSet<Uuid>), LedgerError> {
        let (mut known, mut envelopes) = (KnownKeys::new(), BTreeSet::new());
        for some in texts.chunks(BATCH_SIZE) {
            let ids = some.iter().flat_map(|text| self.candidates(text)).flatten();
            let mut ids: Vec<Uuid> = ids.collect();
            let mut copies: HashMap<Uuid, Vec<Uuid>> = HashMap::new();
            let mut named = HashMap::new();
            if self.with_copies {
                let typed = Vec::from_iter(
                    some.iter()
                        .filter_map(|text| Uuid::try_parse(text.trim()).ok()),
                );
                named = self.ledger.messages_named_by(&typed).await?;
                ids.extend(named.values());
                // A message that is named twice would have its first copy twice.
                ids.sort_unstable();
                ids.dedup();
                for (message, copy) in self.ledger.copies_of(&ids, usize::MAX).await? {
                    copies.entry(message).or_default().push(copy);
                    ids.push(copy);
                }
            }
            let channels = self.ledger.channels_of(&ids).await?;
            let exists = |id: &Uuid| {
                let channel = channels.get(id);
                channel.is_some_and(|channel| self.channels.contains(channel))
            };
            for text in some {
                let mut candidates = self.candidates(text);
                let found = candidates.find_map(|mut ids| {
                    // A message's id stands for its key. Any other send key names one copy.
                    let first = ids.first().copied();
                    let plain_id = Uuid::try_parse(text.trim())
                        .ok()
                        .filter(|id| first == Some(*id));
                    if self.with_copies && (plain_id.is_some() || first != typed_id(text.trim())) {
                        if let Some(message) = plain_id.and_then(|id| named.get(&id)) {
                            ids = vec![*message];
                        }
                        let is_envelope =
                            |id: &&Uuid| copies.get(*id).is_some_and(|all| !all.contains(id));
                        envelopes.extend(ids.iter().filter(is_envelope).copied());
                        let all = ids.iter().filter_map(|id| copies.get(id)).flatten();
                        ids = all.copied().collect();
                    }
                    ids.retain(exists);
                    (!ids.is_empty()).then_some(ids)
                });
                if let Some(ids) = found {
                    known.insert((*text).clone(), ids);
                }
            }
        }
        Ok((known, envelopes))
    }

    /// The ids that a cell may identify, most likely first. Whitespace may belong to the key or to the file.
    fn candidates(&self, cell: &str) -> impl Iterator<Item = Vec<Uuid>> {
        let variants = spellings(cell);
        let send_key = typed_id(variants[2]);
        let by_key = variants.map(|key| {
            let ids = self.channels.iter();
            ids.map(|channel| notification_id(channel, key)).collect()
        });
        by_key.into_iter().chain(send_key.map(|id| vec![id]))
    }
}

fn describe_unknown(
    unknown: &[(u64, &str)],
    found: usize,
    channel: Option<&str>,
) -> Option<String> {
    let (first, _) = unknown.first()?;
    let on = channel.map_or(String::new(), |name| format!(" on {}", format::name(name)));
    let mut warning = match unknown.len() {
        1 => format!("line {first} matches no notification{on}"),
        count => {
            let lines = unknown
                .iter()
                .take(MAX_LISTED_LINES)
                .map(|(line, _)| line.to_string());
            let more = if count > MAX_LISTED_LINES {
                ", …"
            } else {
                ""
            };
            let lines: Vec<String> = lines.collect();
            let lines = lines.join(", ");
            format!("{count} lines match no notification{on}: {lines}{more}")
        }
    };
    let (found, verb) = (
        plural(found, "notification"),
        agree(found, "matches", "match"),
    );
    warning += &format!("; {found} {verb} the other lines");
    if unknown.iter().any(|(_, cell)| is_rounded(cell.trim())) {
        warning += ". A spreadsheet has rounded some (4.42E+11): export the column as text, or use the original";
    }
    Some(warning)
}
