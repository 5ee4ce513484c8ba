//! The request that each service documents for its webhook.

use secrecy::ExposeSecret as _;
use serde_json::{Value, json};

use super::Post;
use nuncio_config::{AlertFormat, AlertsConfig};
use nuncio_domain::health::Level;
use nuncio_domain::health::history::FindingEvent;

/// Discord's message flag `SUPPRESS_EMBEDS`, without which it previews the console's login page.
const SUPPRESS_EMBEDS: u32 = 1 << 2;

impl Post {
    /// `None` without `alerts.format`.
    pub(super) fn body(&self, alerts: &AlertsConfig) -> Option<Value> {
        let line = self
            .link
            .as_ref()
            .map_or_else(|| self.text.clone(), |link| format!("{} {link}", self.text));
        // Neither Adaptive Cards nor PagerDuty render code spans.
        let plain = self.text.replace('`', "");
        Some(match alerts.format? {
            AlertFormat::Slack | AlertFormat::GoogleChat => json!({ "text": line }),
            AlertFormat::Discord => {
                json!({ "content": line, "allowed_mentions": { "parse": [] }, "flags": SUPPRESS_EMBEDS })
            }
            AlertFormat::Teams => self.adaptive_card(&plain),
            AlertFormat::PagerDuty => self.pagerduty_event(&plain, alerts),
        })
    }

    /// Source: <https://learn.microsoft.com/en-us/connectors/teams/#microsoft-teams-webhook>.
    fn adaptive_card(&self, text: &str) -> Value {
        let actions = self
            .link
            .iter()
            .map(|url| json!({ "type": "Action.OpenUrl", "title": "View incident", "url": url }));
        json!({
            "type": "message",
            "attachments": [{
                "contentType": "application/vnd.microsoft.card.adaptive",
                "contentUrl": null,
                "content": {
                    "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                    "type": "AdaptiveCard",
                    "version": "1.2",
                    "body": [{ "type": "TextBlock", "text": text, "wrap": true }],
                    "actions": Value::from_iter(actions),
                },
            }],
        })
    }

    /// Source: <https://github.com/PagerDuty/developer-docs/tree/main/docs/events-API-v2>.
    fn pagerduty_event(&self, text: &str, alerts: &AlertsConfig) -> Value {
        json!({
            "routing_key": alerts.routing_key.as_ref().map(|key| key.get().expose_secret().to_owned()),
            "event_action": pagerduty_action(self.event, alerts.queue.level),
            "dedup_key": format!("nuncio-{}", self.key),
            "payload": { "summary": text, "source": "nuncio", "severity": self.level.map_or("info", Level::as_str) },
            "links": Value::from_iter(self.link.iter().map(|href| json!({ "href": href, "text": "View incident" }))),
        })
    }
}

/// `least` is the destination's level.
fn pagerduty_action(event: FindingEvent, least: Level) -> &'static str {
    match event {
        FindingEvent::Ended | FindingEvent::Expired => "resolve",
        // Only a resolved alert can page again.
        FindingEvent::Downgraded if least == Level::Critical => "resolve",
        FindingEvent::Began | FindingEvent::Escalated | FindingEvent::Downgraded => "trigger",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_resolved_when_its_incident_ends_expires_or_falls_below_the_pagers_level() {
        for (event, expected) in [
            (FindingEvent::Began, ["trigger", "trigger"]),
            (FindingEvent::Escalated, ["trigger", "trigger"]),
            (FindingEvent::Downgraded, ["trigger", "resolve"]),
            (FindingEvent::Ended, ["resolve", "resolve"]),
            (FindingEvent::Expired, ["resolve", "resolve"]),
        ] {
            let actions = [Level::Warning, Level::Critical].map(|it| pagerduty_action(event, it));
            assert_eq!(actions, expected, "{event}");
        }
    }
}
