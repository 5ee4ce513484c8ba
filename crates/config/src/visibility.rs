//! Which content `hide_content` keeps out of the console.

use std::collections::BTreeSet;

use super::{ChannelSettings, Config};

/// Where stored content came from.
#[derive(Clone, Copy, Debug)]
pub enum ContentSource<'a> {
    /// A notification on this channel.
    Channel(&'a str),
    /// A quarantined message. One from an outbox has the queue of its channel.
    Quarantine { queue: &'a str, reason: &'a str },
}

/// The default shows everything.
#[derive(Debug, Default)]
pub struct ContentVisibility {
    /// `None` if no channel hides its content. Otherwise, whatever is not listed is hidden, because a name that the
    /// configuration lacks may be the former name of such a channel.
    visible: Option<VisibleNames>,
}

#[derive(Debug)]
struct VisibleNames {
    channels: BTreeSet<String>,
    queues: BTreeSet<String>,
}

impl ContentVisibility {
    pub fn in_console(config: &Config) -> Self {
        let channels = config.names.channels.values();
        let (hidden, shown): (Vec<&ChannelSettings>, Vec<_>) =
            channels.partition(|it| it.hide_content);
        // Routing keys are not compared: some types of exchange ignore them.
        let bindings = hidden.iter().flat_map(|it| &it.bind);
        let exchanges: BTreeSet<&String> = bindings
            .map(|it| &it.exchange)
            .chain([&config.broker.exchange])
            .collect();
        let queues = shown
            .iter()
            .filter(|it| !it.bind.iter().any(|to| exchanges.contains(&to.exchange)));
        Self {
            visible: (!hidden.is_empty()).then(|| VisibleNames {
                channels: shown.iter().map(|it| it.name.to_string()).collect(),
                queues: queues.map(|it| it.queue.clone()).collect(),
            }),
        }
    }

    pub fn hides(&self, source: ContentSource<'_>) -> bool {
        self.visible.as_ref().is_some_and(|visible| match source {
            ContentSource::Channel(name) => !visible.channels.contains(name),
            // A message with this reason names another channel than its queue's.
            ContentSource::Quarantine { queue, reason } => {
                reason == "unknown_channel" || !visible.queues.contains(queue)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        ContentVisibility::in_console(&config.unwrap_or_else(|errors| panic!("{errors}")))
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
