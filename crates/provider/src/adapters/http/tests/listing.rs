//! Configured listings: requests, records and the end of paging.

use serde_json::{Value, json};

use super::*;
use crate::listing::{LogPage, PageQuery};
use nuncio_domain::evidence::log_record::{Cost, LogRecord};
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};

const CURSOR: &str = "url = 'https://p.example/log?from={{ after }}&to={{ before_unix }}&n={{ page_size }}{% if cursor %}&c={{ cursor }}{% endif %}'\nnext = '$.next'";
const OFFSET: &str = "url = 'https://p.example/log?skip={{ offset }}'";

const SEND: &str = r#"
[providers.p.send]
url = "https://p.example/"
json = { to = "{{ to }}", ref = "{{ send_key }}" }
answers = [{ id = "$.id", means = "accepted" }]
"#;

fn config(listing: &str) -> String {
    format!(
        r#"{SEND}
        [providers.p.statuses]
        delivered = "DELIVRD"
        undelivered = ["UNDELIV", 5]
        rejected = "REJECTD"
        opted_out = 21610
        [providers.p.listing]
        records = "$.data"
        page_size = 2
        settle = "1m"
        retention = "7d"
        id = "$.id"
        reference = "$.ref"
        at = "$.at"
        {listing}"#
    )
}

fn period() -> std::ops::Range<DateTime<Utc>> {
    at("2026-11-29T12:00:00.5Z")..at("2026-11-29T12:00:09.5Z")
}

fn page_request(adapter: &dyn Adapter, cursor: Option<&str>) -> Request {
    let query = PageQuery {
        period: &period(),
        cursor,
    };
    adapter
        .listing()
        .expect("a listing")
        .request(&query)
        .expect("a request")
}

fn page(adapter: &dyn Adapter, cursor: Option<&str>, body: &Value) -> Result<LogPage, String> {
    let query = PageQuery {
        period: &period(),
        cursor,
    };
    adapter
        .listing()
        .expect("a listing")
        .page(&query, &response(200, &[], &body.to_string()))
}

fn records(ids: &[u32]) -> Value {
    ids.iter()
        .map(|id| json!({"id": id, "at": 1_795_953_600}))
        .collect()
}

#[test]
fn a_request_covers_the_whole_period_and_encodes_the_cursor() {
    let adapter = adapter(&config(CURSOR));
    let first = "https://p.example/log?from=2026-11-29T12%3A00%3A00Z&to=1795953610&n=2";
    assert_eq!(page_request(&*adapter, None).url.as_str(), first);
    assert_eq!(
        page_request(&*adapter, Some("a&b")).url.as_str(),
        format!("{first}&c=a%26b")
    );
}

#[test]
fn a_body_omits_the_first_cursor_and_keeps_numbers() {
    let post = "method = 'POST'\nurl = 'https://p.example/log'\n";
    let by_cursor = adapter(&config(&format!(
        "{post}json = {{ c = '{{{{ cursor }}}}', n = '{{{{ page_size }}}}' }}\nnext = 'header:Next'"
    )));
    assert_eq!(body(&page_request(&*by_cursor, None)), r#"{"n":2}"#);
    let by_page = adapter(&config(&format!(
        "{post}json = {{ p = '{{{{ page - 1 }}}}' }}"
    )));
    assert_eq!(body(&page_request(&*by_page, None)), r#"{"p":0}"#);
    let next = page(&*by_page, None, &json!({"data": records(&[1, 2])}))
        .expect("a page")
        .next;
    assert_eq!(
        body(&page_request(&*by_page, next.as_deref())),
        r#"{"p":1}"#
    );
}

#[test]
fn records_are_read_and_unreadable_ones_are_counted() {
    let fields = "to = '$.to'\nstatus = '$.state'\nerror_code = '$.err'\nsegments = '$.parts'\ncost = '$.price'\n\
                  currency = 'eur'\nwhere = { '$.out' = true }";
    let adapter = adapter(&config(&format!("{CURSOR}\n{fields}")));
    let time = "2026-11-29T12:00:01Z";
    let data = json!([
        {"id": "a", "ref": KEY, "at": time, "out": true, "to": "0049 151 12345678", "state": 5, "err": 21610, "parts": "2", "price": "-0.15"},
        {"id": "b", "ref": "order-7", "at": time, "out": true, "to": "0151 1234", "state": "delivrd", "err": 0},
        {"id": "c", "at": time, "out": true, "state": "REJECTD"},
        {"id": "inbound", "at": time, "out": false},
        {"id": "no direction", "at": time},
        {"id": "no zone", "at": "2026-11-29 12:00:01", "out": true},
        {"at": time, "out": true},
    ]);
    let page = page(&*adapter, None, &json!({"data": data, "next": null})).expect("a page");
    let record = |id: &str, delivery| LogRecord {
        provider_id: Some(id.into()),
        at: at(time),
        delivery: Some(delivery),
        ..LogRecord::default()
    };
    let expected = [
        LogRecord {
            reference: KEY.parse().ok(),
            to: Some(TO.into()),
            error_code: Some("21610".into()),
            cause: Some(FailureCause::Refused),
            opted_out: true,
            segments: Some(2),
            cost: Some(Cost {
                micros: 150_000,
                currency: "EUR".into(),
            }),
            ..record("a", Delivery::Undelivered)
        },
        record("b", Delivery::Delivered),
        LogRecord {
            rejected: true,
            ..record("c", Delivery::Undelivered)
        },
    ];
    assert_eq!((&page.records[..], page.unreadable), (&expected[..], 3));
}

#[test]
fn a_listing_that_may_have_more_records_is_truncated() {
    let single = "url = 'https://p.example/log'";
    let with_complete = format!("{CURSOR}\ncomplete = {{ '$.more' = false }}");
    let (short, full) = (records(&[1]), records(&[1, 2]));
    for (listing, body, next, truncated) in [
        (
            CURSOR,
            json!({"data": short, "next": "n"}),
            Some("n"),
            false,
        ),
        (CURSOR, json!({"data": full, "next": null}), None, false),
        (CURSOR, json!({"data": short}), None, false),
        (CURSOR, json!({"data": full, "cursor": "n"}), None, true),
        (
            &with_complete,
            json!({"data": full, "next": "n", "more": false}),
            None,
            false,
        ),
        (
            &with_complete,
            json!({"data": short, "more": true}),
            None,
            true,
        ),
        (single, json!({"data": short}), None, false),
        (single, json!({"data": full}), None, true),
    ] {
        let page = page(&*adapter(&config(listing)), None, &body).expect("a page");
        assert_eq!(
            (page.next.as_deref(), page.truncated),
            (next, truncated),
            "{listing} {body}"
        );
    }
}

#[test]
fn paging_by_offset_continues_after_a_short_page_and_ends_at_an_empty_one() {
    let adapter = adapter(&config(OFFSET));
    let (mut cursor, mut queries) = (None, Vec::new());
    for ids in [&[1, 2][..], &[3], &[]] {
        queries.extend(
            page_request(&*adapter, cursor.as_deref())
                .url
                .query()
                .map(str::to_owned),
        );
        cursor = page(&*adapter, cursor.as_deref(), &json!({"data": records(ids)}))
            .expect("a page")
            .next;
    }
    assert_eq!(queries, ["skip=0", "skip=2", "skip=3"]);
    assert_eq!(cursor, None);
}

#[test]
fn an_ignored_paging_parameter_and_a_response_without_records_are_errors() {
    for listing in [CURSOR, OFFSET] {
        let adapter = adapter(&config(listing));
        let body = json!({"data": records(&[1, 2]), "next": "n"});
        let next = page(&*adapter, None, &body).expect("a page").next;
        assert!(
            page(&*adapter, next.as_deref(), &body).is_err(),
            "{listing}"
        );
        assert!(page(&*adapter, None, &json!({"error": "busy"})).is_err());
    }
}

#[test]
fn an_invalid_listing_is_rejected_at_its_key() {
    for (listing, key) in [
        (
            "url = 'https://p.example/?c={{ cursor }}'\nnext = '$.n'",
            "listing.url",
        ),
        (
            "url = 'https://p.example/?c={{ cursor or 0 }}'",
            "listing.next",
        ),
        ("url = 'https://p.example/'\nnext = '$.n'", "listing.next"),
        (
            "url = 'https://p.example/?p={{ page }}&o={{ offset }}'",
            "listing.url",
        ),
        ("url = 'https://p.example/?to={{ to }}'", "listing.url"),
        (
            "url = 'https://p.example/'\ncost = '$.price'",
            "listing.currency",
        ),
    ] {
        let errors = errors(&config(listing));
        assert!(errors.contains(key), "{listing}: {errors}");
    }
    assert!(
        errors(&config(OFFSET).replace(r#", ref = "{{ send_key }}""#, ""))
            .contains("providers.p.send")
    );
    assert!(errors(&config(OFFSET).replace("REJECTD", "undeliv")).contains("statuses.rejected"));
}

#[test]
fn a_listing_and_error_codes_change_neither_the_request_nor_its_template() {
    let coded = config(CURSOR).replace(
        "}]",
        r#"}, { status = 400, error_code = "$.code", means = "refused" }]"#,
    );
    let [plain, listed] = [SEND, &coded].map(|toml| read(toml).expect("valid").remove(0));
    assert_eq!(plain.template.as_json(), listed.template.as_json());
    let hash = |provider: &Provider| {
        request(&*provider.adapter, &content("hi"))
            .expect("a request")
            .hash()
    };
    assert_eq!(hash(&plain), hash(&listed));
}
