//! Which content `hide_content` keeps out of the console.

use std::collections::BTreeSet;

use super::{ChannelSettings, Config};
use nuncio_settings::visibility::{ContentVisibility, VisibleNames};

impl Config {
    #[must_use]
    pub fn console_visibility(&self) -> ContentVisibility {
        let channels = self.names.channels.values();
        let (hidden, shown): (Vec<&ChannelSettings>, Vec<_>) =
            channels.partition(|it| it.hide_content);
        // Routing keys are not compared: some types of exchange ignore them.
        let bindings = hidden.iter().flat_map(|it| &it.bind);
        let exchanges: BTreeSet<&String> = bindings
            .map(|it| &it.exchange)
            .chain([&self.broker.exchange])
            .collect();
        let queues = shown
            .iter()
            .filter(|it| !it.bind.iter().any(|to| exchanges.contains(&to.exchange)));
        ContentVisibility {
            visible: (!hidden.is_empty()).then(|| VisibleNames {
                channels: shown.iter().map(|it| it.name.to_string()).collect(),
                queues: queues.map(|it| it.queue.clone()).collect(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_settings::visibility::ContentSource;

    fn visibility(setting: &str) -> ContentVisibility {
        let channel = |name: &str, exchange: &str, lines: &str| {
            format!(
                "[channels.{name}]\nkind = 'sms'\npurpose = 'transactional'\nproviders = ['p']\n{lines}\n\
                 bind = [{{ exchange = '{exchange}', routing_key = '{name}' }}]\n\
                 rules = [{{ key = '{{{{ event.id }}}}', to = '{{{{ event.to }}}}', text = 'Hi' }}]\n"
            )
        };
        let text = [
            "database.url = 'postgres://localhost/nuncio'\nbroker.url = 'amqp://localhost'\n\
             providers.p = { kind = 'twilio', account_sid = 'AC1', secret = 's' }\n"
                .to_owned(),
            channel("codes", "accounts", setting),
            channel("welcome", "accounts", ""),
            channel("orders", "shop", ""),
        ];
        let config = crate::parse("nuncio.toml", &text.concat(), &|_| None);
        config
            .unwrap_or_else(|errors| panic!("{errors}"))
            .console_visibility()
    }

    #[test]
    fn the_setting_hides_its_channel_and_whatever_may_hold_that_channels_messages() {
        let quarantine = |queue, reason| ContentSource::Quarantine { queue, reason };
        let [set, unset] = ["hide_content = true", ""].map(visibility);
        for (source, expected) in [
            (ContentSource::Channel("codes"), true),
            (ContentSource::Channel("welcome"), false),
            (ContentSource::Channel("former-name"), true),
            (quarantine("nuncio.codes", "not_json"), true),
            (quarantine("nuncio.welcome", "no_rule"), true),
            (quarantine("nuncio.orders", "not_json"), false),
            (quarantine("nuncio.orders", "unknown_channel"), true),
            (quarantine("nuncio.former-name", "not_json"), true),
        ] {
            assert_eq!(set.hides(source), expected, "{source:?}");
            assert!(!unset.hides(source), "{source:?}");
        }
    }
}
