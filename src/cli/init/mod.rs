//! `nuncio init`.

mod channels;
mod providers;

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};

use self::providers::{PROVIDERS, ProviderTemplate, SANDBOX, WITHOUT_DEDUPE};
use super::exit::{COULD_NOT_RUN, NOT_CHANGED};
use super::{fail, print};
use crate::check::spares::{WITHOUT_RECEIPTS, WITHOUT_SPARE};
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::country;
use nuncio_domain::time_zone::TimeZone;
use nuncio_output::terminal::shell_quote;

/// Marks the values that only the user knows.
const EDIT_MARK: &str = "# EDIT";

const HEADER: &str = "\
# nuncio's configuration. Postgres is taken from NUNCIO_DATABASE_URL, and RabbitMQ, if used, from NUNCIO_AMQP_URL.
# A secret is \"env:NAME\" or \"file:/run/secrets/name\". docs/reference/configuration.md describes every key.
# A channel's `purpose` sets its policy, resends and limits. `nuncio check --verbose` shows them.
# A setting that appears several times is explained the first time.
";

const SUPPRESSION: &str = "\
# Without this secret, a copy of the database reveals erased codes. Back it up: once it has been used, no worker starts without it.
[suppression]
key = \"env:NUNCIO_SUPPRESSION_KEY\"
key_optional = true             # until then, workers may start without it
";

const RETENTION_AND_ALERTS: &str = "\
[retention]
prune_every = \"24h\"             # delete notifications that ended more than 90 days ago
quarantine = \"90d\"              # delete quarantined messages after 90 days, although they were never sent

# Post incidents to your chat or PagerDuty: docs/guides/alerts.md
# [alerts]
# url = \"env:NUNCIO_ALERTS_URL\"
# format = \"slack\"
";

const WITHOUT_BROKER: &str = "\
# No RabbitMQ: applications use the HTTP API, or an outbox (docs/guides/outbox.md).
[broker]
enabled = false
";

const INTAKE: &str = "\
# POST /v1/notifications. To listen on another address, add a token: `nuncio token NAME`.
[intake]
listen = \"127.0.0.1:8082\"
";

const SMTP: &str = "\
# For applications that send email by SMTP (docs/guides/smtp.md). Also set `auto_submitted = false` on their providers.
# [intake.smtp]
# listen = \"127.0.0.1:2525\"
# channel = \"email-transactional\"   # for clients that do not log in
";

const RECEIPTS_AND_CONSOLE: &str = "\
# Delivery receipts, bounces and opt-outs from providers: docs/guides/receipts.md
# [receipts]
# url = \"https://hooks.example.com\"   # the public URL of a TLS proxy for 127.0.0.1:8081

# The web console: docs/operations/console.md
# [console]
# listen = \"127.0.0.1:8083\"
";

/// Write a first configuration for your providers.
///
/// It has channels for login codes, transactional messages and marketing, with limits against producers' loops and SMS
/// pumping. The file is the one that --config names. If it exists, it is kept and the exit code is 3.
#[derive(clap::Args, Debug)]
pub(super) struct InitArgs {
    /// The kinds of provider, in order of preference: the later ones are spares. `sandbox` is the local one of `nuncio sandbox`.
    #[arg(long, value_name = "KIND", required = true, num_args = 1.., value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(PROVIDERS.iter().map(|provider| provider.name)).try_map(|name| providers::find(&name)))]
    provider: Vec<&'static ProviderTemplate>,
    /// Write only the channels for these purposes. [default: all]
    #[arg(long, value_name = "PURPOSE", num_args = 1.., value_delimiter = ',', value_parser = channels::PURPOSES)]
    channels: Vec<String>,
    /// Send SMS only to these regions, such as GB,DE. [default: all]
    #[arg(long, value_name = "REGION", num_args = 1.., value_delimiter = ',', value_parser = country::parse)]
    regions: Vec<String>,
    /// Time zone of the hours in which marketing SMS are sent, such as Europe/Berlin.
    #[arg(long, value_name = "ZONE", default_value = "UTC", value_parser = time_zone)]
    time_zone: String,
    /// Run without RabbitMQ, and accept notifications over HTTP.
    #[arg(long)]
    no_broker: bool,
    /// Replace the file if it exists.
    #[arg(long, conflicts_with = "print")]
    force: bool,
    /// Print the configuration instead of writing it.
    #[arg(long)]
    print: bool,
}

impl InitArgs {
    fn includes(&self, purpose: &str) -> bool {
        self.channels.is_empty() || self.channels.iter().any(|it| it == purpose)
    }
}

fn time_zone(name: &str) -> Result<String, &'static str> {
    TimeZone::named(name)
        .map(|zone| zone.name().to_owned())
        .ok_or("expected an IANA time zone, such as Europe/Berlin")
}

pub(super) fn run(path: &Path, mut args: InitArgs) -> ExitCode {
    let mut seen = BTreeSet::new();
    args.provider.retain(|provider| seen.insert(provider.name));
    let text = render(&args);
    if args.print {
        return print(text.trim_end());
    }
    let name = path.display();
    match write(path, &text, args.force) {
        Ok(()) => print(&next_steps(path, &args, &text)),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => fail(
            &format!(
                "{name} already exists: replace it with --force, or name another file with --config"
            ),
            NOT_CHANGED,
        ),
        Err(error) => fail(&format!("cannot write {name}: {error}"), COULD_NOT_RUN),
    }
}

/// The file of `nuncio init --provider twilio,vonage-sms,postmark,ses --no-broker`.
pub(super) fn starter_file() -> String {
    render(&InitArgs {
        provider: ["twilio", "vonage-sms", "postmark", "ses"]
            .into_iter()
            .flat_map(providers::find)
            .collect(),
        channels: Vec::new(),
        regions: Vec::new(),
        time_zone: "UTC".to_owned(),
        no_broker: true,
        force: false,
        print: false,
    })
}

fn write(path: &Path, text: &str, replace: bool) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options
        .write(true)
        .create(true)
        .truncate(true)
        .create_new(!replace);
    options.open(path)?.write_all(text.as_bytes())
}

fn render(args: &InitArgs) -> String {
    let mut parts = vec![
        HEADER.to_owned(),
        SUPPRESSION.to_owned(),
        RETENTION_AND_ALERTS.to_owned(),
    ];
    if args.no_broker {
        parts.extend([WITHOUT_BROKER, INTAKE].map(str::to_owned));
    }
    if let Some(channel) = channels::example_name(args, Kind::Email) {
        parts.push(SMTP.replace("email-transactional", &channel));
    }
    parts.push(RECEIPTS_AND_CONSOLE.to_owned());
    let channels = channels::plan(args);
    parts.extend(channels.iter().map(|it| it.render(args)));
    let mut tables = Vec::from_iter(args.provider.iter().map(|it| it.table()));
    for table in channels.iter().flat_map(|it| it.provider_tables()) {
        if !tables.contains(&table) {
            tables.push(table);
        }
    }
    parts.extend(tables.into_iter().map(|it| it.text));
    if args.channels.is_empty()
        && args
            .provider
            .iter()
            .any(|provider| provider.name == SANDBOX)
    {
        parts.push(WITHOUT_DEDUPE.to_owned());
    }
    without_repeated_comments(&parts.join("\n"))
}

/// Removes the explanation from each line that repeats an earlier one. Settings that are commented out stay, and so
/// does [`EDIT_MARK`].
fn without_repeated_comments(text: &str) -> String {
    let mut seen = BTreeSet::new();
    let mut result = String::new();
    for line in text.lines() {
        let is_repeat = !seen.insert(line) && !line.contains(EDIT_MARK);
        let is_prose = line.starts_with('#') && !line.contains(" = ");
        if is_repeat && is_prose {
            continue;
        }
        let without_comment = line.split_once("  #").filter(|_| is_repeat);
        result.push_str(without_comment.map_or(line, |(setting, _)| setting.trim_end()));
        result.push('\n');
    }
    result
}

/// What the channels lack, and what the accounts must allow.
fn limitations(args: &InitArgs) -> Vec<String> {
    let channels = channels::plan(args);
    let alone = channels.iter().filter(|it| it.providers.len() == 1);
    let alone = alone.map(|it| it.name()).collect::<Vec<_>>().join(", ");
    let mut lines = Vec::new();
    if !alone.is_empty() {
        lines.push(format!("No spare on {alone}: {WITHOUT_SPARE}."));
        lines.push(
            "A second provider is a spare for all but campaigns, which stay with their opt-outs."
                .to_owned(),
        );
    }
    lines.push(format!(
        "No channel has receipts yet: {WITHOUT_RECEIPTS}. See docs/guides/receipts.md."
    ));
    for provider in &args.provider {
        if let Some(permission) = provider.facts().untracked_permission
            && args.includes(channels::CODES)
        {
            let name = provider.name;
            lines.push(format!(
                "Allow {permission}, or {name} denies every email of email-codes."
            ));
        }
    }
    lines
}

fn next_steps(path: &Path, args: &InitArgs, text: &str) -> String {
    let name = path.display().to_string();
    let mut lines = vec![format!("Wrote {name}.")];
    if text.contains(EDIT_MARK) {
        lines.push(format!("Replace the values that are marked `{EDIT_MARK}`."));
    }
    let sends_sms = args
        .provider
        .iter()
        .any(|provider| provider.kinds.contains(&Kind::Sms));
    if sends_sms && args.regions.is_empty() {
        lines.push("SMS may go to any country. Set `regions` to limit SMS pumping.".into());
    }
    lines.extend(limitations(args));
    let other_file = (name != "nuncio.toml").then(|| shell_quote(&name));
    let flag = other_file.as_ref().map(|file| format!(" --config {file}"));
    lines.push(format!(
        "\nTry it without a database or secrets: `nuncio dev{}`.\n\nNext:",
        flag.unwrap_or_default()
    ));
    lines.extend(other_file.map(|file| format!("  export NUNCIO_CONFIG={file}")));
    lines.push("  export NUNCIO_DATABASE_URL=postgres://USER:PASSWORD@HOST/DATABASE".into());
    if !args.no_broker {
        lines.push("  export NUNCIO_AMQP_URL=amqp://USER:PASSWORD@HOST".into());
    }
    lines.push(
        "  export NUNCIO_SUPPRESSION_KEY=...    # for production: from `openssl rand -hex 32`; keep it".into(),
    );
    let secrets = args
        .provider
        .iter()
        .flat_map(|provider| provider.variables());
    let secrets: BTreeSet<&str> = secrets.collect();
    lines.extend(secrets.iter().map(|name| format!("  export {name}=...")));
    if args
        .provider
        .iter()
        .any(|provider| provider.name == SANDBOX)
    {
        lines.push("  nuncio sandbox &".into());
    }
    let (kind, message) = if sends_sms {
        (Kind::Sms, "--to YOUR_NUMBER")
    } else {
        (Kind::Email, "--to YOUR_ADDRESS --subject Hello")
    };
    let channel = channels::example_name(args, kind).unwrap_or_default();
    lines.push(format!(
        "  nuncio migrate\n  nuncio check\n  nuncio run &\n  \
         nuncio publish --channel {channel} --key hello/1 {message} --text Hello\n  \
         nuncio explain --channel {channel} hello/1"
    ));
    lines.join("\n")
}

#[cfg(test)]
mod tests;
