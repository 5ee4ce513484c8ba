//! Finds notifications by a key that an operator typed, and names them so that they can be typed.

use uuid::Uuid;

use nuncio_domain::message::identity::{notification_id, notification_of};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

/// The row with this send key, followed by those with this key on one of the channels, and their copies. Each
/// interpretation is one id, so this is always an index lookup.
pub async fn find(ledger: &Ledger, key: &str, channels: &[&str]) -> Result<Vec<Row>, LedgerError> {
    let mut rows = match typed_id(key) {
        Some(id) => ledger.rows_by_id(vec![id]).await?,
        None => Vec::new(),
    };
    let ids = channels.iter().map(|channel| notification_id(channel, key));
    let ids: Vec<Uuid> = ids.collect();
    rows.extend(ledger.rows_with_copies(ids, usize::MAX).await?);
    Ok(rows)
}

/// The row that a send key names. `copy:ID:1` names the first copy of a list, whose own key and id are the message's.
pub fn typed_id(key: &str) -> Option<Uuid> {
    let first_copy = key
        .strip_prefix("copy:")
        .and_then(|it| it.strip_suffix(":1"));
    Uuid::try_parse(first_copy.unwrap_or(key))
        .ok()
        .map(notification_of)
}

/// [`format::handle`] for this row alone. The key or id of a list's first copy would cancel the whole message.
pub fn handle(row: &Row) -> String {
    if row.message_key.as_ref() == Some(&row.key) {
        format!("copy:{}:1", row.id)
    } else {
        format::handle(&row.key, row.id)
    }
}

/// The [`handle`], followed by the key that the application knows if that is another.
pub fn label(row: &Row) -> String {
    let handle = handle(row);
    match &row.message_key {
        Some(key) => format!("{handle} of {}", format::key(key)),
        None if handle == row.id.to_string() => format!("{handle} = {}", format::key(&row.key)),
        None => handle,
    }
}
