//! Flattens a tree of MIME parts into one text, one HTML, one invitation and a list of files.

use serde::Serialize;

use super::encoding::check_charset;
use super::file::File;
use super::invalid;
use super::part::{Budget, Part, check_limit};
use nuncio_domain::message::attachment::content_id_problem;
use nuncio_domain::message::email::is_calendar;
use nuncio_engine::intake::decode::Rejection;

/// How often one link is rewritten, which bounds the growth of the HTML.
const MAX_LINK_REPEATS: usize = 1000;

/// Nested multiparts. Libraries write at most four.
const MAX_DEPTH: usize = 10;

const SIGNED: &str =
    "signed or encrypted email cannot be sent, because its MIME structure is rebuilt";

#[derive(Default, Serialize)]
pub(super) struct Body<'a> {
    #[serde(flatten)]
    pub(super) texts: Texts,
    pub(super) calendar: Option<String>,
    pub(super) attachments: Vec<File<'a>>,
    /// Links to files that providers cannot carry, and the ids that replace them.
    #[serde(skip)]
    new_ids: Vec<(String, String)>,
}

/// The alternative forms of a body, or of a section of it.
#[derive(Default, Serialize)]
pub(super) struct Texts {
    pub(super) text: Option<String>,
    pub(super) html: Option<String>,
}

/// What a part is to the multipart that contains it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Section,
    Alternative,
    /// Something that the root of a multipart/related refers to.
    Resource,
}

impl<'a> Body<'a> {
    pub(super) fn read(root: &Part<'a>, budget: &mut Budget) -> Result<Self, Rejection> {
        // As an attachment, this type is an ordinary file.
        if root.media_type.ends_with("pkcs7-mime") {
            return Err(invalid(SIGNED));
        }
        let mut body = Self::default();
        body.texts = body.read_part(root, Role::Section, 0, budget)?;
        body.texts.html =
            (body.texts.html.take()).map(|html| body.new_ids.iter().fold(html, relink));
        // An email may have only a subject, but providers require a body.
        let forms = [&body.texts.text, &body.texts.html, &body.calendar];
        if forms.into_iter().flatten().all(String::is_empty) && body.attachments.is_empty() {
            body.texts.text = Some("\n".into());
        }
        Ok(body)
    }

    /// Collects the files of a part, and returns its texts.
    fn read_part(
        &mut self,
        part: &Part<'a>,
        role: Role,
        depth: usize,
        budget: &mut Budget,
    ) -> Result<Texts, Rejection> {
        if part.media_type.starts_with("multipart/") {
            return self.read_multipart(part, depth + 1, budget);
        }
        let id = part.headers.text("Content-ID");
        let id = id.map(|id| id.trim_matches(['<', '>']).to_owned());
        let is_named = part.filename.is_some();
        let is_body = !part.is_attachment
            && match role {
                Role::Section => !is_named,
                Role::Alternative => true,
                Role::Resource => !is_named && id.is_none(),
            };
        let is_alternative = is_body && role == Role::Alternative;
        let mut texts = Texts::default();
        match part.media_type.as_str() {
            "text/plain" if is_body => texts.text = Some(part.text()),
            "text/html" if is_body => texts.html = Some(part.text()),
            "text/calendar" if is_alternative && self.calendar.is_none() => match calendar(part) {
                text if text.is_empty() || is_calendar(&text) => self.calendar = Some(text),
                _ => self.add_file(part, role, id)?,
            },
            // Their formats require an ordinary alternative, which most mail programs show instead.
            "text/x-amp-html" | "text/watch-html"
                if is_alternative && !is_named && id.is_none() => {}
            _ => self.add_file(part, role, id)?,
        }
        if let Some(text) = texts.text.as_ref().or(texts.html.as_ref()) {
            check_charset(part.parameter("charset"), text)?;
        }
        Ok(texts)
    }

    fn add_file(
        &mut self,
        part: &Part<'a>,
        role: Role,
        id: Option<String>,
    ) -> Result<(), Rejection> {
        let location = part.headers.text("Content-Location");
        let location = location.filter(|_| role == Role::Resource && id.is_none());
        let mut file = File::read(part, id.filter(|id| !id.is_empty()), role == Role::Section)?;
        // A link leads to the first file with its id.
        let mut earlier = self.attachments.iter().filter(|it| it.content_id.is_some());
        match earlier.find(|it| it.content_id == file.content_id) {
            Some(first) if first.filename == file.filename && first.content == file.content => {
                return Ok(());
            }
            Some(_) => file.content_id = None,
            None => {}
        }
        let invalid_id = file
            .content_id
            .take_if(|id| content_id_problem(id).is_some());
        if let Some(link) = location.or(invalid_id.map(|id| format!("cid:{id}"))) {
            let id = format!("part{}@nuncio.invalid", self.attachments.len());
            self.new_ids
                .push((link, file.content_id.insert(id).clone()));
        }
        self.attachments.push(file);
        Ok(())
    }

    fn read_multipart(
        &mut self,
        multipart: &Part<'a>,
        depth: usize,
        budget: &mut Budget,
    ) -> Result<Texts, Rejection> {
        check_limit(depth, MAX_DEPTH, "levels of multiparts")?;
        let role = match multipart.media_type.as_str() {
            "multipart/signed" | "multipart/encrypted" => return Err(invalid(SIGNED)),
            "multipart/report" => {
                return Err(invalid(
                    "a delivery or read report (multipart/report) cannot be sent as such",
                ));
            }
            "multipart/alternative" => Role::Alternative,
            "multipart/related" => Role::Resource,
            _ => Role::Section,
        };
        let parts = multipart.subparts(budget)?;
        let start = multipart.parameter("start");
        let is_start = |part: &Part<'_>| part.headers.all("Content-ID") == [start];
        let root = parts.iter().position(is_start).unwrap_or(0);
        let mut texts = Texts::default();
        for (index, part) in parts.iter().enumerate() {
            let is_root = role == Role::Resource && index == root;
            let own_role = if is_root { Role::Section } else { role };
            let next = self.read_part(part, own_role, depth, budget)?;
            texts = texts.merge(next, role == Role::Alternative);
        }
        Ok(texts)
    }
}

impl Texts {
    /// Adds another alternative, or else the next section. Apple Mail splits the text around each inline file.
    fn merge(mut self, mut next: Self, is_alternative: bool) -> Self {
        let forms = |texts: &mut Self| {
            [&mut texts.text, &mut texts.html].map(|form| {
                form.take_if(|text| text.trim().is_empty());
                form.is_some()
            })
        };
        let (ours, theirs) = (forms(&mut self), forms(&mut next));
        // A reader of one form would miss the sections that have only the other, and only HTML can hold both.
        if !is_alternative && ours != theirs && ours.contains(&true) && theirs.contains(&true) {
            for section in [&mut self, &mut next] {
                section.html =
                    (section.html.take()).or_else(|| section.text.as_deref().map(to_html));
                section.text.take_if(|_| !(ours[0] && theirs[0]));
            }
        }
        // Of two alternatives, mail programs show the last.
        let join = |first: Option<String>, second: Option<String>| match (first, second) {
            (Some(first), Some(second)) if !is_alternative => Some(first + "\n" + second.as_str()),
            (first, second) => second.or(first),
        };
        self.text = join(self.text, next.text);
        self.html = join(self.html, next.html);
        self
    }
}

fn to_html(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;");
    format!("<pre style=\"white-space: pre-wrap\">{escaped}</pre>")
}

/// Points a link, in an attribute or in CSS, to an id.
fn relink(mut html: String, (link, id): &(String, String)) -> String {
    for link in [link, &link.replace(' ', "%20")] {
        for (open, close) in [('"', '"'), ('\'', '\''), ('(', ')')] {
            let (old, new) = (
                format!("{open}{link}{close}"),
                format!("{open}cid:{id}{close}"),
            );
            html = html.replacen(&old, &new, MAX_LINK_REPEATS);
        }
    }
    html
}

/// The content type that is sent takes its method from the object, so one that only the header states is moved there.
fn calendar(part: &Part<'_>) -> String {
    const BEGIN: &str = "BEGIN:VCALENDAR\n";
    let (mut text, method) = (part.text(), part.parameter("method").to_ascii_uppercase());
    if !method.is_empty() && !text.to_ascii_uppercase().contains("\nMETHOD") {
        text = text.replacen(BEGIN, &format!("{BEGIN}METHOD:{method}\n"), 1);
    }
    text.replace('\n', "\r\n")
}
