//! Parses a pasted HTTP response or SMTP reply.

use anyhow::{Context as _, ensure};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use nuncio_provider::client::MAX_RESPONSE_BYTES;
use nuncio_provider::{Response, Transport};

/// Parses the output of `curl -i` or `curl -v`, or a bare body with its `status`. `carrier` parses non-HTTP responses.
///
/// # Errors
/// If the status is missing or contradictory, or the body exceeds the workers' limit.
pub(super) fn parse(
    text: &[u8],
    status: Option<u16>,
    carrier: Option<&dyn Transport>,
) -> anyhow::Result<Response> {
    let text = String::from_utf8_lossy(text).replace("\r\n", "\n");
    let text = text.trim_start_matches('\u{feff}');
    if let Some(carrier) = carrier {
        let read = carrier.parse_response(text);
        return read.context("the response has no SMTP code; expected a reply such as: 250 2.0.0 Ok: queued as 4F3A2");
    }
    let text = received(text);
    let (mut detail, mut headers, mut body) = (None, HeaderMap::new(), &*text);
    // A proxy's response, "100 Continue" and redirects may precede the final response.
    while body.starts_with("HTTP/") {
        let (head, rest) = body.split_once("\n\n").unwrap_or((body, ""));
        let (first, lines) = head.split_once('\n').unwrap_or((head, ""));
        detail = first
            .split_whitespace()
            .nth(1)
            .and_then(|status| status.parse().ok());
        headers = lines.lines().filter_map(header).collect();
        body = rest;
    }
    if detail.is_none()
        && let Some((head, rest)) = body.split_once("\n\n")
        && !rest.trim().is_empty()
        && let Some(lines) = head.lines().map(header).collect::<Option<HeaderMap>>()
    {
        (headers, body) = (lines, rest);
    }
    ensure!(
        detail.is_none() || status.is_none() || detail == status,
        "the response already has the status {}: omit --status",
        detail.unwrap_or_default()
    );
    ensure!(
        body.len() <= MAX_RESPONSE_BYTES,
        "the response exceeds the limit of {MAX_RESPONSE_BYTES} bytes"
    );
    let status = detail.or(status);
    let status =
        status.context("the response has no status line: add the status, such as --status 200")?;
    Ok(Response::new(status, headers, body.trim_end().to_owned()))
}

fn header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
    Some((name, HeaderValue::from_bytes(value.trim().as_bytes()).ok()?))
}

/// Extracts the response from the output of `curl -v`.
fn received(text: &str) -> String {
    if !text.lines().any(|line| line.starts_with("< HTTP/")) {
        return text.to_owned();
    }
    // This follows the body without a newline.
    let text = text
        .rsplit_once("* Connection #")
        .map_or(text, |(before, _)| before);
    let is_reported = |line: &&str| {
        let marks = ["* ", "> ", "{ [", "} ["];
        !marks.iter().any(|mark| line.starts_with(mark)) && !matches!(*line, "*" | ">")
    };
    let lines = text.lines().filter(is_reported);
    let lines = lines.map(|line| match line {
        "<" => "",
        _ => line.strip_prefix("< ").unwrap_or(line),
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, status: Option<u16>) -> Result<(u16, String, String), String> {
        let response = parse(text.as_bytes(), status, None).map_err(|error| error.to_string())?;
        let header = response.headers.get("retry-after");
        let header = header.map_or("", |value| value.to_str().expect("ASCII"));
        let body = String::from_utf8(response.body.to_vec()).expect("UTF-8");
        Ok((response.status, header.to_owned(), body))
    }

    #[test]
    fn every_pasted_format_is_parsed() {
        let body = "{\"a\":\n\n 1}";
        let whole = format!("HTTP/1.1 429 Too Many\r\nRetry-After: 7\r\nX: y\r\n\r\n{body}\n");
        let verbose = format!(
            "* Connected to x\n> POST / HTTP/1.1\n> Retry-After: 1\n>\n}} [9 bytes data]\n< HTTP/2 429 \n\
             < retry-after: 7\n< \n{{ [9 bytes data]\n{body}* Connection #0 to host x left intact\n"
        );
        for (text, status) in [
            (whole.clone(), None),
            (whole.clone(), Some(429)),
            (format!("HTTP/1.1 100 Continue\r\n\r\n{whole}"), None),
            (format!("retry-after: 7\n\n{body}"), Some(429)),
            (format!("x: é\nretry-after: 7\n\n{body}"), Some(429)),
            (verbose, None),
        ] {
            let expected = Ok((429, "7".to_owned(), body.to_owned()));
            assert_eq!(read(&text, status), expected, "{text}");
        }
        let plain = |text: &str| read(text, Some(200)).map(|(_, _, body)| body);
        for text in [body, "OK: 12", "OK: 12\nOK: 13", "", "two\n\nparts"] {
            assert_eq!(plain(text).as_deref(), Ok(text));
        }
        assert_eq!(
            read("HTTP/1.1 204 No Content", None),
            Ok((204, String::new(), String::new()))
        );
    }

    #[test]
    fn the_status_must_be_given_exactly_once() {
        let missing = read("{}", None).expect_err("there is none");
        assert!(missing.contains("--status 200"), "{missing}");
        let two = read("HTTP/1.1 200 OK\n\n{}", Some(422)).expect_err("there are two");
        assert!(two.contains("200"), "{two}");
    }
}
