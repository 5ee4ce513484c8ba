//! MIME structure, encodings and limits.

use serde_json::json;

use super::{accept, assert_rejected, example, file, fixture, multipart, read, request};

const TEXT: &str = "\r\nText";
const HTML: &str = "Content-Type: text/html\r\n\r\n<img src=\"cid:a%40b\">";
const IMAGE: &str = "Content-Type: image/png\r\nContent-ID: <a@b>\r\n\r\nPNG";

#[test]
fn sections_around_an_inline_file_are_joined() {
    let html = multipart(
        "mixed",
        &[HTML, IMAGE, "Content-Type: text/html\r\n\r\nEnd"],
    );
    let message = read(multipart("alternative", &[TEXT, &html]));
    assert_eq!(message["html"], "<img src=\"cid:a%40b\">\nEnd");
    let image = file("", "image/png", Some("a@b"), b"PNG");
    assert_eq!(message["attachments"], json!([image]));
    let message = read(multipart("mixed", &[TEXT, IMAGE, "\r\nEnd", "\r\n\r\n"]));
    assert_eq!(message["text"], "Text\nEnd");
    assert_eq!(message["attachments"], json!([image]));
}

#[test]
fn a_text_with_a_name_or_a_disposition_is_a_file() {
    let named = "Content-Disposition: inline; filename=a.txt\r\n\r\nA\r\n";
    let attached = "Content-Disposition: attachment\r\n\r\nB";
    let message = read(multipart("mixed", &[TEXT, named, attached]));
    let files = [
        file("a.txt", "text/plain", None, b"A\r\n"),
        file("", "text/plain", None, b"B"),
    ];
    assert_eq!(message["text"], "Text");
    assert_eq!(message["attachments"], json!(files));
}

#[test]
fn files_among_the_alternatives_are_files() {
    let pdf = "Content-Type: application/pdf; name=a.pdf\r\n\r\nPDF";
    let message = read(multipart("alternative", &[TEXT, HTML, IMAGE, pdf]));
    let files = [
        file("", "image/png", Some("a@b"), b"PNG"),
        file("a.pdf", "application/pdf", None, b"PDF"),
    ];
    assert_eq!(message["attachments"], json!(files));
}

#[test]
fn the_start_parameter_names_the_root_of_related_parts() {
    let root = format!("Content-ID: <root>\r\n{HTML}");
    let message = read(multipart("related; start=\"<root>\"", &[IMAGE, &root]));
    assert_eq!(message["html"], "<img src=\"cid:a%40b\">");
}

#[test]
fn the_parts_of_a_digest_are_emails() {
    let message = read(multipart("digest", &["\r\nSubject: A\r\n\r\nB"]));
    let email = file("", "message/rfc822", None, b"Subject: A\r\n\r\nB");
    assert_eq!(message["attachments"], json!([email]));
}

#[test]
fn the_method_of_an_invitation_is_kept_if_only_its_header_has_it() {
    let part = "Content-Type: text/calendar; method=cancel\n\nBEGIN:VCALENDAR\nEND:VCALENDAR\n";
    assert_eq!(
        read(multipart("alternative", &[TEXT, part]))["calendar"],
        "BEGIN:VCALENDAR\r\nMETHOD:CANCEL\r\nEND:VCALENDAR\r\n"
    );
}

#[test]
fn file_names_are_read_in_all_their_forms() {
    for parameters in [
        "filename=\"é 1.pdf\"",
        "FILENAME=\"=?iso-8859-1?q?=E9_1.pdf?=\"",
        "filename*=iso-8859-1'fr'%E9%201.pdf",
        "filename=\"e 1.pdf\"; filename*=utf-8''%C3%A9%201.pdf",
        "filename=e.pdf; filename*0*=utf-8''%C3%A9; filename*1=\" 1.pdf\"",
        "filename*0*=utf-8''%C3; filename*1*=%A9%201.pdf",
        "size=1\r\nContent-Type: application/pdf; name=\"é 1.pdf\"",
    ] {
        let message = read(format!("Content-Disposition: attachment; {parameters}\r\n"));
        let name = &message["attachments"][0]["filename"];
        assert_eq!(name, "é 1.pdf", "{parameters}");
    }
}

#[test]
fn a_faulty_file_name_is_repaired() {
    let long = format!("filename={}.pdf", "é".repeat(200));
    let shortened = format!("{}.pdf", "é".repeat(125));
    for (parameters, name) in [
        ("filename*=unknown''%E9.pdf", "é.pdf"),
        ("filename*=utf-8''%E9.pdf", "\u{fffd}.pdf"),
        ("filename*1=a.pdf", "a.pdf"),
        ("filename*=utf-8''a%0Ab.pdf", "a b.pdf"),
        ("filename=\u{202e}fdp.exe", "fdp.exe"),
        ("filename=\" \"", ""),
        (long.as_str(), shortened.as_str()),
    ] {
        let message = read(format!("Content-Disposition: attachment; {parameters}\r\n"));
        assert_eq!(message["attachments"][0]["filename"], name, "{parameters}");
    }
}

#[test]
fn a_faulty_content_type_is_repaired() {
    for (given, sent) in [
        (
            "text/csv; filename=März.csv; charset=latin1",
            "text/csv; charset=latin1",
        ),
        ("image/png (logo)", "image/png"),
        ("pdf; name=a.pdf", "application/pdf"),
        ("message/delivery-status", "application/octet-stream"),
    ] {
        let content = accept(format!("Content-Type: {given}\n\nA"))
            .unwrap()
            .content;
        assert_eq!(content.attachments[0].sent_type(), sent, "{given}");
    }
    for (given, field) in [
        ("text", "text"),
        ("; charset=utf-8", "text"),
        ("text/html charset=utf-8", "html"),
    ] {
        assert_eq!(
            read(format!("Content-Type: {given}\n\nA"))[field],
            "A",
            "{given}"
        );
    }
}

#[test]
fn an_image_without_a_usable_id_gets_one_that_the_html_refers_to() {
    for (header, link) in [
        ("Content-Location: a.png", "a.png"),
        ("Content-ID: <my logo>", "cid:my logo"),
        ("Content-ID: <my logo>", "cid:my%20logo"),
    ] {
        let html = format!("Content-Type: text/html\r\n\r\n<img src=\"{link}\">");
        let image = format!("Content-Type: image/png\r\n{header}\r\n\r\nPNG");
        let content = accept(multipart("related", &[&html, &image]))
            .unwrap()
            .content;
        let id = content.attachments[0].inline_id().expect(link);
        assert_eq!(content.html, Some(format!("<img src=\"cid:{id}\">")));
    }
    let other = format!("{IMAGE}2");
    let message = read(multipart("related", &[HTML, IMAGE, IMAGE, &other]));
    let files = [
        file("", "image/png", Some("a@b"), b"PNG"),
        file("", "image/png", None, b"PNG2"),
    ];
    assert_eq!(message["attachments"], json!(files));
}

#[test]
fn text_and_html_in_sequence_become_one_html() {
    let (text, html) = ("\r\n1 < 2 & 3", "Content-Type: text/html\r\n\r\n<hr>");
    let converted = "<pre style=\"white-space: pre-wrap\">1 &lt; 2 &amp; 3</pre>";
    let message = read(multipart("mixed", &[text, html]));
    assert_eq!(message["html"], format!("{converted}\n<hr>"));
    assert!(message["text"].is_null());
    let both = multipart("alternative", &[TEXT, html]);
    let with_footer = read(multipart("mixed", &[&both, text]));
    assert_eq!(with_footer["html"], format!("<hr>\n{converted}"));
    assert_eq!(with_footer["text"], "Text\n1 < 2 & 3");
}

#[test]
fn the_last_alternative_of_a_type_is_shown_and_unusable_ones_become_files() {
    let calendar = "Content-Type: text/calendar\r\n\r\nBEGIN:VCALENDAR";
    let others = [
        "Content-Type: text/calendar\r\n\r\nA",
        "Content-Type: text/enriched\r\n\r\nB",
    ];
    let parts = [TEXT, "\r\nLast", others[0], others[1], calendar, calendar];
    let message = read(multipart("alternative", &parts));
    assert_eq!(
        [&message["text"], &message["calendar"]],
        ["Last", "BEGIN:VCALENDAR"]
    );
    assert_eq!(message["attachments"].as_array().unwrap().len(), 3);
    assert_eq!(
        read(multipart("mixed", &[TEXT, &multipart("related", &[])]))["text"],
        "Text"
    );
}

#[test]
fn only_an_inline_part_that_no_html_refers_to_gets_the_hint() {
    for (part, is_inline) in [
        ("Content-Type: text/calendar; name=a.ics\r\n\r\nA", true),
        ("Content-Type: image/png\r\n\r\nA", true),
        ("Content-Disposition: inline; filename=a.txt\r\n\r\nA", true),
        (
            "Content-Disposition: attachment; filename=a.txt\r\n\r\nA",
            false,
        ),
        ("Content-Type: application/pdf; name=a.pdf\r\n\r\nA", false),
        (IMAGE, false),
    ] {
        let content = accept(multipart("mixed", &[HTML, part])).unwrap().content;
        assert_eq!(content.attachments[0].is_inline, is_inline, "{part}");
    }
    let invitation = example("invitation-inline");
    assert!(accept(&invitation).unwrap().content.extended.is_some());
    for (provider, inline) in [
        ("relay", "Disposition: inline"),
        ("mailgun", "Disposition: inline"),
        ("ses", "\"INLINE\""),
    ] {
        assert!(
            request(provider, &invitation).contains(inline),
            "{provider}"
        );
    }
}

#[test]
fn resend_gets_the_extensions_type_for_a_file_that_is_labelled_as_binary() {
    for (name, sent) in [
        ("a.pdf", "application/pdf"),
        ("a.bin", "application/octet-stream"),
    ] {
        let email = format!("Content-Type: application/octet-stream; name={name}\n\nA");
        assert!(request("resend", email).contains(sent), "{name}");
    }
}

#[test]
fn the_escapes_of_a_quoted_file_name_are_removed() {
    let message = read(r#"Content-Disposition: attachment; filename="Offer \"A\" 1\\2.pdf""#);
    assert_eq!(
        message["attachments"][0]["filename"],
        r#"Offer "A" 1\2.pdf"#
    );
}

#[test]
fn flowed_text_is_joined_into_paragraphs() {
    assert_eq!(
        read(fixture("flowed"))["text"],
        "One line\n> quoted\n-- \nAnn\n"
    );
    let email =
        "Content-Type: text/plain; format=Flowed\n\nOne \nline\n From \n>> a \n>> b\n>\nend ";
    assert_eq!(read(email)["text"], "One line\nFrom \n>> a b\n>\nend ");
}

#[test]
fn utf_8_needs_no_label_and_no_escapes() {
    assert_eq!(read("\nGrüße\n")["text"], "Grüße\n");
    let email = "Content-Type: text/plain; charset=us-ascii (Plain text)\n\nGrüße\n";
    assert_eq!(read(email)["text"], "Grüße\n");
    let email = "Content-Transfer-Encoding: Quoted-Printable\n\nGrü=c3= \n=9Fe \n";
    assert_eq!(read(email)["text"], "Grüße\n");
}

#[test]
fn a_faulty_text_is_repaired() {
    let table: [(&[u8], &str); 9] = [
        (b"\ncaf\xe9", "café"),
        (
            b"Content-Type: text/plain; charset=utf-8\n\ncaf\xe9.",
            "caf\u{fffd}.",
        ),
        (
            b"Content-Type: text/plain; charset=latin-1\n\ncaf\xe9",
            "café",
        ),
        (b"\na\0b", "ab"),
        (b"Content-Transfer-Encoding: 8-bit\n\na", "a"),
        (b"Content-Transfer-Encoding: \"Base64\" (a)\n\nYWJj", "abc"),
        (b"Content-Transfer-Encoding: base64\n\nYW*j", "ah"),
        (b"Content-Transfer-Encoding: base64\n\nYQ==\nYWJjZ", "aabc"),
        (
            b"Content-Transfer-Encoding: quoted-printable\n\nhref=\"=41\"",
            "href=\"A\"",
        ),
    ];
    for (email, text) in table {
        assert_eq!(read(email)["text"], text);
    }
}

#[test]
fn a_file_is_never_repaired() {
    for rest in [
        "Content-Transfer-Encoding: x-uuencode\n\na",
        "Content-Transfer-Encoding: base64\n\nYW*j",
        "Content-Transfer-Encoding: base64\n\nYWJjZ",
        "Content-Transfer-Encoding: quoted-printable\n\nhref=\"a\"",
        "Content-Transfer-Encoding: 7bit\nContent-Transfer-Encoding: base64\n\nYWJj",
        "stray\n\nA",
    ] {
        let email = format!("Content-Type: application/pdf\n{rest}");
        assert_rejected(email, "bad_content", "a file cannot be decoded");
    }
}

#[test]
fn a_structure_that_cannot_be_rebuilt_is_rejected() {
    let signed = multipart("signed", &[TEXT, IMAGE]);
    for (email, cause) in [
        (multipart("mixed", &[&signed]), "signed or encrypted"),
        (multipart("encrypted", &[TEXT]), "signed or encrypted"),
        ("Content-Type: application/pkcs7-mime\n\nA".into(), "signed"),
        (multipart("report", &[TEXT]), "multipart/report"),
        ("Content-Type: multipart/mixed\n\nText".into(), "no parts"),
    ] {
        assert_rejected(email, "bad_content", cause);
    }
}

#[test]
fn depth_parts_and_size_are_limited() {
    let nested =
        |depth: usize| (0..depth).fold(TEXT.to_owned(), |it, _| multipart("mixed", &[&it]));
    assert_eq!(read(nested(10))["text"], "Text");
    assert_rejected(nested(11), "too_large", "10 levels");
    read(multipart("mixed", &[TEXT; 99]));
    assert_rejected(
        multipart("mixed", &[TEXT; 100]),
        "too_large",
        "100 MIME parts",
    );
    let escaped = format!("\r\n{}", "\u{1}".repeat(200_000));
    assert_rejected(escaped, "too_large", "max_attachments");
}

#[test]
fn text_that_would_arrive_garbled_is_refused_with_its_charset() {
    let body = |charset, text| format!("Content-Type: text/plain; charset={charset}\r\n\r\n{text}");
    for (email, cause) in [
        (body("UTF-7", "Gr+APwA3w-e"), "utf-7"),
        (body("unicode-1-1-utf-7", "caf+AOk noir"), "utf-7"),
        (body("HZ-GB-2312", "~{Dc:C~}"), "hz-gb-2312"),
        ("Subject: =?utf-7?B?K0FQdy0=?=\r\n\r\nHi".into(), "utf-7"),
    ] {
        assert_rejected(email, "bad_content", cause);
    }
    let ascii = "2 + 2, C++, Ctrl+C, ann+tag@example.org, +44-20";
    assert_eq!(read(body("utf-7", ascii))["text"], ascii);
    assert_eq!(read("Subject: utf-7\r\n\r\n1+1")["text"], "1+1");
}
