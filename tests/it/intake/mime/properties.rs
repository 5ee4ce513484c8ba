//! Seeded properties, with `lettre` as an independent writer.

use lettre::Message;
use lettre::message::header::{ContentTransferEncoding, ContentType};
use lettre::message::{Attachment, Body, Mailbox, MultiPart, SinglePart};
use nuncio::domain::recipient::mailbox;
use serde_json::json;

use super::{accept, file, fixture, read, try_read};

/// Begins and ends with a letter, because headers and blank texts are trimmed.
fn random_text(random: &mut fastrand::Rng, pieces: &[&str]) -> String {
    let count = random.usize(..60);
    let middle: String = (0..count)
        .map(|_| pieces[random.usize(..pieces.len())])
        .collect();
    format!("a{middle}z")
}

#[test]
fn what_another_library_writes_is_read_back_unchanged() {
    const LINE: [&str; 10] = ["a", "b c", "é", "€", "😀", "=", ",", ";", "_", "."];
    const BODY: [&str; 9] = ["a", " ", "\t", "\n", "\n--", "=", "=41", "é", "😀"];
    let mut random = fastrand::Rng::with_seed(37);
    for _ in 0..300 {
        let [name, subject, filename] = [(); 3].map(|()| random_text(&mut random, &LINE));
        let [text, html] = [(); 2].map(|()| random_text(&mut random, &BODY));
        let bytes: Vec<u8> = (0..random.u8(..)).map(|_| random.u8(..)).collect();
        let encodings = [
            ContentTransferEncoding::Base64,
            ContentTransferEncoding::QuotedPrintable,
        ];
        let mut part = |text: &str, content_type: ContentType| {
            let body = Body::new_with_encoding(text.to_owned(), encodings[random.usize(..2)]);
            SinglePart::builder()
                .header(content_type)
                .body(body.unwrap())
        };
        let texts = MultiPart::alternative()
            .singlepart(part(&text, ContentType::TEXT_PLAIN))
            .singlepart(part(&html, ContentType::TEXT_HTML));
        let content = Body::new_with_encoding(bytes.clone(), encodings[0]).unwrap();
        let attachment = Attachment::new(filename.clone())
            .body(content, ContentType::parse("application/pdf").unwrap());
        let from = Mailbox::new(Some(name.clone()), "a@example.org".parse().unwrap());
        let email = Message::builder()
            .from(from)
            .to("b@example.org".parse().unwrap())
            .subject(subject.clone())
            .multipart(MultiPart::mixed().multipart(texts).singlepart(attachment));
        let message = read(email.unwrap().formatted());
        let from = mailbox::split(message["from"].as_str().unwrap());
        assert_eq!(from, (Some(name), "a@example.org"));
        assert_eq!(message["subject"], subject);
        assert_eq!(message["text"], text);
        assert_eq!(message["html"], html);
        let expected = file(&filename, "application/pdf", None, &bytes);
        assert_eq!(message["attachments"], json!([expected]));
    }
}

#[test]
fn no_header_value_but_an_ambiguous_sender_is_a_reason_to_refuse() {
    const NAMES: [&str; 10] = [
        "Subject",
        "From",
        "To",
        "Reply-To",
        "X-A",
        "X-PM-Tag",
        "Content-ID",
        "Content-Type",
        "Content-Disposition",
        "Content-Location",
    ];
    const PIECES: [&[u8]; 20] = [
        b"a",
        b"a@b.org",
        b"image/png",
        b" ",
        b"\0",
        b"\r",
        b"\xe9",
        b"\"",
        b"<",
        b">",
        b",",
        b":",
        b"(",
        b"\\",
        b"; name=",
        b"; x*=utf-8''%0A",
        b"=?",
        b"=?utf-8?q?=0A?=",
        b"=?x?b?*?=",
        b"\xe2\x80\xae",
    ];
    let mut random = fastrand::Rng::with_seed(52);
    for _ in 0..5000 {
        let mut email = Vec::new();
        for _ in 0..3 {
            email.extend(format!("{}: ", NAMES[random.usize(..NAMES.len())]).bytes());
            email.extend((0..random.u8(..6)).flat_map(|_| PIECES[random.usize(..PIECES.len())]));
            email.extend(b"\r\n");
        }
        email.extend(b"\r\nText");
        if let Err(rejection) = accept(&email) {
            let is_expected = ["From has several", "(smtputf8)"]
                .iter()
                .any(|it| rejection.detail.contains(it));
            assert!(is_expected, "{}: {rejection:?}", email.escape_ascii());
        }
    }
}

#[test]
fn a_multipart_that_is_cut_anywhere_is_rejected() {
    let email = String::from_utf8(fixture("nodemailer-everything")).unwrap();
    for end in email.find("\r\n\r\n").unwrap()..email.trim_end().len() {
        assert!(try_read(&email[..end]).is_err(), "{end}");
    }
}
