//! The changes that let a provider carry an email.
//!
//! A request is rendered again for each replay, so **the result for a stored [`Simplification`] must never change**.

use std::borrow::Cow;
use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

use super::attachment::{Attachment, DEFAULT_STEM, MAX_FILENAME_BYTES, OCTET_STREAM};
use super::email::INVITATION_NAME;
use super::notification::Content;

/// A longer ending is taken to be part of the name, in bytes.
const MAX_EXTENSION_BYTES: usize = 16;

/// A change that loses no recipient, reply address or content. Its name is part of `explain --json`.
///
/// The first two cost the email a feature, so only intake decides on them, if no provider of the channel can do without.
/// The others concern details, and a request makes them whenever its provider needs them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Simplification {
    CalendarAsFile,
    InlineImagesAsFiles,
    AsciiFileNames,
    NoSenderHeader,
    /// Made when the copy is [addressed](super::copies::Recipients::address), so no request has to apply it.
    PrivateCopy,
    MatchingFileTypes,
    NoNonAsciiHeaders,
    NoControlHeaders,
    NoLongNames,
    ChannelSender,
}

impl Simplification {
    /// Those that intake stores, and [`simplify`] applies to each request. The list decides stored bytes, so it must not
    /// change.
    pub const OF_REQUESTS: [Self; 4] = [
        Self::CalendarAsFile,
        Self::InlineImagesAsFiles,
        Self::AsciiFileNames,
        Self::NoSenderHeader,
    ];

    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::CalendarAsFile => "the invitation is attached as an ordinary file",
            Self::InlineImagesAsFiles => "inline images are attached as ordinary files",
            Self::AsciiFileNames => "file names are converted to ASCII",
            Self::NoSenderHeader => "the Sender header is omitted",
            Self::PrivateCopy => "each copy names only its own recipient in To and Cc",
            Self::MatchingFileTypes => "a file's type and extension are made to agree",
            Self::NoNonAsciiHeaders => "headers that are not ASCII are omitted",
            Self::NoControlHeaders => "control headers that the provider does not read are omitted",
            Self::NoLongNames => "a display name that is too long is omitted",
            Self::ChannelSender => "the channel's `from` replaces a sender whose domain has no dot",
        }
    }
}

/// Applies the changes. Each file keeps its index. The result lacks the rest of large bodies, so join them first.
#[must_use]
pub fn simplify<'c>(content: Cow<'c, Content>, changes: &[Simplification]) -> Cow<'c, Content> {
    if !(changes.iter()).any(|it| Simplification::OF_REQUESTS.contains(it)) {
        return content;
    }
    let mut files = content.named_files();
    let mut content = content.into_owned();
    let extended = content.extended.get_or_insert_default();
    if changes.contains(&Simplification::NoSenderHeader) {
        extended.sender = None;
    }
    if changes.contains(&Simplification::CalendarAsFile)
        && let Some(content_type) = extended.calendar_type()
        && let Some(calendar) = extended.calendar.take()
        // Nodemailer also attaches the invitation as a file.
        && !files.iter().any(|file| file.is_copy_of(&calendar))
    {
        let name = INVITATION_NAME.into();
        files.push(Attachment::unchecked(name, content_type, calendar.into()));
    }
    for file in &mut files {
        if changes.contains(&Simplification::InlineImagesAsFiles) && file.inline_id().is_some() {
            detach_image(file);
        }
        if changes.contains(&Simplification::AsciiFileNames) && !file.filename.is_ascii() {
            file.filename = ascii_name(file);
        }
    }
    make_names_distinct(&mut files, content.files());
    content.attachments = files;
    Cow::Owned(content)
}

/// Makes the type and the extension of each refused file agree, if it is then accepted. Returns whether any changed.
pub fn match_file_types(
    files: &mut [Attachment],
    is_accepted: impl Fn(&Attachment) -> bool,
) -> bool {
    if files.iter().all(&is_accepted) {
        return false;
    }
    let given = files.to_vec();
    let mut has_changed = false;
    for file in files.iter_mut().filter(|file| !is_accepted(file)) {
        if let Some(matching) = with_matching_type(file).filter(&is_accepted) {
            (*file, has_changed) = (matching, true);
        }
    }
    make_names_distinct(files, &given);
    has_changed
}

/// A known extension decides the type, because it is what opens the file. Otherwise the type adds an extension.
fn with_matching_type(file: &Attachment) -> Option<Attachment> {
    // Its name may be its id, whose ending only looks like an extension.
    if file.inline_id().is_some() && !has_image_extension(file) {
        return None;
    }
    let mut file = file.clone();
    let extension = file.extension();
    // An unnamed file ends in the one, and a name such as "Bill from example.com" in the other.
    let says_nothing = ["bin", "com"].contains(&&*extension) && file.usual_extension() != "bin";
    if says_nothing || mime_guess::from_ext(&extension).is_empty() {
        let stem = file.filename.trim_end_matches('.');
        file.filename = join_name(stem, &format!(".{}", file.usual_extension()));
    }
    let media_type = mime_guess::from_ext(&file.extension()).first_raw();
    file.set_media_type(media_type.unwrap_or(OCTET_STREAM));
    Some(file)
}

fn is_image(media_type: &str) -> bool {
    media_type.to_ascii_lowercase().starts_with("image/")
}

fn has_image_extension(file: &Attachment) -> bool {
    let named_type = mime_guess::from_ext(&file.extension()).first_raw();
    named_type.is_some_and(is_image)
}

/// Makes an inline image an ordinary file. Some libraries name it after its id, so it may need an extension.
fn detach_image(file: &mut Attachment) {
    file.content_id = None;
    if is_image(file.media_type()) && !has_image_extension(file) {
        file.filename = join_name(&file.filename, &format!(".{}", file.default_extension()));
    }
}

/// Removes accents, and puts one underscore between the remaining parts wherever other characters were.
fn ascii_name(file: &Attachment) -> String {
    let (stem, extension) = split_name(&file.filename);
    let mut ascii = String::new();
    for c in stem.chars().filter(|c| !is_combining_mark(*c)) {
        let replacement = transliterate(c);
        if !replacement.is_empty() {
            ascii += &replacement;
        } else if !ascii.ends_with('_') {
            ascii.push('_');
        }
    }
    let stem = ascii.trim_matches(['_', ' ', '.']);
    let has_name = stem.contains(|c: char| c.is_ascii_alphanumeric());
    let stem = if has_name { stem } else { DEFAULT_STEM };
    if extension.is_empty() && stem.contains('.') {
        // Otherwise a transliterated ending would become the extension.
        return join_name(stem, &format!(".{}", file.default_extension()));
    }
    join_name(stem, extension)
}

/// Empty if the character has no ASCII form.
fn transliterate(c: char) -> String {
    let letters = match c {
        // It could complete an encoded word.
        '?' => "",
        ' '..='~' => return c.into(),
        'ß' => "ss",
        'æ' => "ae",
        'Æ' => "AE",
        'œ' => "oe",
        'Œ' => "OE",
        'ø' => "o",
        'Ø' => "O",
        'ł' => "l",
        'Ł' => "L",
        'đ' => "d",
        'Đ' => "D",
        'ı' => "i",
        '–' | '—' => "-",
        _ => return c.nfkd().filter(char::is_ascii_alphanumeric).collect(),
    };
    letters.into()
}

/// Numbers each new name that another file has too, ignoring case. A name that was `given` and is unchanged stays.
fn make_names_distinct(files: &mut [Attachment], given: &[Attachment]) {
    let (kept, renamed): (Vec<_>, Vec<_>) =
        files.iter_mut().enumerate().partition(|(index, file)| {
            given
                .get(*index)
                .is_some_and(|it| it.filename == file.filename)
        });
    let mut taken: HashSet<String> = kept
        .iter()
        .map(|(_, file)| file.filename.to_lowercase())
        .collect();
    for (_, file) in renamed {
        let name = file.filename.clone();
        let (stem, extension) = split_name(&name);
        let mut number = 1;
        while !taken.insert(file.filename.to_lowercase()) {
            number += 1;
            file.filename = join_name(stem, &format!("-{number}{extension}"));
        }
    }
}

/// Splits a name before the dot of its extension, which is empty unless it is short and ASCII.
fn split_name(name: &str) -> (&str, &str) {
    let is_extension = |it: &str| (1..=MAX_EXTENSION_BYTES).contains(&it.len()) && it.is_ascii();
    match name.rsplit_once('.') {
        Some((stem, extension)) if is_extension(extension) => {
            name.split_at(stem.strip_suffix(".tar").unwrap_or(stem).len())
        }
        Some(_) | None => (name, ""),
    }
}

/// Shortens the stem if the name would be too long.
fn join_name(stem: &str, ending: &str) -> String {
    let end = stem.floor_char_boundary(MAX_FILENAME_BYTES.saturating_sub(ending.len()));
    format!("{}{ending}", &stem[..end])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sanitize::redact_message;

    const CALENDAR: &str = "BEGIN:VCALENDAR\r\nMETHOD:REQUEST\r\nEND:VCALENDAR\r\n";

    fn file(name: &str, content_type: Option<&str>, id: Option<&str>, text: &str) -> Attachment {
        let [content_type, id] = [content_type, id].map(|it| it.map(str::to_owned));
        Attachment::new(name.into(), content_type, id, text.to_owned().into()).unwrap()
    }

    fn email(attachments: Vec<Attachment>, calendar: Option<&str>) -> Content {
        let mut content = Content {
            attachments,
            ..Content::default()
        };
        let extended = content.extended.get_or_insert_default();
        extended.calendar = calendar.map(str::to_owned);
        extended.simplified = Simplification::OF_REQUESTS.to_vec();
        content
    }

    fn sent_names(content: &Content) -> String {
        let sent = simplify(Cow::Borrowed(content), content.simplifications());
        assert!(sent.attachments.iter().all(|it| it.inline_id().is_none()));
        Vec::from_iter(sent.attachments.iter().map(|it| &*it.filename)).join("|")
    }

    #[test]
    fn ascii_names_keep_their_extension_and_are_distinct_and_not_empty() {
        let long = format!("{}.pdf", "Ⅷ".repeat(80));
        let stem = "VIII".repeat(80);
        for (given, expected) in [
            ("Rechnung März.pdf", "Rechnung Marz.pdf"),
            ("Ma\u{308}rz.PDF", "Marz.PDF"),
            ("Straße – Łódź.txt", "Strasse - Lodz.txt"),
            ("請求書２０２７年1月.pdf", "2027_1.pdf"),
            (
                "Счёт.pdf|Акт.pdf|Акт.xlsx",
                "attachment.pdf|attachment-2.pdf|attachment.xlsx",
            ),
            ("ä.pdf|A.pdf|à.pdf|a-2.pdf", "a-3.pdf|A.pdf|a-4.pdf|a-2.pdf"),
            (
                "資料.tar.gz|写真.tar.gz",
                "attachment.tar.gz|attachment-2.tar.gz",
            ),
            ("Übersicht|report.éxe", "Ubersicht|report.exe.bin"),
            ("a／b＂=\u{301}?c.pdf", "a_b_=_c.pdf"),
            ("same?.pdf|same?.pdf", "same?.pdf|same?.pdf"),
            (
                &format!("{long}|{long}"),
                &format!("{}.pdf|{}-2.pdf", &stem[..251], &stem[..249]),
            ),
        ] {
            let files = given.split('|').map(|name| file(name, None, None, "x"));
            assert_eq!(sent_names(&email(files.collect(), None)), expected);
        }
    }

    #[test]
    fn an_inline_image_becomes_a_file_with_an_images_extension() {
        let names = ["logo.png", "photo.jpg", "1f2e@example.com", "", ""];
        let files = names.map(|name| file(name, Some("image/png"), Some("id"), "x"));
        let expected = "logo.png|photo.jpg|1f2e@example.com.png|attachment.png|attachment-2.png";
        assert_eq!(sent_names(&email(files.into(), None)), expected);
    }

    #[test]
    fn a_known_extension_decides_the_type_and_otherwise_the_type_adds_an_extension() {
        let excel = "application/vnd.ms-excel";
        for (name, given, expected) in [
            ("a.csv", excel, "a.csv text/csv"),
            (
                "a.csv",
                "text/plain; charset=utf-16",
                "a.csv text/csv; charset=utf-16",
            ),
            (
                "a.ZIP",
                "application/x-zip-compressed",
                "a.ZIP application/zip",
            ),
            (
                "Scans",
                "application/x-zip-compressed",
                "Scans.zip application/zip",
            ),
            (
                "Bill 7",
                "application/pdf; name=b",
                "Bill 7.pdf application/pdf",
            ),
            (
                "Bill 2027.41",
                "application/pdf",
                "Bill 2027.41.pdf application/pdf",
            ),
            (
                "Acme Inc.",
                "application/msword",
                "Acme Inc.doc application/msword",
            ),
            (
                "export.bin",
                excel,
                "export.bin.xls application/vnd.ms-excel",
            ),
            ("Photo", "image/heic", "Photo.heic image/heic"),
            (
                "dump",
                "application/x-unknown",
                "dump.bin application/octet-stream",
            ),
        ] {
            let matching = with_matching_type(&file(name, Some(given), None, "x")).unwrap();
            assert_eq!(
                format!("{} {}", matching.filename, matching.sent_type()),
                expected
            );
        }
        let inline = |name| with_matching_type(&file(name, Some("image/jpeg"), Some("id"), "x"));
        assert_eq!(inline("logo.png").unwrap().sent_type(), "image/png");
        assert_eq!(inline("1f2e@example.com"), None);
    }

    #[test]
    fn only_a_file_that_is_then_accepted_is_changed_and_its_new_name_is_distinct() {
        let mut files =
            ["a", "a.pdf", "b.heic"].map(|it| file(it, Some("application/pdf"), None, "x"));
        assert!(match_file_types(&mut files, |it| it.extension() == "pdf"));
        assert_eq!(
            files.each_ref().map(|it| &*it.filename),
            ["a-2.pdf", "a.pdf", "b.heic"]
        );
        assert_eq!(files[2].sent_type(), "application/pdf");
    }

    #[test]
    fn an_invitation_is_attached_once() {
        for (name, text, expected) in [
            ("terms.pdf", "%PDF", "terms.pdf|invite.ics"),
            ("invite.ics", "Another", "invite.ics|invite-2.ics"),
            ("Prüfung.ics", &CALENDAR.replace('\r', ""), "Prufung.ics"),
        ] {
            let content = email(vec![file(name, None, None, text)], Some(CALENDAR));
            assert_eq!(sent_names(&content), expected);
        }
    }

    #[test]
    fn a_converted_name_is_redacted_in_a_providers_error() {
        let mut content = email(vec![file("Befund Müller.pdf", None, None, "x")], None);
        content.extended = Some(Box::default());
        let text = redact_message("bad file Befund Muller.pdf", "ann@example.org", &content);
        assert!(!text.contains("Muller"), "{text}");
    }
}
