//! Downloads of a whole list: `/list.csv` and `/list.xlsx`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures_util::stream::try_unfold;

use super::forms::form::AuthorizedForm;
use super::render::page::ConsoleError;
use super::{Console, list};
use nuncio_health::export::{Export, ExportFormat, ExportRequest};
use nuncio_ops::{OpsError, names};

const XLSX: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

pub(super) async fn masked(
    State(console): State<Arc<Console>>,
    uri: Uri,
    Query(fields): Query<Vec<(String, String)>>,
) -> Result<Response, ConsoleError> {
    download(&console, &uri, fields, None).await
}

/// Requires the role `act`, and is recorded in the audit log. The filter may be in the URL or in the form.
pub(super) async fn with_recipients(
    State(console): State<Arc<Console>>,
    uri: Uri,
    Query(mut fields): Query<Vec<(String, String)>>,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let posted = form.fields().filter(|(name, _)| *name != "form");
    fields.extend(posted.map(|(name, value)| (name.to_owned(), value.to_owned())));
    download(&console, &uri, fields, Some(&form.user.name)).await
}

/// Streams the file. An error aborts the response, so that the client reports a failed download.
async fn download(
    console: &Console,
    uri: &Uri,
    fields: Vec<(String, String)>,
    reveal_to: Option<&str>,
) -> Result<Response, ConsoleError> {
    let fields: Vec<(&str, &str)> = fields.iter().map(|(name, it)| (&**name, &**it)).collect();
    let filter = list::parse(&fields)?.whole_filter(&console.names)?;
    let (channel, provider) = (filter.channel.as_deref(), filter.provider.as_deref());
    names::require_exist(&console.ledger, &console.names, channel, provider).await?;
    let permit = console.exports.clone().try_acquire_owned().map_err(|_| {
        let busy = "Other exports are running. Try again when one has finished.";
        ConsoleError::new(StatusCode::SERVICE_UNAVAILABLE, busy)
    })?;
    let (format, extension, kind) = match uri.path().ends_with(".csv") {
        true => (ExportFormat::Csv, "csv", "text/csv; charset=utf-8"),
        false => (ExportFormat::Xlsx, "xlsx", XLSX),
    };
    let request = ExportRequest {
        filter,
        names: &console.names,
        format,
        reveal_to,
    };
    let export = Export::start(&console.ledger, request).await?;
    let chunks = try_unfold((export, permit), |(mut export, permit)| async move {
        let chunk = export.next_chunk().await;
        let chunk = chunk.inspect_err(|error| tracing::warn!(%error, "an export failed"))?;
        Ok::<_, OpsError>(chunk.map(|chunk| (chunk, (export, permit))))
    });
    let file = format!("attachment; filename=\"notifications.{extension}\"");
    let headers = [(CONTENT_TYPE, kind.to_owned()), (CONTENT_DISPOSITION, file)];
    Ok((headers, Body::from_stream(chunks)).into_response())
}
