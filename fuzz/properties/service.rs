//! Any vendor response or forged webhook yields an outcome: no panic, no acceptance without proof, and no
//! unauthenticated receipt.
//!
//! An input is a line `service|status`, header lines, an empty line, and the body.

use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, UNIX_EPOCH};

use nuncio::config::{self, Channel};
use nuncio::domain::send::error_code;
use nuncio::domain::send::outcome::{LookupResult, Outcome};
use nuncio::provider::listing::PageQuery;
use nuncio::provider::{LookupQuery, Response, WebhookAction, WebhookError, WebhookRequest};

use super::answer::{lookup_query, lookup_result, notification, read};
use super::text;

/// The accounts from docs/reference/providers.md, each on a channel named after its service.
static SERVICES: LazyLock<Vec<Arc<Channel>>> = LazyLock::new(|| {
    // This file is part of both nuncio's tests and the crate in fuzz/.
    let manual = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .find_map(|root| std::fs::read_to_string(root.join("docs/reference/providers.md")).ok())
        .expect("the manual exists");
    let blocks = manual.split("```toml\n").skip(1);
    let blocks = blocks.filter_map(|rest| rest.split("```").next());
    let mut file = "[receipts]\nurl = \"https://hooks.example.com\"\n".to_owned();
    for block in blocks {
        let named = |before: &str| {
            let rest = block.split(before).nth(1).expect("each example has it");
            rest.split([']', '"']).next().expect("a name").to_owned()
        };
        let (provider, service) = (named("[providers."), named("kind = \""));
        let listed = nuncio::provider::SERVICES.iter();
        let (_, known) = listed
            .into_iter()
            .find(|(name, _)| *name == service)
            .expect("known");
        file += &format!(
            "[channels.{service}]\nkind = \"{}\"\npolicy = \"at-most-once\"\nproviders = [\"{provider}\"]\n\
             resolve_within = \"90d\"\nfrom = \"a@example.com\"\n{block}\n",
            known.carries[0]
        );
    }
    let env = |name: &str| {
        Some(match name {
            "NUNCIO_DATABASE_URL" => "postgres://db/nuncio".to_owned(),
            "NUNCIO_AMQP_URL" => "amqp://mq".to_owned(),
            // A public key whose private key is unknown.
            "SENDGRID_VERIFICATION_KEY" => "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEzlL8mrhA7HI+uFRvR7vKWK5d/MKHuL0tMLEOW1N0kVxVNkHeMwT4jEmLXuWEjUDjQ2fvWFVjlCCyyg3c9S4yuQ==".to_owned(),
            // Contains the region.
            "BIRD_API_KEY" => "bk_eu1_secret".to_owned(),
            name if name.ends_with("SIGNING_SECRET") => "whsec_c2VjcmV0".to_owned(),
            _ => "secret".to_owned(),
        })
    };
    let config = config::parse("providers.md", &file, &env);
    config.unwrap_or_else(|errors| panic!("{errors}")).channels
});

/// Basic authentication as "nuncio:secret", for services that do not sign webhooks.
const BASIC_AUTH: &[u8] = b"Basic bnVuY2lvOnNlY3JldA==";

/// Panics if a property is violated. Returns the input's classification as a send response, a lookup response, a
/// page of a listing and a webhook.
pub fn hold(input: &[u8]) -> [&'static str; 4] {
    let (name, mut answer) = read(input);
    let named = SERVICES
        .iter()
        .find(|channel| channel.name.as_bytes() == name);
    let channel = named.or(SERVICES.first()).expect("there are services");
    // So that an input need not know the send key, which depends on the channel's name.
    let reference = notification(channel).send_key(1).to_string();
    if let Ok(body) = str::from_utf8(&answer.body) {
        answer.body = body.replace("REFERENCE", &reference).into();
    }
    [
        request(channel, &answer),
        log(channel, &answer),
        page(channel, &answer),
        post(channel, &answer),
    ]
}

fn request(channel: &Channel, answer: &Response) -> &'static str {
    let adapter = &channel.providers[0].adapter;
    let outcome = adapter.outcome(answer);
    assert_eq!(
        outcome,
        adapter.outcome(answer),
        "classification is not deterministic"
    );
    match outcome {
        Outcome::Accepted {
            already: false,
            provider_id,
        } => {
            assert!(
                (200..300).contains(&answer.status),
                "accepted by {answer:?}"
            );
            // An SMTP 250 is proof by itself. Every other service returns an id in its response.
            assert!(
                provider_id.is_some() || &*channel.name == "smtp",
                "accepted by {answer:?}"
            );
            if let Some(id) = provider_id {
                text::is_clean(&id, 200);
            }
            "accepted"
        }
        Outcome::Accepted { already: true, .. } => {
            let dedupes = adapter.capability().dedupe.window().is_some()
                || channel.providers[0].facts.stores_responses;
            assert!(dedupes, "{} does not deduplicate", channel.name);
            "already"
        }
        Outcome::Refused { text, .. } => said("refused", &text),
        Outcome::NotSent { text, .. } => said("not sent", &text),
        Outcome::Unknown { text, .. } => said("unknown", &text),
    }
}

fn log(channel: &Channel, answer: &Response) -> &'static str {
    let adapter = &channel.providers[0].adapter;
    let notification = notification(channel);
    let query: LookupQuery<'_> = lookup_query(channel, &notification);
    let search = adapter.look_up(&query, std::slice::from_ref(answer));
    match lookup_result(search) {
        None => "log: asks on",
        Some(LookupResult::Found(ids)) => {
            assert!((200..300).contains(&answer.status), "found in {answer:?}");
            assert!(!ids.is_empty(), "found nothing in {answer:?}");
            "log: found"
        }
        Some(LookupResult::Absent | LookupResult::Refused(_)) => {
            assert!(
                (200..300).contains(&answer.status),
                "absent from {answer:?}"
            );
            assert!(
                answer.body.trim_ascii().starts_with(b"{"),
                "absent from {answer:?}"
            );
            "log: absent"
        }
        Some(LookupResult::Failed { text, .. }) => said("log: failed", &text),
    }
}

/// Only a success is a page, and its cursor leads to the same origin.
fn page(channel: &Channel, answer: &Response) -> &'static str {
    let Some(listing) = channel.providers[0].adapter.listing() else {
        return "page: no listing";
    };
    let notification = notification(channel);
    let (start, end) = lookup_query(channel, &notification).time_range();
    let (period, cursor) = (&(start..end), None);
    let query = PageQuery { period, cursor };
    let page = match listing.page(&query, answer) {
        Ok(page) => page,
        Err(error) => return said("page: failed", &error),
    };
    assert!(answer.is_success(), "a page in {answer:?}");
    let origin = |cursor| {
        let request = listing.request(&PageQuery { period, cursor });
        request.expect("a valid cursor").url.origin()
    };
    assert_eq!(origin(page.next.as_deref()), origin(None));
    for record in &page.records {
        assert!(!record.rejected || record.reports_problem(), "{record:?}");
        let code = record.error_code.as_deref();
        assert_eq!(code.and_then(error_code::clean).as_deref(), code);
    }
    match page.records.is_empty() {
        true => "page: empty",
        false => "page: records",
    }
}

/// A webhook without a password or a valid signature is rejected.
fn post(channel: &Channel, answer: &Response) -> &'static str {
    let url = format!("https://hooks.example.com/receipts/{}", channel.name);
    let url = url.parse().expect("a URL");
    let post = WebhookRequest {
        url: &url,
        headers: &answer.headers,
        body: &answer.body,
        now: UNIX_EPOCH + Duration::from_secs(1_800_000_000),
        fetched: &[],
    };
    match channel.providers[0].adapter.receipts(&post) {
        Ok(WebhookAction::Receipts(receipts)) => {
            let authenticated = answer.headers.get("authorization");
            let authenticated = authenticated.is_some_and(|value| value.as_bytes() == BASIC_AUTH);
            assert!(
                authenticated,
                "{} accepted unauthenticated {receipts:?}",
                channel.name
            );
            receipts
                .iter()
                .for_each(|receipt| text::is_clean(&receipt.text, 200));
            "post: receipts"
        }
        Ok(WebhookAction::Fetch(request)) => {
            // Only to the service's own key hosts.
            let host = request.url.host_str().unwrap_or_default().to_owned();
            assert!(
                host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn"),
                "asks {host}"
            );
            "post: asks"
        }
        Err(WebhookError::Unauthenticated(_)) => "post: forged",
        Err(_) => "post: not understood",
    }
}

fn said(what: &'static str, words: &str) -> &'static str {
    text::is_clean(words, 400);
    what
}
