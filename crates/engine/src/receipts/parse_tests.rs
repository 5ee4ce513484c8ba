//! Webhooks whose verification needs outgoing requests.

use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::routing::get;
use tokio::net::TcpListener;

use super::*;
use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::send::outcome::Outcome;
use nuncio_provider::{Adapter, Message, RenderError, Request};

/// Fetches the URL in the query as many times as the body says.
struct FetchingAdapter;

impl Adapter for FetchingAdapter {
    fn capability(&self) -> Capability {
        Capability::NONE
    }

    fn request(&self, _: &Message<'_>) -> Result<Request, RenderError> {
        Err(RenderError::Panicked)
    }

    fn outcome(&self, response: &Response) -> Outcome {
        response.undocumented("")
    }

    fn receipts(&self, post: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let wanted: usize = post.json()?;
        if post.fetched.len() == wanted {
            return Ok(WebhookAction::Receipts(Vec::new()));
        }
        let at = post.url.query().unwrap_or_default().parse();
        let at = at.map_err(|_| WebhookError::Unauthenticated("no URL"))?;
        Ok(WebhookAction::Fetch(Box::new(Request::get(at))))
    }
}

/// Returns a parser for that adapter, the URL of a key, and its fetch count.
async fn set_up() -> (ReceiptParser, Url, Arc<AtomicUsize>) {
    let fetched = Arc::<AtomicUsize>::default();
    let count = fetched.clone();
    let key = get(async move || count.fetch_add(1, Ordering::Relaxed).to_string());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async { axum::serve(listener, Router::new().route("/key", key)).await });
    let url: Url = format!("http://{address}/key").parse().unwrap();
    let table = "[providers.p]\nkind = \"brevo\"\napi_key = \"env:KEY\"";
    let provider = Provider {
        adapter: Arc::new(FetchingAdapter),
        ..nuncio_provider::settings::parse(table).unwrap().remove(0)
    };
    let hooks: Url = "https://hooks.example.com/receipts/p".parse().unwrap();
    let parser = ReceiptParser {
        client: Client::new().unwrap(),
        providers: HashMap::from([(provider.name.clone(), (provider, hooks))]),
    };
    (parser, url, fetched)
}

async fn parse(
    parser: &ReceiptParser,
    asks: &str,
    wanted: &'static str,
) -> Result<(), ReceiptError> {
    let body = Bytes::from_static(wanted.as_bytes());
    let headers = HeaderMap::new();
    let parse = parser.parse("p", Some(asks), &headers, &body).await;
    parse.map(|receipts| assert!(receipts.is_empty()))
}

#[tokio::test]
async fn a_webhook_causes_at_most_two_outgoing_requests() {
    let (parser, key, fetched) = set_up().await;
    parse(&parser, key.as_str(), "2").await.unwrap();
    assert_eq!(fetched.load(Ordering::Relaxed), 2);
    let refused = parse(&parser, key.as_str(), "3").await.unwrap_err();
    assert!(matches!(
        refused,
        ReceiptError::Unreceived(WebhookError::InvalidPayload(_))
    ));
    assert_eq!(fetched.load(Ordering::Relaxed), 4);
}
