//! Posts to the destinations of `[alerts]`: incidents in a service's format, or findings if there is no `format`.

pub mod local_log;
mod payload;
mod post;
pub mod poster;
pub mod wording;

use std::time::Duration;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use self::post::Post;
use crate::causes;
use crate::step::Step;
use nuncio_config::AlertsConfig;
use nuncio_domain::health::history::FindingChange;
use nuncio_domain::health::incident::Incident;
use nuncio_provider::Request;
use nuncio_provider::client::Client;
use nuncio_settings::url::PostgresUrl;

/// The limit for one request. Chat servers respond within a second or two.
const POST_TIMEOUT: Duration = Duration::from_secs(10);

/// The request without `alerts.format`. The finding is nested, because Mattermost reads a top-level `channel` as the
/// place to post in, and rejects a `type` that it does not know.
fn finding_body(change: &FindingChange, incident: Option<&Incident>) -> Value {
    let gap = incident
        .and_then(|it| it.gap)
        .filter(|_| change.finding.ended_at.is_none());
    let sentence = incident
        .and_then(causes::describe)
        .map(|cause| format!(" Cause: {cause}."))
        .or_else(|| gap.map(|it| format!(" {}", crate::findings::gaps::describe(it))));
    // Receivers of this format may match the released text.
    let details = wording::details_step(change);
    let command = if details == Step::Status {
        Step::ListStuck
    } else {
        details
    };
    json!({
        "text": format!("{}{} Next: `{command}`", wording::summary(change), sentence.unwrap_or_default()),
        "event": change.event.as_str(),
        "at": change.at,
        "finding": change.finding,
        "incident": incident.map(|it| json!({ "id": it.id, "provider": it.failing_provider(), "cause": it.cause })),
    })
}

/// Identifies a deployment by the address and name of its database. Credentials and options change, and are left out.
fn deployment_key(database_url: &str) -> String {
    let address = PostgresUrl::parse(database_url).map(|url| {
        let options = &url.options;
        let database = options.get_database().unwrap_or(options.get_username());
        format!("{}:{}/{database}", url.server(), options.get_port())
    });
    hex::encode(&Sha256::digest(address.unwrap_or_default())[..8])
}

#[nuncio_runtime::boxed]
pub async fn post_test(alerts: &AlertsConfig) -> Result<(), String> {
    let client = Client::new().map_err(|error| error.to_string())?;
    let test = Post::test();
    let body = test
        .body(alerts)
        .unwrap_or_else(|| json!({ "text": test.text, "event": "test" }));
    send(&client, alerts, &body).await
}

/// The error has neither the URL nor the response, which may quote it.
#[nuncio_runtime::boxed]
async fn send(client: &Client, alerts: &AlertsConfig, body: &Value) -> Result<(), String> {
    let request = Request::post(alerts.url.get(), "application/json", body.to_string());
    match client.status(request, POST_TIMEOUT).await {
        Ok(200..300) => Ok(()),
        Ok(status) => Err(format!(
            "{}.url responded with status {status}",
            alerts.path
        )),
        Err(failure) => Err(format!("{}.url did not respond: {failure}", alerts.path)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deployments_key_depends_on_its_database_and_on_no_credential() {
        let key = deployment_key("postgres://ann:one@db:5432/shop");
        for (url, is_same) in [
            ("postgresql://bob:two@db:5432/shop?sslmode=require", true),
            ("postgres://ann:one@db:5432/staging", false),
            ("postgres://ann:one@other:5432/shop", false),
            ("postgres://ann:one@db:5432/shop?hostaddr=10.0.0.7", false),
        ] {
            assert_eq!(deployment_key(url) == key, is_same, "{url}");
        }
    }
}
