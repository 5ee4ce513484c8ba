//! What `nuncio dev` prints when it is ready.

use std::fmt;
use std::sync::Arc;

use serde::Serialize;

use super::database::without_password;
use super::isolation::{LocalServices, smtp_channel};
use super::ports::local;
use super::source::ConfigSource;
use crate::check::rule_warnings;
use nuncio_config::{Channel, Config, SampleResult};
use nuncio_domain::message::notification::Kind;
use nuncio_output::terminal::shell_quote;

/// Numbers that are reserved for fiction in GB, the US, Canada, Germany, France and Australia.
const NUMBERS: [&str; 6] = [
    "+442079460018",
    "+12015550123",
    "+14165550123",
    "+493023125000",
    "+33199001234",
    "+61491570006",
];

#[derive(Serialize)]
pub(super) struct Summary {
    /// `None` for the channels of `nuncio init`.
    config: Option<String>,
    api: String,
    smtp: String,
    smtp_channel: Option<Arc<str>>,
    inbox: String,
    database: String,
    channels: Vec<String>,
    pub overrides: Vec<String>,
    warnings: Vec<String>,
    /// A command that sends a first message.
    pub example: String,
}

impl Summary {
    pub fn new(source: &ConfigSource, file: &Config, services: &LocalServices) -> Self {
        let api = format!("http://{}", local(services.ports.http));
        // The others concern sections that are overridden.
        let warnings = file
            .warnings
            .iter()
            .filter(|it| it.starts_with("channels."));
        Self {
            config: source.file().map(|path| path.display().to_string()),
            example: example(file, &api),
            api,
            smtp: local(services.ports.smtp).to_string(),
            smtp_channel: smtp_channel(file),
            inbox: format!("http://{}/inbox", local(services.ports.console)),
            database: without_password(&services.database).into(),
            channels: file.names.channel_names(),
            overrides: services.describe_overrides(file),
            warnings: warnings.cloned().chain(rule_warnings(file)).collect(),
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(config) = &self.config {
            writeln!(f, "Running {config}, with these overrides:")?;
        } else {
            writeln!(
                f,
                "There is no nuncio.toml. Running the channels of `nuncio init`:"
            )?;
        }
        self.overrides
            .iter()
            .try_for_each(|line| writeln!(f, "  {line}"))?;
        self.warnings
            .iter()
            .try_for_each(|line| writeln!(f, "warning: {line}"))?;
        writeln!(f, "\nChannels  {}", self.channels.join(", "))?;
        writeln!(f, "Ledger    {}", self.database)?;
        writeln!(f, "HTTP API  {}", self.api)?;
        if let Some(channel) = &self.smtp_channel {
            writeln!(
                f,
                "SMTP      {}, for {channel} or the channel that you log in as",
                self.smtp
            )?;
        }
        writeln!(f, "Console   {}", self.inbox)?;
        write!(
            f,
            "\nReady. Send a message, and read it in the console. Ctrl-C stops and removes the ledger.\n\n{}\n",
            self.example
        )
    }
}

/// A `curl` command for a channel that sends it at once, if there is one.
fn example(file: &Config, api: &str) -> String {
    let mut channels: Vec<&Channel> = file.channels.iter().map(|it| &**it).collect();
    channels.sort_by_key(|it| {
        (
            it.limits.send_window.is_some(),
            it.only_to.is_some(),
            it.kind != Kind::Sms,
        )
    });
    let complete = channels.iter().find_map(|channel| match channel.rules {
        Some(_) => Some((*channel, sample_arguments(channel)?)),
        None => Some((*channel, format!("-d '{}'", example_message(channel)?))),
    });
    let incomplete = channels
        .first()
        .map(|it| (*it, "-d @YOUR_MESSAGE.json".to_owned()));
    complete.or(incomplete).map_or_else(String::new, |(channel, arguments)| {
        format!("curl '{api}/v1/notifications?channel={}' -H 'content-type: application/json' \\\n  {arguments}", channel.name)
    })
}

fn example_message(channel: &Channel) -> Option<String> {
    let (to, from, content) = match channel.kind {
        Kind::Email => (
            "ann@example.org",
            "shop@example.com",
            r#""subject": "Hello", "text": "Hello, Ann""#,
        ),
        Kind::Sms => {
            let is_served = |to: &&str| {
                channel
                    .limits
                    .regions
                    .as_ref()
                    .is_none_or(|it| it.contains(to))
                    && channel.providers.iter().any(|it| it.serves_region_of(to))
            };
            (
                NUMBERS.into_iter().find(is_served)?,
                "Shop",
                r#""text": "Your code is 1234""#,
            )
        }
    };
    let mut fields = format!(r#""key": "hello/1", "to": "{to}", {content}"#);
    if channel
        .providers
        .iter()
        .any(|it| channel.sender_at(it).is_none())
    {
        fields += &format!(r#", "from": "{from}""#);
    }
    if channel.ordering.is_some() {
        fields += r#", "stream": "hello", "seq": 1"#;
    }
    Some(format!("{{{fields}}}"))
}

fn sample_arguments(channel: &Channel) -> Option<String> {
    let sample = channel
        .samples
        .iter()
        .find(|it| it.expected == SampleResult::Sent)?;
    let attributes = sample
        .origin
        .attributes
        .iter()
        .map(|(name, value)| format!("ce-{name}: {value}"));
    let headers = sample
        .origin
        .headers
        .iter()
        .map(|(name, value)| format!("{name}: {value}"));
    let headers: String = attributes
        .chain(headers)
        .map(|it| format!("-H {} ", shell_quote(&it)))
        .collect();
    Some(format!(
        "{headers}-d @{}",
        shell_quote(&sample.path.to_string_lossy())
    ))
}
