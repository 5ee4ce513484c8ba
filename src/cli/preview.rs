//! `nuncio preview`: arguments and output.

use std::process::ExitCode;

use anyhow::{Context as _, anyhow, ensure};

use crate::preview::{self, Preview, PreviewInput, ResponsePreview};
use nuncio_config::Config;
use nuncio_engine::intake::manual::{self, MessageArgs};
use nuncio_output::json;
use nuncio_output::terminal::print_result;

/// The key of a message that has none. It only has to be constant.
const DEFAULT_KEY: &str = "preview";

/// Show the request for a message without sending it, and how a response would be classified.
///
/// Needs no database or broker, and reads no secrets: the request shows their names instead. An invalid message is
/// rejected with the same error as in the quarantine. The exit code is 1 for an invalid message, and for a response
/// that no rule matches.
#[derive(clap::Args, Debug)]
#[command(
    mut_arg("to", |to| to.required_unless_present_any(["json_body", "message", "answer", "status"]))
)]
pub(super) struct PreviewArgs {
    #[command(flatten)]
    options: MessageArgs,
    /// Provider to show the request for, instead of the channel's first.
    #[arg(long)]
    provider: Option<String>,
    /// Classify the HTTP response in this file (the output of `curl -i`, or only the body); - reads standard input.
    #[arg(long, value_name = "FILE")]
    answer: Option<String>,
    /// HTTP status of the response, if the file has only the body.
    #[arg(long, value_parser = clap::value_parser!(u16).range(100..600))]
    status: Option<u16>,
    /// Write the email's HTML to this file, to open it in a browser.
    #[arg(long, value_name = "FILE")]
    write_html: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(config: &Config, args: &PreviewArgs) -> anyhow::Result<ExitCode> {
    let preview = build(config, args)?;
    if let Some(file) = &args.write_html {
        let html = preview
            .html
            .as_ref()
            .context("--write-html: the message has no HTML")?;
        // Without the email's header, only a byte order mark tells a browser the encoding.
        std::fs::write(file, format!("\u{feff}{html}"))
            .map_err(|error| anyhow!("{file} cannot be written: {error}"))?;
    }
    let output = match args.json {
        true => json::compact(&preview),
        false => render(&preview),
    };
    let is_unclassified = preview.response.is_some_and(|it| it.is_unclassified);
    Ok(print_result(&output, u8::from(is_unclassified)))
}

fn build(config: &Config, args: &PreviewArgs) -> anyhow::Result<Preview> {
    let options = &args.options;
    ensure!(
        !(options.is_piped() && args.answer.as_deref() == Some("-")),
        "standard input cannot be both the message and the response"
    );
    let channel = options.channel(&config.channels)?;
    let read_message = || options.json(Some(DEFAULT_KEY));
    let message = options.has_message().then(read_message).transpose()?;
    let response = args.answer.as_deref().map(manual::input).transpose()?;
    let input = PreviewInput {
        provider: args.provider.as_deref(),
        message: message.as_deref(),
        origin: options.origin(),
        response: response.as_deref(),
        status: args.status,
    };
    preview::run(config, channel, &input)
}

fn render(preview: &Preview) -> String {
    let mut head = format!(
        "channel  {}\nprovider {}",
        preview.channel, preview.provider
    );
    if let Some(size) = &preview.size {
        head += &format!("\nsize     {}", size.summary);
    }
    for note in &preview.notes {
        head += &format!("\nnote     {note}");
    }
    let mut parts = vec![head];
    parts.extend(
        preview
            .rule
            .iter()
            .map(|rule| render_message(rule, preview)),
    );
    parts.extend(preview.request.iter().map(ToString::to_string));
    parts.extend(preview.response.iter().map(render_response));
    parts.join("\n\n")
}

/// The fields that a rule rendered, without those that a terminal cannot show.
fn render_message(rule: &str, preview: &Preview) -> String {
    let mut text = format!("rule        {rule}");
    for (name, value) in &preview.message {
        let value = match &**name {
            "html" => "(see it with --write-html FILE)".to_owned(),
            "attachments" => continue,
            _ => value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned),
        };
        for (index, line) in value.lines().enumerate() {
            let (name, line) = (
                if index == 0 { name } else { "" },
                line.replace(char::is_control, " "),
            );
            text += format!("\n{name:12}{line}").trim_end_matches(' ');
        }
    }
    text
}

fn render_response(response: &ResponsePreview) -> String {
    let means = match response.is_unclassified {
        true => "unclassified",
        false => response.means,
    };
    let mut text = match (response.is_accepted, &response.provider_id) {
        (true, Some(id)) => format!("response {means}, id {id}"),
        (true, None) => format!("response {means}, without an id"),
        (false, _) => format!("response {means}\n         {}", response.detail),
    };
    for (name, lines) in [("because", &response.reasons), ("next", &response.next)] {
        for (index, line) in lines.iter().enumerate() {
            let name = if index == 0 { name } else { "" };
            text += &format!("\n{name:9}{line}");
        }
    }
    text
}

#[cfg(test)]
#[path = "preview_tests.rs"]
mod tests;
