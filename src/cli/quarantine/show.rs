//! `nuncio quarantine show`.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde::Serialize;

use crate::cli::ViewerArg;
use crate::cli::exit::DONE;
use crate::cli::terminal::Terminal;
use nuncio_ledger::Ledger;
use nuncio_ledger::quarantine::review::{QuarantineLine, QuarantinedRow};
use nuncio_ops::OpsError;
use nuncio_ops::quarantine::{self, QuarantineSummary};
use nuncio_output::format;
use nuncio_rules::EventOrigin;

#[derive(Clone, Debug, Args)]
pub(super) struct QuarantineShowArgs {
    /// The message id, as `nuncio quarantine list` shows it.
    id: i64,
    /// Also show the body, with content and recipient. The history records the access.
    #[arg(long)]
    body: bool,
    #[command(flatten)]
    viewer: ViewerArg,
    /// Print JSON. The body is text if it is UTF-8, else Base64.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct QuarantineDetails<'a> {
    #[serde(flatten)]
    summary: QuarantineSummary<'a>,
    history: Vec<QuarantineLine>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
    #[serde(flatten)]
    origin: Option<&'a EventOrigin>,
}

pub(super) async fn run(
    ledger: &Ledger,
    args: &QuarantineShowArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let Some(row) = ledger.quarantined_by_id(&[args.id]).await?.pop() else {
        let message = format!("There is no quarantined message {}.\n", args.id);
        return terminal.not_found(args.json, &message);
    };
    let body = match args.body && row.kept {
        true => {
            let by = args.viewer.name("--body")?;
            ledger.reveal_quarantined(row.id, &by).await?
        }
        false => None,
    };
    // A routing key may name a person, so it is shown only with the body.
    let kept = ledger
        .kept_messages(body.as_ref().map(|_| row.id).as_slice())
        .await?;
    let origin = kept
        .first()
        .and_then(|(_, message)| Some(&*message.event.as_ref()?.origin));
    let (history, body) = (quarantine::history(ledger, row.id).await?, body.as_deref());
    if args.json {
        let text = body.and_then(|body| str::from_utf8(body).ok());
        terminal.print_json(&QuarantineDetails {
            summary: (&row).into(),
            history,
            body: text,
            origin,
            body_base64: (body.filter(|_| text.is_none())).map(|body| STANDARD.encode(body)),
        })?;
    } else {
        terminal.print(&render(&row, &history, args.body, body, origin))?;
    }
    Ok(DONE)
}

fn render(
    row: &QuarantinedRow,
    history: &[QuarantineLine],
    wants_body: bool,
    body: Option<&[u8]>,
    origin: Option<&EventOrigin>,
) -> String {
    let summary = QuarantineSummary::from(row);
    let at = |time| format::ago(time, row.now);
    let mut text = format!(
        "{} from {}: {}, {}\n\n",
        row.id,
        format::name(&row.queue),
        format::name(&row.reason),
        row.state
    );
    let mut fact = |label: &str, value: String| {
        let _ = writeln!(text, "  {label:<11} {value}");
    };
    fact("detail", summary.detail);
    fact(
        "arrived",
        format!(
            "{}, first at {}",
            if row.seen == 1 {
                "once".to_owned()
            } else {
                format!("{} times", row.seen)
            },
            at(row.first_at)
        ),
    );
    fact("last", at(row.last_at));
    fact("bytes", row.body_size.to_string());
    fact("sha-256", summary.body_sha256);
    if let Some(id) = &row.message_id {
        fact("message id", format::key(id));
    }
    if let Some(origin) = origin {
        fact("routing key", format!("{:?}", origin.routing_key));
        fact("attributes", format!("{:?}", origin.attributes));
        fact("headers", format!("{:?}", origin.headers));
    }
    match body {
        // The body can be anything, so all but printable ASCII is escaped.
        Some(body) => fact("body", format!("\"{}\"", body.escape_ascii())),
        None if !row.kept => fact("body", "not kept".to_owned()),
        None if wants_body => fact("body", "deleted in the meantime".to_owned()),
        None => fact("body", "kept; use --body to show it".to_owned()),
    }
    for line in history {
        let (
            at,
            QuarantineLine {
                actor,
                event,
                detail,
                ..
            },
        ) = (format::time(line.at, row.now), line);
        let _ = writeln!(text, "  {at}  {actor}  {event}: {detail}");
    }
    text
}
