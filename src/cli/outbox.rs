//! `nuncio outbox`.

use anyhow::Context as _;

use nuncio_config::outbox::SCHEMA;
use nuncio_config::{Config, ConfigErrors};
use nuncio_domain::message::attachment::{max_body_bytes, parse_max_total};
use nuncio_engine::intake::decode::MAX_BODY_BYTES;
use nuncio_engine::outbox;
use nuncio_toml::values::unknown_name;

/// Set up an outbox: a table in your application's database that nuncio reads notifications from.
#[derive(clap::Args, Debug)]
pub struct OutboxArgs {
    #[command(subcommand)]
    command: OutboxCommand,
}

#[derive(clap::Subcommand, Debug)]
enum OutboxCommand {
    /// Print or apply the SQL that creates the outbox table and its function.
    Install {
        /// The schema for the table and the function. [default: nuncio; with --apply, the configured schema]
        #[arg(long, value_name = "NAME")]
        schema: Option<String>,
        /// Apply the SQL to the database of this configured outbox, as the user in its URL.
        #[arg(long, value_name = "OUTBOX", conflicts_with = "schema")]
        apply: Option<String>,
        /// Accept messages with attachments of this size, such as 7MB. [default: none; with --apply, the largest
        /// `max_attachments` of the configuration]
        #[arg(long, value_name = "SIZE", value_parser = parse_max_total)]
        max_attachments: Option<usize>,
    },
}

/// Returns the text to print. The configuration is loaded only for `--apply`.
pub async fn run(
    args: &OutboxArgs,
    config: impl FnOnce() -> Result<Config, ConfigErrors>,
) -> anyhow::Result<String> {
    let OutboxCommand::Install {
        schema,
        apply,
        max_attachments,
    } = &args.command;
    let max_bytes = max_attachments.map(max_body_bytes);
    let Some(name) = apply else {
        let schema = schema.as_deref().unwrap_or(SCHEMA);
        return Ok(outbox::sql(schema, max_bytes.unwrap_or(MAX_BODY_BYTES)));
    };
    let config = config()?;
    let outboxes = &config.outboxes;
    let names = outboxes.iter().map(|outbox| &*outbox.name);
    let selected = outboxes.iter().find(|outbox| *outbox.name == **name);
    let selected = selected.with_context(|| unknown_name("outbox", name, names))?;
    outbox::install(selected, max_bytes.unwrap_or(config.max_body_bytes())).await?;
    let schema = outbox::quote_if_needed(&selected.schema);
    Ok(format!(
        "Outbox installed. Grant your application's role these privileges:\n  \
         grant usage on schema {schema} to ROLE;\n  \
         grant execute on function {schema}.send(text, text, text), {schema}.send(text, text, jsonb) to ROLE;\n\
         Then, in any transaction:\n  \
         select {schema}.send('CHANNEL', 'KEY', '{{\"to\": \"...\", \"text\": \"...\"}}');"
    ))
}
