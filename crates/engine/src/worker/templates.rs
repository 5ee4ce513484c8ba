//! Request templates: rebuilds, byte for byte, a request that an earlier configuration made.
//!
//! A provider deduplicates a request only if its bytes match the first. Each sending process therefore stores its
//! templates in the ledger before its first request.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use nuncio_config::Channel;
use nuncio_domain::evidence::capability::Dedupe;
use nuncio_domain::message::notification::Notification;
use nuncio_ledger::transition::templates::StoredTemplate;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::{Message, Provider, Request};
use nuncio_runtime::periodic::{repeat, schedule};

/// How many earlier templates are tried. Each is a configuration change within the provider's deduplication window,
/// usually a day. After more changes, the oldest requests are not replayed.
const MAX_TEMPLATES: u32 = 20;

/// The request templates of these channels.
#[must_use]
pub fn in_use(channels: &[Arc<Channel>]) -> Vec<StoredTemplate> {
    let form = |channel: &Channel, provider: &Provider| {
        let form =
            json!({ "from": channel.from, "provider": channel.template_at(provider) }).to_string();
        StoredTemplate {
            channel: channel.name.to_string(),
            provider: provider.name.to_string(),
            hash: Sha256::digest(&form).into(),
            form,
            scope: channel.log_scope(provider),
        }
    };
    let of_channel = |channel: &Arc<Channel>| {
        let providers = channel.providers.iter();
        providers.map(|p| form(channel, p)).collect::<Vec<_>>()
    };
    channels.iter().flat_map(of_channel).collect()
}

/// Periodically marks templates as in use, so that they are not pruned.
#[nuncio_runtime::boxed]
pub async fn keep_in_use(ledger: Ledger, templates: Vec<StoredTemplate>, stop: CancellationToken) {
    let state = (ledger, templates);
    let refreshing = repeat(
        stop,
        schedule::TEMPLATES.period,
        state,
        |(ledger, templates)| {
            Box::pin(async move {
                if let Err(error) = ledger.record_templates(templates).await {
                    tracing::warn!(%error, "cannot store the current request templates in the ledger");
                }
                schedule::TEMPLATES.period
            })
        },
    );
    refreshing.await;
}

/// A channel's provider as an earlier configuration had it.
struct EarlierTemplate {
    /// The sender of a notification that names none.
    from: Option<String>,
    provider: Provider,
}

/// By channel and provider, with the moment at which they were read.
type TemplatesByProvider = HashMap<(Arc<str>, Arc<str>), (Instant, Arc<[EarlierTemplate]>)>;

/// Earlier request templates, loaded on demand.
pub struct TemplateCache {
    ledger: Ledger,
    read: Mutex<TemplatesByProvider>,
}

impl TemplateCache {
    #[must_use]
    pub fn new(ledger: Ledger) -> Self {
        Self {
            ledger,
            read: Mutex::default(),
        }
    }

    /// Finds the request with this hash among the earlier templates. Templates loaded before `since` are reloaded,
    /// since another process may have added one.
    #[nuncio_runtime::boxed]
    pub async fn request(
        &self,
        hash: &[u8],
        channel: &Channel,
        provider: &Provider,
        notification: &Notification,
        generation: u32,
        since: Instant,
    ) -> Result<Option<Request>, LedgerError> {
        let earlier = self.earlier(channel, provider, since).await?;
        Ok(earlier.iter().find_map(|earlier| {
            let message = Message {
                default_from: earlier.from.as_deref(),
                overrides: &[],
                ..channel.message(notification, generation)
            };
            let request = earlier.provider.request(&message).ok()?;
            (request.hash()[..] == *hash).then_some(request)
        }))
    }

    async fn earlier(
        &self,
        channel: &Channel,
        provider: &Provider,
        since: Instant,
    ) -> Result<Arc<[EarlierTemplate]>, LedgerError> {
        let mut read = self.read.lock().await;
        let key = (channel.name.clone(), provider.name.clone());
        if let Some((at, known)) = read.get(&key)
            && *at >= since
        {
            return Ok(known.clone());
        }
        let at = Instant::now();
        let forms = self
            .ledger
            .stored_templates(&channel.name, &provider.name, MAX_TEMPLATES);
        let forms = forms.await?;
        let known = earlier(channel, provider, &forms);
        read.insert(key, (at, known.clone()));
        Ok(known)
    }
}

/// Every template that a request may have used: the stored ones, and that of the first release, which stored none.
fn earlier(channel: &Channel, provider: &Provider, forms: &[String]) -> Arc<[EarlierTemplate]> {
    let of_first_release = EarlierTemplate {
        from: channel.from.clone(),
        provider: provider.of_first_release(),
    };
    let stored = forms
        .iter()
        .filter_map(|form| EarlierTemplate::read(provider, form));
    let all = stored.chain([of_first_release]);
    all.filter(EarlierTemplate::is_deduplicated).collect()
}

impl EarlierTemplate {
    /// `None` when it cannot be read.
    fn read(provider: &Provider, form: &str) -> Option<Self> {
        let mut form: Value = serde_json::from_str(form).ok()?;
        Some(Self {
            provider: provider.template.restore(form["provider"].take())?,
            from: form["from"].as_str().map(str::to_owned),
        })
    }

    /// Whether the provider could deduplicate its requests.
    fn is_deduplicated(&self) -> bool {
        self.provider.adapter.capability().dedupe != Dedupe::None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn provider(described: &str) -> Provider {
        channel(described).providers[0].clone()
    }

    /// An email channel with this provider configuration.
    fn channel(described: &str) -> Arc<Channel> {
        let text = format!(
            r#"
            [channels.c]
            kind = "email"
            policy = "at-most-once"
            providers = ["p"]
            resolve_within = "90d"
            [providers.p]
            {described}"#
        );
        let env = |name: &str| {
            Some(match name {
                "NUNCIO_DATABASE_URL" => "postgres://db/nuncio".to_owned(),
                name => format!("amqp://{name}"),
            })
        };
        let config = nuncio_config::parse("test.toml", &text, &env);
        let config = config.unwrap_or_else(|errors| panic!("{errors}"));
        config.channels[0].clone()
    }

    fn is_repeated(then: &str, now: &str) -> bool {
        let form = json!({ "provider": provider(then).template.as_json() }).to_string();
        EarlierTemplate::read(&provider(now), &form)
            .is_some_and(|earlier| earlier.is_deduplicated())
    }

    #[test]
    fn a_request_made_without_an_idempotency_key_is_not_replayed_once_keys_are_configured() {
        let gateway = |dedupe: &str, headers: &str| {
            format!(
                r#"kind = "http"
                {dedupe}
                [providers.p.send]
                url = "https://p.example/"
                {headers}
                json = {{ to = "{{{{ to }}}}", reference = "{{{{ send_key }}}}" }}
                answers = [{{ id = "$.id", means = "accepted" }}]"#
            )
        };
        let dedupe = r#"dedupe = { kind = "replay", window = "24h" }"#;
        let key = r#"headers = { Idempotency-Key = "{{ send_key }}" }"#;
        let now = gateway(dedupe, key);
        assert!(!is_repeated(&gateway("", ""), &now));
        assert!(is_repeated(
            &gateway(dedupe, &format!("{key}\nmethod = \"PUT\"")),
            &now
        ));
    }

    #[test]
    fn an_email_sent_by_the_first_release_is_replayed_with_the_same_bytes() {
        let channel = channel("kind = \"resend\"\napi_key = \"hush\"");
        let provider = &channel.providers[0];
        assert!(provider.auto_submitted);
        let earlier = earlier(&channel, provider, &[]);
        assert_eq!(earlier.len(), 1);
        assert!(!earlier[0].provider.auto_submitted);
    }
}
