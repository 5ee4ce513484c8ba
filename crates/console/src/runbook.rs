//! The runbook, so that a next step can link to its task wherever nuncio is installed.

use axum::extract::Path;
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use minijinja::{Value, context};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};
use serde_json::json;

use super::render::page::{ConsoleError, ConsolePage, accepts, wants_json};

const RUNBOOK: &str = include_str!("../../../runbook.md");

/// Begins the line that gives the following heading a second anchor.
const ALIAS: &str = "<a id=\"";

pub(super) async fn whole(headers: HeaderMap) -> Response {
    respond(&headers, without_aliases(RUNBOOK.lines()))
}

pub(super) async fn task(
    Path(anchor): Path<String>,
    headers: HeaderMap,
) -> Result<Response, ConsoleError> {
    let task = section(&anchor);
    let task = task.ok_or_else(|| ConsoleError::not_found("The runbook has no such task."))?;
    Ok(respond(&headers, task))
}

/// A client that asks for neither HTML nor JSON gets the Markdown.
fn respond(headers: &HeaderMap, markdown: String) -> Response {
    if !(accepts(headers, "text/html") || wants_json(headers)) {
        return markdown.replace("](#", "](/runbook/").into_response();
    }
    // A task's heading becomes the page's.
    let source = markdown.strip_prefix('#').filter(|it| it.starts_with('#'));
    let html = Value::from_safe_string(to_html(source.unwrap_or(&markdown)));
    ConsolePage::new("runbook", "Runbook", json!({ "markdown": markdown }))
        .with_context(context! { html })
        .into_response()
}

/// Raw HTML is shown as text. The console does not serve the rest of the manual, so a link to it becomes the page's path.
fn to_html(markdown: &str) -> String {
    let (mut events, mut manual_page) = (Vec::new(), None);
    for mut event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
        if let Event::Html(text) | Event::InlineHtml(text) = event {
            event = Event::Text(text);
        } else if let Event::Start(Tag::Link { dest_url, .. }) = &mut event {
            if let Some(anchor) = dest_url.strip_prefix('#') {
                *dest_url = format!("/runbook/{anchor}").into();
            } else if !dest_url.starts_with("https://") {
                manual_page = Some(dest_url.clone());
                continue;
            }
        } else if event == Event::End(TagEnd::Link)
            && let Some(path) = manual_page.take()
        {
            events.extend([Event::Text(" (".into()), Event::Code(path)]);
            event = Event::Text(")".into());
        }
        events.push(event);
    }
    let mut rendered = String::new();
    html::push_html(&mut rendered, events.into_iter());
    rendered
}

/// The section whose heading has this anchor.
fn section(anchor: &str) -> Option<String> {
    let has_anchor = |line: &str| match line.strip_prefix("## ") {
        Some(heading) => anchor_of(heading) == anchor,
        None => line.strip_prefix(ALIAS).and_then(|it| it.split('"').next()) == Some(anchor),
    };
    let mut lines = RUNBOOK
        .lines()
        .skip_while(|line| !has_anchor(line))
        .skip_while(|line| !line.starts_with("## "));
    let heading = lines.next()?;
    let body = lines.take_while(|line| !line.starts_with("## "));
    Some(without_aliases(std::iter::once(heading).chain(body)))
}

/// As GitHub derives it.
fn anchor_of(heading: &str) -> String {
    heading
        .to_lowercase()
        .replace(' ', "-")
        .replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

fn without_aliases<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    lines
        .filter(|line| !line.starts_with(ALIAS))
        .flat_map(|line| [line, "\n"])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::health::FindingCode;
    use nuncio_health::findings::definition;

    #[test]
    fn every_task_that_a_finding_or_the_runbook_links_to_is_served_alone() {
        let of_findings =
            FindingCode::ALL.map(|it| definition(it).runbook.trim_start_matches("runbook.md#"));
        let of_links = RUNBOOK
            .split("](#")
            .skip(1)
            .filter_map(|it| it.split(')').next());
        for anchor in of_links.chain(of_findings) {
            let text = section(anchor).unwrap_or_else(|| panic!("{anchor} is missing"));
            assert!(
                text.starts_with("## ") && !text.contains("\n## ") && !text.contains(ALIAS),
                "{text}"
            );
        }
    }

    #[test]
    fn only_tasks_and_websites_are_links_and_raw_html_is_text() {
        for (markdown, expected) in [
            (
                "[pause](#task-pause)",
                r#"<a href="/runbook/task-pause">pause</a>"#,
            ),
            (
                "[site](https://example.com)",
                r#"<a href="https://example.com">site</a>"#,
            ),
            (
                "[the `key`](docs/a.md#key).",
                "the <code>key</code> (<code>docs/a.md#key</code>).",
            ),
            ("a <b>b</b>", "a &lt;b&gt;b&lt;/b&gt;"),
        ] {
            assert_eq!(to_html(markdown), format!("<p>{expected}</p>\n"));
        }
        assert_eq!(
            to_html("<script>a</script>"),
            "&lt;script&gt;a&lt;/script&gt;"
        );
    }

    #[test]
    fn an_alias_leads_to_the_task_that_follows_it() {
        let text = section("task-after-an-outage").unwrap();
        assert!(text.starts_with("## Task: messages failed during an outage\n"));
        assert_eq!(section("task"), None);
    }
}
