//! The imports and helpers that vendor adapters share.

pub(super) use std::sync::Arc;
pub(super) use std::time::Duration;

pub(super) use serde::{Deserialize, Serialize};
pub(super) use uuid::Uuid;

pub(super) use super::meaning::{Meaning, explained};
pub(super) use super::smtp_reply::{self, enhanced_code};
pub(super) use super::status::{email_receipt, hard_bounce, inbound, scalar, status_receipt};
pub(super) use crate::attachments::{AttachmentLimits, Base64};
pub(super) use crate::base_url::BaseUrl;
pub(super) use crate::credentials::CredentialsFault;
pub(super) use crate::details::DetailLimits;
pub(super) use crate::email::EmailFeature;
pub(super) use crate::extra::{ExtraField, FieldShape, ValueRule};
pub(super) use crate::facts::{InboundTexts, SuppressionScope, ValidityLimits, VendorFacts};
pub(super) use crate::listing::LogListing;
pub(super) use crate::response::clean_id;
pub(super) use crate::service::Service;
pub(super) use crate::settings::{AdapterSetup, CommonSettings};
pub(super) use crate::{
    Adapter, Credentials, LookupQuery, LookupStep, Message, RenderError, Request, Response,
    WebhookAction, WebhookError, WebhookRequest,
};
pub(super) use nuncio_domain::evidence::capability::{Capability, Dedupe, Lookup, ReceiptSupport};
pub(super) use nuncio_domain::evidence::log_record::LogRecord;
pub(super) use nuncio_domain::evidence::receipt::{Delivery, FailureCause, Receipt, ReceiptScope};
pub(super) use nuncio_domain::evidence::scope_header::ScopeHeader;
pub(super) use nuncio_domain::gate::consent::InboundText;
pub(super) use nuncio_domain::message::notification::Kind;
pub(super) use nuncio_domain::sanitize::sanitize;
pub(super) use nuncio_domain::send::outcome::{Doubt, NotSent, Outcome};
pub(super) use nuncio_toml::{Section, values};

/// The name of the tag, variable or parameter that carries the send key.
pub(crate) const REFERENCE: &str = "ref";

/// The subtype of a bounce or complaint with which SES, and Resend on top of it, drop an email after an earlier one.
pub(super) const SUPPRESSION_LIST: &str = "OnAccountSuppressionList";

/// Receipts that carry the send key, if `enabled`. The first one is awaited for 15 minutes; each adapter says how soon
/// its vendor sends it.
pub(super) const fn receipts_by_reference(enabled: bool) -> ReceiptSupport {
    ReceiptSupport::by_reference(enabled, Duration::from_mins(15))
}

/// A service with neither an idempotency key nor a log to search.
pub(super) const fn receipts_only(has_receipts: bool) -> Capability {
    Capability {
        receipts: receipts_by_reference(has_receipts),
        ..Capability::NONE
    }
}

/// The send key as metadata: `{"ref": …}`.
#[derive(Deserialize, Serialize)]
pub(super) struct Reference {
    #[serde(rename = "ref")]
    pub(super) reference: Uuid,
}

impl Reference {
    /// Returns `None` for the metadata of other applications that use the same account.
    pub(super) fn parse(metadata: Option<serde_json::Value>) -> Option<Uuid> {
        Some(serde_json::from_value::<Self>(metadata?).ok()?.reference)
    }
}

/// The send key as a tag: `{"name": "ref", "value": …}`.
#[derive(Serialize)]
pub(super) struct ReferenceTag {
    name: &'static str,
    value: Uuid,
}

impl ReferenceTag {
    pub(super) fn new(value: Uuid) -> Self {
        let name = REFERENCE;
        Self { name, value }
    }
}
