//! Posts to the webhook of `[alerts]`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::config::AlertsConfig;
use crate::domain::health::history::FindingChange;
use crate::provider::Request;
use crate::provider::client::Client;

/// The limit for one request. Chat servers respond within a second or two.
pub(crate) const POST_TIMEOUT: Duration = Duration::from_secs(10);

/// Posts a change. The finding is nested, because Mattermost reads a top-level `channel` as the place to post in, and
/// rejects a `type` that it does not know.
pub(crate) async fn post_change(
    client: &Client,
    alerts: &AlertsConfig,
    change: &FindingChange,
) -> Result<(), String> {
    let body = json!({ "text": change.text(), "event": change.event.as_str(), "at": change.at, "finding": change.finding });
    post(client, alerts, body).await
}

pub(crate) async fn post_test(alerts: Option<&AlertsConfig>) -> Result<(), String> {
    let alerts =
        alerts.ok_or("the configuration has no [alerts] section: see docs/guides/alerts.md")?;
    let client = Client::new().map_err(|error| error.to_string())?;
    let body = json!({ "text": "nuncio TEST: Alerts will arrive here.", "event": "test" });
    post(&client, alerts, body).await
}

/// The error has neither the URL nor the response, which may quote it.
async fn post(client: &Client, alerts: &AlertsConfig, body: Value) -> Result<(), String> {
    let request = Request::post(alerts.url.get(), "application/json", body.to_string());
    match client.status(request, POST_TIMEOUT).await {
        Ok(200..300) => Ok(()),
        Ok(status) => Err(format!("alerts.url responded with status {status}")),
        Err(failure) => Err(format!("alerts.url did not respond: {failure}")),
    }
}
