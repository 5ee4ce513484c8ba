//! What a vendor documents about its accounts. The configuration, `nuncio init` and `nuncio check` rely on it.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::details::DetailLimits;
use super::extra::ExtraField;
use super::listing::{ExportCells, ExportedStatus};
use nuncio_domain::evidence::log_record::LogRecord;

/// The facts about one vendor, which its adapter states.
pub struct VendorFacts {
    /// The required keys of its table, as `nuncio init` writes them.
    pub example: &'static str,
    /// Whether its adapter has a [`super::listing::LogListing`]. A command that lacks the secrets has no adapter to ask.
    pub is_listable: bool,
    /// Whether it charges for a listing.
    pub is_listing_paid: bool,
    /// The default `lookup_concurrency`, if reads and sends share a limit on concurrent requests.
    pub lookup_concurrency: Option<usize>,
    /// Corrects a record from its export to what its listing would return for that message.
    pub read_export: fn(&mut LogRecord, &ExportCells<'_>) -> ExportedStatus,
    /// How long an accepted message may wait before its export dates it as sent.
    pub max_queue_wait: Duration,
    /// Whether the key `settle` sets the delay of its log.
    pub has_settle_key: bool,
    /// The key that turns on deduplication, if that is optional.
    pub dedupe_key: Option<&'static str>,
    /// It repeats a finished 2xx or 4xx for the same send key, and a 4xx even after the cause has ended.
    pub stores_responses: bool,
    /// It takes MIME with a separate envelope, and so has every [`super::email::EmailFeature`].
    pub sends_mime: bool,
    pub details: DetailLimits,
    /// Why one-click unsubscribe links may not work, and the remedy.
    pub one_click_caveat: Option<&'static str>,
    /// `None` if a request cannot limit how long the vendor tries to deliver.
    pub validity: Option<ValidityLimits>,
    /// The error codes with which a receipt reports that the validity ran out.
    pub expiry_codes: &'static [&'static str],
    /// Whether a refusal with this code and text is for the limits of the account, such as a trial or a country that
    /// is not enabled. Never true for an opt-out, a fraud or spam guard, or an invalid recipient.
    pub is_account_limit: fn(&str, &str) -> bool,
    /// Whether a logged failure with this code is the whole account's, as when credit has run out.
    pub is_account_failure: fn(&str) -> bool,
    /// The error codes with which it throttles the whole account, and never a single sender.
    pub account_throttling_codes: &'static [&'static str],
    pub suppression: SuppressionScope,
    pub inbound_texts: InboundTexts,
    /// The permission that the credentials test needs, besides that to send.
    pub test_permission: Option<&'static str>,
    /// The permission without which it denies the emails of a channel with `tracking = false`.
    pub untracked_permission: Option<&'static str>,
    /// The keys that `extra` permits.
    pub extra_fields: &'static [ExtraField],
}

impl VendorFacts {
    /// Nothing is known.
    pub const NONE: Self = Self {
        example: "",
        is_listable: false,
        is_listing_paid: false,
        lookup_concurrency: None,
        read_export: |_, _| ExportedStatus::Unknown,
        max_queue_wait: Duration::ZERO,
        has_settle_key: true,
        dedupe_key: None,
        stores_responses: false,
        sends_mime: false,
        details: DetailLimits::NONE,
        one_click_caveat: None,
        validity: None,
        expiry_codes: &[],
        is_account_limit: |_, _| false,
        is_account_failure: |_| false,
        account_throttling_codes: &[],
        suppression: SuppressionScope::Unknown,
        inbound_texts: InboundTexts::Unsupported,
        test_permission: None,
        untracked_permission: None,
        extra_fields: &[],
    };
}

/// What an entry on the vendor's own suppression list blocks, whatever `ignores_suppression` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuppressionScope {
    Unknown,
    /// Every message of the account. No setting separates channels.
    Account,
    /// The messages of one sender.
    Sender,
    /// The messages of all senders that the account has assigned to one list.
    SenderList,
    /// The messages of the domain that this key of the provider names.
    Domain {
        key: &'static str,
    },
    /// The messages of the stream that this key names. Other credentials have other streams.
    Stream {
        key: &'static str,
        default: &'static str,
        /// The stream for campaigns, which the default one does not permit.
        bulk: &'static str,
    },
}

/// How nuncio can learn of an SMS such as STOP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InboundTexts {
    Unsupported,
    Webhook,
    WebhookOrLog,
}

/// The values of `validity` that a vendor takes, in seconds. It is a constant, because the time left until `expires_at`
/// would change the request's bytes between attempts.
pub struct ValidityLimits {
    pub allowed: RangeInclusive<u64>,
    /// The vendor advises against less.
    pub advised_min: u64,
}

impl ValidityLimits {
    /// For a vendor that gives no advice.
    pub(super) const fn between(min: u64, max: u64) -> Self {
        Self {
            allowed: min..=max,
            advised_min: min,
        }
    }

    /// Returns the whole seconds of an allowed value.
    pub fn check(&self, validity: Duration) -> Result<u64, String> {
        let seconds = validity.as_secs();
        if self.allowed.contains(&seconds) {
            return Ok(seconds);
        }
        let (min, max) = (self.allowed.start(), self.allowed.end());
        Err(format!("expected {min} to {max} seconds, found {seconds}"))
    }
}
