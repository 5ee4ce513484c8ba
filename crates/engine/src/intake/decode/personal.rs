//! Joins the messages that a rule has rendered for a list of objects into one message with personal copies.

use std::collections::HashSet;

use super::recipients::{check_count, check_stream, reject_shared_link};
use super::{DecodedMessage, Rejection};
use nuncio_config::Channel;
use nuncio_domain::message::copies::{Addressee, DroppedRecipient, Recipients};
use nuncio_domain::message::email_headers;

/// Takes each entry's position and message. An invalid entry is dropped, unless all are. If an address occurs twice, its
/// first valid entry counts.
pub(super) fn join(
    channel: &Channel,
    entries: impl Iterator<Item = (String, Result<DecodedMessage, Rejection>)>,
) -> Result<DecodedMessage, Rejection> {
    let (mut first, mut first_rejection) = (None, None);
    let (mut recipients, mut addresses, mut links) =
        (Recipients::default(), HashSet::new(), HashSet::new());
    for (field, decoded) in entries {
        let decoded = match decoded {
            Ok(decoded) => decoded,
            Err(rejection) => {
                let detail = format!("{field} is invalid: {}", rejection.detail);
                first_rejection.get_or_insert_with(|| Rejection {
                    detail: format!("no entry of the list is valid. {detail}"),
                    ..rejection
                });
                recipients.dropped.push(DroppedRecipient { field, detail });
                continue;
            }
        };
        let copy = &decoded.notification;
        if !addresses.insert(copy.to.to_ascii_lowercase()) {
            continue;
        }
        if let Some(link) = email_headers::find(&copy.content.headers, email_headers::UNSUBSCRIBE)
            && !links.insert(link.to_owned())
        {
            return reject_shared_link();
        }
        recipients.all.push(Addressee {
            address: copy.to.clone(),
            name: None,
            field: "to",
            personal: Some(Box::new(copy.clone())),
        });
        first.get_or_insert(decoded);
    }
    let Some(first) = first else {
        return Err(
            first_rejection.unwrap_or_else(|| Rejection::new("bad_recipient", "the list is empty"))
        );
    };
    check_count(recipients.all.len())?;
    check_stream(channel, &recipients, first.notification.stream.is_some())?;
    // Keys go by position, and a repeat may list the same recipients in another order.
    recipients
        .all
        .sort_by_key(|one| one.address.to_ascii_lowercase());
    Ok(DecodedMessage {
        recipients,
        ..first
    })
}
