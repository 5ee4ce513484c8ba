//! Every line and cell of an export is accounted for.

use std::fmt::Write as _;

use super::*;
use crate::proof::table::PAGE_ROWS;
use crate::sheet::lines::Lines;
use nuncio_domain::evidence::export_summary::CellCounts;
use nuncio_domain::evidence::log_record::Cost;

const HEADER: &str = "Sid;To;Status;Sent;NumSegments;Price;PriceUnit\n";
const TIME: &str = "2026-12-24T04:10:00Z";

fn read(text: &str) -> (LogPage, ExportSummary) {
    let hints = ProofOptions::default();
    let lines = Lines::new(Box::new(text.as_bytes()), None).expect("a text");
    let mut stream = ExportReader::open(lines, &hints, &[])
        .and_then(ExportStream::new)
        .expect("valid");
    let mut all = LogPage::default();
    while let Some(page) = stream.next_page().expect("valid") {
        all.records.extend(page.records);
        all.inbound.extend(page.inbound);
    }
    (all, stream.summary.clone())
}

#[test]
fn every_line_is_read_or_counted_whatever_the_page_boundaries() {
    let mut random = fastrand::Rng::with_seed(44);
    for lines in [1, PAGE_ROWS - 2, PAGE_ROWS - 1, PAGE_ROWS, 4100] {
        let (mut text, mut unreadable) = (HEADER.to_owned(), 0);
        for n in 0..lines {
            let time = match n > 0 && random.u8(..50) == 0 {
                true => "",
                false => TIME,
            };
            unreadable += u64::from(time.is_empty());
            let _ = writeln!(text, "SM{n:08};+447700900123;delivered;{time};2;-0,05;EUR");
            if random.u16(..500) == 0 {
                text += HEADER;
            }
        }
        text += "Total;2;;;;;\n";
        let (all, summary) = read(&text);
        assert_eq!(summary.unreadable, unreadable);
        assert_eq!(all.records.len(), lines - unreadable as usize);
        let counted = summary.read + summary.unreadable + summary.skipped.headings;
        assert_eq!(counted, text.lines().count() as u64);
        let first = &all.records[0];
        assert_eq!(first.provider_id.as_deref(), Some("SM00000000"));
        assert_eq!(first.delivery, Some(Delivery::Delivered));
        assert_eq!(first.segments, Some(2));
        assert_eq!(first.cost, Cost::parse("0.05", "EUR"));
    }
}

#[test]
fn prices_and_segments_are_counted_also_if_the_first_page_has_none() {
    let mut text = HEADER.to_owned();
    let late = ["2;0.05", "two;0.05", "1;n/a"];
    for (n, cells) in std::iter::repeat_n(";", PAGE_ROWS).chain(late).enumerate() {
        let _ = writeln!(text, "SM{n:08};+447700900123;delivered;{TIME};{cells};EUR");
    }
    let (all, summary) = read(&text);
    let counts = Some(CellCounts {
        read: 2,
        empty: 2000,
        unreadable: 1,
    });
    assert_eq!((summary.prices, summary.segments), (counts, counts));
    assert_eq!(summary.unreadable_lines, [2003, 2004]);
    assert_eq!(all.records[PAGE_ROWS].cost, Cost::parse("0.05", "EUR"));
}

#[test]
fn a_line_that_was_cut_off_is_unreadable_and_not_a_footer() {
    let whole = format!("{HEADER}SM00000001;+447700900123;delivered;{TIME};1;0.05;EUR\n");
    for rest in [
        "SM00000002",
        "SM00000002;+4477",
        "SM00000002;+447700900124;",
    ] {
        let (_, summary) = read(&format!("{whole}{rest}"));
        assert_eq!((summary.read, summary.unreadable), (1, 1), "{rest}");
    }
}

#[test]
fn sparse_lines_are_messages_wherever_they_are() {
    let sparse = |n| format!("SM0000000{n},+447700900123,sent,{TIME},,,,,,\n");
    let full = format!("SM00000009,+447700900123,sent,{TIME},a a,b b,c c,d d,e e,f f\n");
    for header in [
        "Sid,To,Status,Sent,A,B,C,D,E,F\n",
        "Kennung,Empfänger,Zustand,Datum,A,B,C,D,E,F\n",
    ] {
        for (last, lines) in [(&*full, 3), ("", 2)] {
            let text = format!("Exported,{TIME}\n{header}{}{}{last}", sparse(1), sparse(2));
            let (_, summary) = read(&text);
            let counts = (summary.read, summary.skipped.headings);
            assert_eq!(counts, (lines, 2), "{text}");
        }
    }
}

#[test]
fn inbound_texts_are_read_even_without_outbound_texts_or_lines() {
    let outbound = format!("SM00000001,+15005550006,+442079460018,,sent,{TIME},outbound-api\n");
    for outbound in [&*outbound, ""] {
        let mut text = format!("Sid,From,To,Body,Status,Sent,Direction\n{outbound}");
        let senders = ["+442079460018", "whatsapp:+442079460018", "020 7946 0018"];
        for (n, from) in senders.iter().enumerate() {
            let _ = writeln!(
                text,
                "SM1000000{n},{from},+15005550006,STOP,received,{TIME},inbound"
            );
        }
        let (all, summary) = read(&text);
        let expected = InboundText {
            listed_at: TIME.parse().ok(),
            ..InboundText::new(Some("SM10000000"), senders[0], Some("+15005550006"), "STOP")
        };
        assert_eq!(all.inbound, [expected]);
        assert_eq!((summary.skipped.inbound, summary.unreadable), (2, 1));
        assert_eq!(read(&text.replace("whatsapp:", "rcs:")).0.inbound.len(), 2);
    }
}
