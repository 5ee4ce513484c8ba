//! `[providers.NAME]`: the settings that all providers share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use url::Url;

use super::extra::ExtraValues;
use super::facts::{InboundTexts, VendorFacts};
use super::listing::ReconcileSchedule;
use super::read_slots::ReadSlots;
use super::template::{RequestTemplate, as_json};
use super::{Adapter, Provider, ProviderOverride, SERVICES};
use nuncio_domain::duration::format_duration;
use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::limit::rate::Rate;
use nuncio_domain::message::attachment::parse_size;
use nuncio_domain::message::copies::PrivateCopies;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::mailbox;
use nuncio_domain::recipient::regions::Regions;
use nuncio_domain::stored_text::{NO_SCOPE, UNKNOWN_SCOPE};
use nuncio_toml::values::{
    boolean, choice, duration, integer, line, name as check_name, one_or_more, rate, regions,
    string,
};
use nuncio_toml::{self as section, ConfigErrors, KeyLocation, ParseContext, Section};

/// What is known about a provider without its secrets. A [`Provider`] adds those.
#[derive(Clone)]
pub struct ProviderSettings {
    /// Its name in the configuration.
    pub name: Arc<str>,
    /// The name of its service. Empty only in an invalid file, like `carries`.
    pub kind: &'static str,
    /// The kinds of channel that it supports.
    pub carries: &'static [Kind],
    pub facts: &'static VendorFacts,
    /// `None` if it could not be read.
    pub capability: Option<Capability>,
    /// Whether its log can be listed.
    pub is_listable: bool,
    /// Whether it charges for a listing.
    pub is_listing_paid: bool,
    /// How long its listing may lag. Without the secrets this is an estimate, so it only serves to tell operators.
    pub listing_settle: Duration,
    /// Whether it has a `receipts` key.
    pub has_receipts: bool,
    /// The timeout of one request, from connecting to the last byte of the response.
    pub request_timeout: Duration,
    /// Whether the file sets `request_timeout`. If not, its channels decide the default.
    pub has_explicit_timeout: bool,
    /// The account's rate limit, across all workers.
    pub rate: Option<Rate>,
    pub trust_absence: AbsenceTrust,
    /// When `nuncio run` reconciles its log, if at all.
    pub reconcile: Option<ReconcileSchedule>,
    /// See [`ProviderSettings::resends_absent`].
    pub resend_absent: bool,
    /// The senders of other applications on its account.
    pub other_senders: Arc<[String]>,
    /// The senders that both nuncio and another application use.
    pub shared_senders: Arc<[String]>,
    /// Whether it accepts email addresses with non-ASCII local parts.
    pub smtputf8: bool,
    /// The regions that it sends SMS to. `None`: all.
    pub regions: Option<Regions>,
    /// Its default sender, which replaces the channel's unless that is for this provider.
    pub from: Option<String>,
    /// How long it may try to deliver a message, in seconds, unless the channel says otherwise.
    pub validity: Option<u64>,
    /// Overrides the service's size limit for emails with attachments, in bytes.
    pub max_email_size: Option<usize>,
    /// Whether its emails have an `Auto-Submitted` header. Those of the first release did not.
    pub auto_submitted: bool,
}

impl ProviderSettings {
    /// The timeout of a request that sends nothing, such as a lookup, and the basis of the time to connect. Giving up on
    /// these leaves no doubt, so a longer default for sends does not apply to them.
    #[must_use]
    pub const fn query_timeout(&self) -> Duration {
        if self.has_explicit_timeout {
            self.request_timeout
        } else {
            REQUEST_TIMEOUT
        }
    }

    /// Whether the resolver [resends what its listing lacks](nuncio_domain::evidence::absent_resend).
    #[must_use]
    pub fn resends_absent(&self) -> bool {
        self.resend_absent && self.trust_absence != AbsenceTrust::Never
    }

    /// Whether continuous reconciliation finds its STOP replies.
    #[must_use]
    pub fn has_opt_outs_reconciled(&self) -> bool {
        self.facts.inbound_texts == InboundTexts::WebhookOrLog && self.reconcile.is_some()
    }

    /// Whether the resolver lists its log after a gap in the ledger.
    #[must_use]
    pub fn is_listed_after_gap(&self) -> bool {
        self.has_free_listing() || self.is_listable && self.resends_absent()
    }

    /// Whether its log can be listed at no cost, and so as often as a gap needs.
    #[must_use]
    pub const fn has_free_listing(&self) -> bool {
        self.is_listable && !self.is_listing_paid
    }

    /// Whether its `regions` allow this recipient.
    #[must_use]
    pub fn serves_region_of(&self, recipient: &str) -> bool {
        (self.regions.as_ref()).is_none_or(|regions| regions.contains(recipient))
    }

    /// Its entry among a channel's overrides.
    #[must_use]
    pub fn find_override<'a>(
        &self,
        overrides: &'a [ProviderOverride],
    ) -> Option<&'a ProviderOverride> {
        overrides.iter().find(|it| *it.provider == *self.name)
    }

    /// The sender of a message that has none, on a channel with these settings.
    #[must_use]
    pub fn default_sender<'a>(
        &'a self,
        overrides: &'a [ProviderOverride],
        channel_from: Option<&'a str>,
    ) -> Option<&'a str> {
        self.find_override(overrides)
            .and_then(|it| it.from.as_deref())
            .or(self.from.as_deref())
            .or(channel_from)
    }
}

/// The result of reading the service-specific settings.
pub(crate) struct AdapterSetup {
    /// `None` if it cannot be determined. Unrelated errors do not affect it.
    pub(crate) capability: Option<Capability>,
    /// `None` if an error was recorded.
    pub(crate) adapter: Option<Arc<dyn Adapter>>,
}

impl AdapterSetup {
    /// For a service whose capability is known even if its settings are invalid.
    pub(crate) fn new(
        capability: Capability,
        adapter: impl FnOnce() -> Option<Arc<dyn Adapter>>,
    ) -> Self {
        Self {
            capability: Some(capability),
            adapter: adapter(),
        }
    }
}

/// Long enough for a slow gateway.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest lag among the built-in listings of providers that have no lookup.
const ASSUMED_LISTING_SETTLE: Duration = Duration::from_mins(15);

/// The default of `reconcile_every` where listing is free. Without a webhook, a STOP can take this long to reach nuncio.
const RECONCILE_EVERY: Duration = Duration::from_hours(1);

/// The default of `reconcile_window`. Nearly all delivery states are final after a day.
const RECONCILE_WINDOW: Duration = Duration::from_hours(24);

/// Stored in every email template, because templates from before this key mean `false`.
pub(super) const AUTO_SUBMITTED: &str = "auto_submitted";

/// The shared settings that adapters need.
pub(crate) struct CommonSettings {
    /// Total time for one request.
    pub(crate) request_timeout: Duration,
    /// Whether plain HTTP to remote hosts is allowed.
    pub(crate) allow_plain_http: bool,
    /// The provider's webhook URL, if receipts are enabled.
    pub(crate) receipts: Option<Url>,
}

/// A `[providers.NAME]` table, valid or not.
pub struct ProviderEntry {
    pub location: KeyLocation,
    pub settings: ProviderSettings,
    /// `None` if a secret is missing, or an error was recorded.
    pub provider: Option<Provider>,
}

pub type ProviderEntries = BTreeMap<String, ProviderEntry>;

/// Reads `[providers]`. `receipts` returns each provider's webhook URL.
pub fn read_all(
    file: &mut Section<'_, '_>,
    receipts: impl Fn(&str) -> Option<Url>,
) -> ProviderEntries {
    let mut providers = ProviderEntries::new();
    let Some(all) = file.section("providers") else {
        return providers;
    };
    let reading = all.context;
    for (name, location, value) in all.entries() {
        if let Err(message) = check_name(&name) {
            reading.errors.add(&location, message);
        }
        let mut table = as_json(&value);
        if let Some(section) = Section::open(reading, location.path.clone(), value) {
            let receipts = receipts(&name);
            let path = location.path.clone();
            let mut listed = read(name.clone(), location, section, receipts.clone());
            if let Some(provider) = &mut listed.provider {
                let secrets = reading.secrets.borrow();
                if provider.carries == [Kind::Email]
                    && let Some(table) = table.as_object_mut()
                {
                    table.insert(AUTO_SUBMITTED.into(), provider.auto_submitted.into());
                }
                let form = RequestTemplate::new(table, &path, &secrets, reading, receipts);
                provider.template = Arc::new(form);
            }
            providers.insert(name, listed);
        }
    }
    share_read_slots(&mut providers);
    providers
}

/// Providers that read the same log under the same limit count their reads together.
fn share_read_slots(providers: &mut ProviderEntries) {
    let mut by_log = BTreeMap::new();
    for provider in providers.values_mut().filter_map(|it| it.provider.as_mut()) {
        let Some(limit) = provider.read_slots.limit() else {
            continue;
        };
        let scope = super::log::scope(provider, None);
        if ![NO_SCOPE, UNKNOWN_SCOPE].contains(&&*scope) {
            let own = provider.read_slots.clone();
            provider.read_slots = by_log.entry((scope, limit)).or_insert(own).clone();
        }
    }
}

pub(super) fn read(
    name: String,
    location: KeyLocation,
    mut section: Section<'_, '_>,
    receipts: Option<Url>,
) -> ProviderEntry {
    let service = section.required("kind", choice(SERVICES));
    let common = CommonSettings {
        request_timeout: section
            .optional("request_timeout", duration)
            .unwrap_or(REQUEST_TIMEOUT),
        allow_plain_http: section
            .optional("allow_plain_http", boolean)
            .unwrap_or_default(),
        receipts,
    };
    let lookup_concurrency = section.optional("lookup_concurrency", integer(2..=10_000));
    let lookup_rate = section.optional("lookup_rate", rate);
    let rate = section.optional("rate", rate);
    let smtputf8 = section.optional("smtputf8", boolean).unwrap_or_default();
    let max_email_size = section.optional("max_email_size", |value| parse_size(&string(value)?));
    let mails_only = service.is_some_and(|service| service.carries == [Kind::Email]);
    let auto_submitted = mails_only && section.optional(AUTO_SUBMITTED, boolean).unwrap_or(true);
    let regions = section.optional("regions", regions);
    if mails_only && regions.is_some() {
        section.error("regions", "only applies to providers that send SMS");
    }
    let from = section.optional("from", line);
    let from = from.and_then(|from| {
        let from = mailbox::sender(Kind::of(&from), &from, smtputf8);
        from.map_err(|error| section.error("from", error)).ok()
    });
    let facts = service.map_or(&VendorFacts::NONE, |service| &service.facts);
    let validity = facts
        .validity
        .as_ref()
        .and_then(|limits| section.optional("validity", |value| limits.check(duration(value)?)));
    let extra = Arc::new(ExtraValues::read(&mut section, facts.extra_fields));
    let paid = section
        .peek("listing")
        .and_then(|it| it.pointer("/paid")?.as_bool());
    let own = service.map(|service| (service.read)(&mut section, &common));
    let capability = own.as_ref().and_then(|own| own.capability);
    if let Some(capability) = capability {
        check_times(&section, &common, facts, capability);
    }
    let trust_absence = read_trust_absence(&mut section, capability);
    let adapter = own.as_ref().and_then(|own| own.adapter.as_deref());
    let is_listable = facts.is_listable || section.is_specified("listing");
    let is_listing_paid = facts.is_listing_paid || paid == Some(true);
    let reconcile = read_reconcile(&mut section, adapter, is_listable && !is_listing_paid);
    let resend_absent = section.optional("resend_absent", boolean) == Some(true);
    if resend_absent && adapter.is_some_and(|it| it.listing().is_none()) {
        let message =
            "this provider's log cannot be listed: configure its listing, or remove the key";
        section.error("resend_absent", message);
    }
    let shared_senders = section.optional("shared_senders", |value| one_or_more(value, line));
    let other_senders = section.optional("other_senders", |value| one_or_more(value, line));
    let other_senders: Vec<String> = other_senders.unwrap_or_default();
    if (from.as_deref()).is_some_and(|from| mailbox::has_sender(&other_senders, from)) {
        let message = "has this provider's own `from`: list only senders of other applications, or use `shared_senders`";
        section.error("other_senders", message);
    }
    let settings = ProviderSettings {
        name: name.into(),
        kind: service.map_or("", |service| service.name),
        carries: service.map_or(&[], |service| service.carries),
        facts,
        capability,
        is_listable,
        is_listing_paid,
        listing_settle: adapter
            .and_then(|it| Some(it.listing()?.properties().settle))
            .or(capability.and_then(|it| Some(it.look_up.times()?.0)))
            .unwrap_or(ASSUMED_LISTING_SETTLE),
        has_receipts: section.is_specified("receipts"),
        request_timeout: common.request_timeout,
        has_explicit_timeout: section.is_specified("request_timeout"),
        rate,
        trust_absence,
        reconcile,
        resend_absent,
        other_senders: other_senders.into(),
        shared_senders: shared_senders.unwrap_or_default().into(),
        smtputf8,
        regions,
        from,
        validity,
        max_email_size,
        auto_submitted,
    };
    if service.is_some() {
        section.finish(); // The valid keys depend on the kind.
    }
    ProviderEntry {
        location,
        provider: own.and_then(|own| own.adapter).map(|adapter| Provider {
            settings: settings.clone(),
            lookup_rate: lookup_rate.or_else(|| adapter.lookup_rate()),
            read_slots: Arc::new(ReadSlots::new(
                lookup_concurrency.or(facts.lookup_concurrency),
            )),
            adapter,
            extra,
            private_copies: PrivateCopies::Configured,
            template: Arc::default(),
        }),
        settings,
    }
}

fn read_trust_absence(
    section: &mut Section<'_, '_>,
    capability: Option<Capability>,
) -> AbsenceTrust {
    use AbsenceTrust::{Always, Checked, Never};
    let choices = &[("checked", Checked), ("never", Never), ("always", Always)];
    let trust = section.optional("trust_absence", choice(choices));
    if trust == Some(Always) && capability.is_some_and(|it| !it.look_up.proves_absence()) {
        let message = "only a lookup by reference can prove absence, and this provider has none: remove the key";
        section.error("trust_absence", message);
    }
    trust.unwrap_or(Checked)
}

fn read_reconcile(
    section: &mut Section<'_, '_>,
    adapter: Option<&dyn Adapter>,
    is_listing_free: bool,
) -> Option<ReconcileSchedule> {
    let every = section.optional("reconcile_every", |value| match value.as_bool() {
        Some(false) => Ok(None),
        Some(true) | None => duration(value).map(Some),
    });
    let window = section.optional("reconcile_window", duration);
    if !is_listing_free && !section.is_specified("reconcile_every") && window.is_some() {
        section.error(
            "reconcile_window",
            "has no effect without `reconcile_every`".to_owned(),
        );
    }
    if every.flatten().is_some() && adapter.is_some_and(|adapter| adapter.listing().is_none()) {
        let remedy = "this provider's log cannot be listed: configure its listing, or compare exports with `nuncio reconcile --full --file`";
        section.error("reconcile_every", remedy.to_owned());
    }
    Some(ReconcileSchedule {
        every: every.unwrap_or(is_listing_free.then_some(RECONCILE_EVERY))?,
        window: window.unwrap_or(RECONCILE_WINDOW),
    })
}

/// Rejects durations under which the resolver could never settle a doubt.
fn check_times(
    section: &Section<'_, '_>,
    common: &CommonSettings,
    facts: &VendorFacts,
    capability: Capability,
) {
    let timeout = common.request_timeout;
    if let Some(window) = capability
        .dedupe
        .window()
        .filter(|window| *window < 2 * timeout)
    {
        section.error(facts.dedupe_key.unwrap_or("dedupe"), format!(
            "the window, {}, must be at least twice the request timeout, {}: a replay must begin and end inside it",
            format_duration(window), format_duration(timeout)
        ));
    }
    if let Some((settle, retention)) = capability
        .look_up
        .times()
        .filter(|(settle, retention)| settle >= retention)
    {
        section.error("lookup", format!(
            "settle, {}, must be shorter than retention, {}: \"not found\" would never mean anything",
            format_duration(settle), format_duration(retention)
        ));
    }
}

/// The valid providers.
pub fn all(providers: ProviderEntries) -> Vec<Provider> {
    let listed = providers.into_values();
    listed.filter_map(|listed| listed.provider).collect()
}

/// For tests: parses a file that has only providers. `env:NAME` resolves to "secret NAME".
#[doc(hidden)]
pub fn parse(text: &str) -> Result<Vec<Provider>, ConfigErrors> {
    let env = |name: &str| Some(format!("secret {name}"));
    section::parse("test.toml", text, ParseContext::new(&env), |mut file| {
        let providers = read_all(&mut file, |_| None);
        file.finish();
        Some(all(providers))
    })
}

#[test]
fn lookup_rate_defaults_to_the_documented_limit() {
    for (line, expected) in [("", "300/h"), ("lookup_rate = \"600/h\"", "600/h")] {
        let toml = format!("[providers.p]\nkind = \"brevo\"\napi_key = \"env:KEY\"\n{line}");
        let rate = parse(&toml).expect("valid")[0].lookup_rate;
        assert_eq!(rate.expect("a default").to_string(), expected);
    }
}

#[test]
fn continuous_reconciliation_needs_a_listing_and_is_hourly_if_that_is_free() {
    let provider = |kind: &str, lines: &str| parse(&format!("[providers.p]\n{kind}\n{lines}"));
    let brevo = "kind = \"brevo\"\napi_key = \"env:KEY\"";
    let both = "reconcile_every = \"10m\"\nreconcile_window = \"3d\"";
    let [plain, scheduled] =
        ["", both].map(|lines| provider(brevo, lines).expect("valid").remove(0));
    let seconds = |it: ReconcileSchedule| (it.every.as_secs(), it.window.as_secs());
    assert_eq!(scheduled.reconcile.map(seconds), Some((600, 3 * 86_400)));
    assert_eq!(plain.reconcile.map(seconds), Some((3600, 86_400)));
    let declined = provider(brevo, "reconcile_every = false").expect("valid");
    assert_eq!(declined[0].reconcile, None);
    let window = "reconcile_window = \"1h\"";
    assert!(provider(brevo, window).is_ok());
    let paid = "kind = 'vonage-sms'\napi_key = 'k'\napi_secret = 's'";
    assert_eq!(provider(paid, "").expect("valid")[0].reconcile, None);
    assert!(provider(paid, window).is_err());
    let smtp = "kind = \"smtp\"\nurl = \"smtps://mail.example.com\"";
    assert_eq!(provider(smtp, "").expect("valid")[0].reconcile, None);
    assert!(provider(smtp, both).is_err());
}

#[test]
fn trust_absence_changes_no_template_and_needs_a_lookup_to_trust() {
    let provider = |kind: &str, line: &str| {
        parse(&format!(
            "[providers.p]\nkind = \"{kind}\"\napi_key = \"env:KEY\"\n{line}"
        ))
    };
    let plain = provider("brevo", "").expect("valid").remove(0);
    assert_eq!(plain.trust_absence, AbsenceTrust::Checked);
    for trust in AbsenceTrust::ALL {
        let line = format!("trust_absence = \"{trust}\"");
        let set = provider("brevo", &line).expect("valid").remove(0);
        assert_eq!(set.trust_absence, trust);
        assert_eq!(set.template.as_json(), plain.template.as_json());
        assert_eq!(
            provider("resend", &line).is_err(),
            trust == AbsenceTrust::Always
        );
    }
}
