//! Configured lookups.

use super::*;
use nuncio_domain::evidence::capability::Lookup;
use nuncio_domain::send::outcome::LookupResult;

const SEND: &str = r#"
[providers.p.send]
url = "https://p.example/"
json = { to = "{{ to }}", ref = "{{ send_key }}" }
answers = [{ id = "$.id", means = "accepted" }]
"#;

fn by_reference(more: &str) -> Arc<dyn Adapter> {
    adapter(&format!(
        r#"auth = {{ bearer = "env:SEND" }}
        {SEND}
        [providers.p.lookup]
        by = "reference"
        url = "https://p.example/log?ref={{{{ send_key }}}}&since={{{{ after }}}}&until={{{{ before_unix }}}}"
        records = "$.records"
        reference = "$.meta.ref"
        id = "$.id"
        settle = "5m"
        retention = "30d"
        {more}"#
    ))
}

fn by_recipient(more: &str) -> Arc<dyn Adapter> {
    adapter(&format!(
        r#"{SEND}
        [providers.p.lookup]
        by = "recipient"
        url = "https://p.example/log?to={{{{ to }}}}"
        records = "$"
        to = "$.to"
        at = "$.at"
        id = "$.id"
        settle = "5m"
        retention = "30d"
        {more}"#
    ))
}

fn lookup_result(adapter: &dyn Adapter, status: u16, body: &str) -> LookupResult {
    look_up(adapter, &response(status, &[], body))
}

fn found(ids: &[&str]) -> LookupResult {
    LookupResult::Found(ids.iter().copied().map(LogRecord::accepted).collect())
}

fn failed(response: &LookupResult) -> bool {
    matches!(response, LookupResult::Failed { .. })
}

#[test]
fn the_lookup_request_has_the_reference_and_the_time_range() {
    let adapter = by_reference("auth = { header = \"X-Key\", value = \"env:READ\" }");
    assert!(matches!(
        adapter.capability().look_up,
        Lookup::ByReference { .. }
    ));
    let request = adapter
        .look_up(&question(&content("hello")), &[])
        .into_request()
        .expect("request");
    assert_eq!(request.method, "GET");
    assert_eq!(
        request.url.as_str(),
        format!("https://p.example/log?ref={KEY}&since=2026-11-29T11%3A59%3A00Z&until=1795953670")
    );
    assert!(request.body.is_empty());
    assert_eq!(request.into_reqwest().headers()["x-key"], "secret READ");
}

#[test]
fn only_records_with_our_reference_match() {
    let adapter = by_reference("");
    let record = |id: &str, key: &str| format!(r#"{{"id":"{id}","meta":{{"ref":"{key}"}}}}"#);
    let log = |records: &[String]| format!(r#"{{"records":[{}]}}"#, records.join(","));
    let other = "00000000-0000-8000-8000-000000000000";
    assert_eq!(
        lookup_result(&*adapter, 200, &log(&[record("a", KEY)])),
        found(&["a"])
    );
    assert_eq!(
        lookup_result(
            &*adapter,
            200,
            &log(&[record("a", other), record("b", KEY)])
        ),
        found(&["b"])
    );
    assert_eq!(
        lookup_result(
            &*adapter,
            200,
            &log(&[record("b", KEY), record("a", KEY), record("b", KEY)])
        ),
        found(&["a", "b"]),
        "two records show a duplicate, one record twice does not"
    );
    assert_eq!(
        lookup_result(
            &*adapter,
            200,
            &log(&[format!(r#"{{"meta":{{"ref":"{KEY}"}}}}"#)])
        ),
        found(&[KEY])
    );
    assert_eq!(
        lookup_result(
            &*adapter,
            200,
            &format!(r#"{{"records":{}}}"#, record("a", KEY))
        ),
        found(&["a"])
    );
}

#[test]
fn a_message_is_absent_only_if_the_response_proves_it() {
    let adapter =
        by_reference("absent = { status = 404, json = { \"$.error\" = \"no_such_reference\" } }");
    assert_eq!(
        lookup_result(&*adapter, 200, r#"{"records":[]}"#),
        LookupResult::Absent
    );
    assert_eq!(
        lookup_result(&*adapter, 404, r#"{"error":"no_such_reference"}"#),
        LookupResult::Absent
    );
    let table = [
        (200, ""),
        (200, "[]"),
        (200, "{}"),
        (200, r#"{"records":null}"#),
        (200, r#"{"records":"none"}"#),
        (200, r#"{"error":"rate limited"}"#),
        (200, "<html>login</html>"),
        (302, r#"{"records":[]}"#),
        (401, r#"{"records":[]}"#),
        (404, "not found"),
        (404, r#"{"error":"no such route"}"#),
        (429, ""),
        (500, r#"{"records":[]}"#),
        (200, r#"{"records":[{"id":"x","meta":{"ref":"another"}}]}"#),
        (200, r#"{"records":[{"id":"x"}]}"#),
    ];
    for (status, body) in table {
        let text = lookup_result(&*adapter, status, body);
        assert!(failed(&text), "{status} {body}: {text:?}");
    }
}

#[test]
fn a_record_that_where_excludes_does_not_fail_the_lookup() {
    let adapter = by_reference("where = { \"$.status\" = [\"queued\", \"sent\"] }");
    let log = |status: &str| {
        format!(r#"{{"records":[{{"id":"a","status":"{status}","meta":{{"ref":"{KEY}"}}}}]}}"#)
    };
    assert_eq!(lookup_result(&*adapter, 200, &log("queued")), found(&["a"]));
    assert_eq!(
        lookup_result(&*adapter, 200, &log("rejected")),
        LookupResult::Absent
    );
}

#[test]
fn the_complete_condition_decides_whether_absence_is_proof() {
    let adapter = by_reference("complete = { \"$.more\" = false }");
    let foreign = r#"{"id":"x","meta":{"ref":"another"}}"#;
    assert_eq!(
        lookup_result(
            &*adapter,
            200,
            &format!(r#"{{"records":[{foreign}],"more":false}}"#)
        ),
        LookupResult::Absent
    );
    assert!(failed(&lookup_result(
        &*adapter,
        200,
        &format!(r#"{{"records":[{foreign}],"more":true}}"#)
    )));
    assert!(failed(&lookup_result(&*adapter, 200, r#"{"records":[]}"#)));
    let ours = format!(r#"{{"records":[{{"id":"a","meta":{{"ref":"{KEY}"}}}}],"more":true}}"#);
    assert_eq!(lookup_result(&*adapter, 200, &ours), found(&["a"]));
}

#[test]
fn a_lookup_by_recipient_matches_number_and_time() {
    let adapter = by_recipient("where = { \"$.direction\" = \"out\" }\ntext = \"$.text\"");
    let record = |to: &str, at: &str, text: &str| {
        format!(r#"[{{"id":"a","direction":"out","to":"{to}","at":{at},"text":"{text}"}}]"#)
    };
    let in_time = "\"2026-11-29T12:00:05Z\"";
    let ours = [
        record(TO, in_time, "hello"),
        record("4915112345678", in_time, "hello"),
        record("+49 151 12345678", in_time, " hello "),
        record(TO, "\"2026-11-29T13:01:09+01:00\"", "hello"),
        record(TO, "1795953600", "hello"),
        record(TO, "1795953600000", "hello"),
        record(TO, "\"1795953540\"", "hello"),
        record(TO, "1795953600.5", "hello"),
        record(TO, "\"Sun, 29 Nov 2026 12:00:00 +0000\"", "hello"),
    ];
    for body in ours {
        assert_eq!(
            lookup_result(&*adapter, 200, &body),
            found(&["a"]),
            "{body}"
        );
    }
    let foreign = [
        "[]".to_owned(),
        record(TO, "\"2026-11-29T11:58:59Z\"", "hello"),
        record(TO, "\"2026-11-29T12:01:11Z\"", "hello"),
        record(TO, in_time, "hallo"),
        record(TO, in_time, "hello").replace("out", "in"),
    ];
    for body in foreign {
        assert_eq!(
            lookup_result(&*adapter, 200, &body),
            LookupResult::Absent,
            "{body}"
        );
    }
    let unreadable = [
        record(TO, "\"2026-11-29 12:00:05\"", "hello"),
        record(TO, "null", "hello"),
        record(TO, "1e400", "hello"),
        record(TO, "1e300", "hello"),
        record(TO, in_time, "hello").replace("\"to\"", "\"recipient\""),
        record(TO, in_time, "hello").replace("\"id\":\"a\",", ""),
        record(TO, in_time, "hello").replace("\"text\"", "\"body\""),
        record(TO, in_time, "hello").replace("\"direction\"", "\"way\""),
    ];
    for body in unreadable {
        let detail = lookup_result(&*adapter, 200, &body);
        assert!(failed(&detail), "{body}: {detail:?}");
    }
}

#[test]
fn unrelated_records_do_not_prove_absence() {
    let record = |to: &str, at: &str| format!(r#"{{"id":"a","to":"{to}","at":"{at}"}}"#);
    let others = vec![record("+4915112345679", "2026-11-29T12:00:05Z"); 50];
    let log = format!("[{}]", others.join(","));
    let text = lookup_result(&*by_recipient(""), 200, &log);
    assert!(failed(&text), "{text:?}");
    // `complete` overrides this.
    let whole = by_recipient("complete = { \"$[0].id\" = \"a\" }");
    assert_eq!(lookup_result(&*whole, 200, &log), LookupResult::Absent);

    let last_week = format!("[{}]", record(TO, "2026-11-22T12:00:05Z"));
    assert_eq!(
        lookup_result(&*by_recipient(""), 200, &last_week),
        LookupResult::Absent
    );
    let asked = adapter(&format!(
        r#"{SEND}
        [providers.p.lookup]
        by = "recipient"
        url = "https://p.example/log?to={{{{ to }}}}&since={{{{ after }}}}"
        records = "$"
        to = "$.to"
        at = "$.at"
        id = "$.id"
        settle = "5m"
        retention = "30d""#
    ));
    assert!(failed(&lookup_result(&*asked, 200, &last_week)));
    let today = format!("[{}]", record(TO, "2026-11-29T03:00:00Z"));
    assert_eq!(lookup_result(&*asked, 200, &today), LookupResult::Absent);
}

#[test]
fn unidentifiable_records_do_not_prove_absence_even_in_a_complete_log() {
    let adapter = by_reference("complete = { \"$.more\" = false }");
    let log = |record: &str| format!(r#"{{"records":[{record}],"more":false}}"#);
    assert!(failed(&lookup_result(
        &*adapter,
        200,
        &log(r#"{"id":"x"}"#)
    )));
    for other in ["null", "\"\"", "\"another\""] {
        let record = format!(r#"{{"id":"x","meta":{{"ref":{other}}}}}"#);
        assert_eq!(
            lookup_result(&*adapter, 200, &log(&record)),
            LookupResult::Absent
        );
    }
    let with_ours = format!(r#"{{"id":"x"}},{{"id":"a","meta":{{"ref":"{KEY}"}}}}"#);
    assert_eq!(
        lookup_result(&*adapter, 200, &log(&with_ours)),
        found(&["a"])
    );
}

#[test]
fn a_lookup_error_has_no_recipient_or_control_character() {
    let adapter = by_recipient("");
    let detail = look_up(
        &*adapter,
        &response(
            429,
            &[("retry-after", "9")],
            "\u{1b}[2Jno log for 4915112345678",
        ),
    );
    assert_eq!(
        detail,
        LookupResult::Failed {
            retry_after: Some(std::time::Duration::from_secs(9)),
            text: "the lookup failed: HTTP 429: \u{FFFD}[2Jno log for [recipient]".into()
        }
    );
}

#[test]
fn an_invalid_lookup_is_a_configuration_error() {
    let table = [
        (
            "by = \"reference\"",
            "url = \"https://p.example/log\"",
            "must use {{ send_key }}",
        ),
        (
            "by = \"reference\"",
            "records = \"$.records[*]\"",
            "name the array itself",
        ),
        (
            "by = \"reference\"",
            "absent = { status = 404 }",
            "may come from a wrong URL",
        ),
        (
            "by = \"reference\"",
            "to = \"$.to\"",
            "lookup.to: unknown key",
        ),
        ("by = \"reference\"", "", "lookup.reference: is missing"),
        ("by = \"recipient\"", "", "lookup.at: is missing"),
        (
            "by = \"luck\"",
            "",
            "expected \"reference\" or \"recipient\"",
        ),
        ("", "", "lookup.by: is missing"),
    ];
    for (by, more, expected) in table {
        let shown = errors(&format!("{SEND}\n[providers.p.lookup]\n{by}\n{more}\n"));
        assert!(shown.contains(expected), "{by} {more}\n{shown}");
    }
}

#[test]
fn a_lookup_reads_statuses_only_if_it_names_their_field() {
    let statuses = "[providers.p.statuses]\nrejected = 'failed'\nopted_out = 'stop'\ncauses = { route = 'busy' }";
    let result = |keys: &str, code: &str| {
        let record = serde_json::json!({ "id": "m", "meta": { "ref": KEY }, "status": "failed", "code": code });
        lookup_result(
            &*by_reference(&format!("{keys}\n{statuses}")),
            200,
            &format!(r#"{{"records": [{record}]}}"#),
        )
    };
    let keys = "status = '$.status'\nerror_code = '$.code'";
    assert_eq!(result("", "stop"), found(&["m"]));
    assert_eq!(result(keys, "busy"), LookupResult::Absent);
    for code in ["stop", "unknown"] {
        let result = result(keys, code);
        assert!(
            matches!(&result, LookupResult::Refused(it) if it.opted_out == (code == "stop")),
            "{result:?}"
        );
    }
}

#[test]
fn a_lookup_by_sender_also_searches_for_the_one_that_the_default_replaces() {
    let adapter = adapter(&format!(
        r#"{SEND}
        [providers.p.lookup]
        by = "reference"
        url = "https://p.example/log?ref={{{{ send_key }}}}&from={{{{ from }}}}"
        records = "$"
        reference = "$.ref"
        id = "$.id"
        settle = "5m"
        retention = "30d""#
    ));
    let content = Content {
        from: Some("root@web1".into()),
        ..content("hello")
    };
    let mut query = question(&content);
    query.message.default_from = Some("shop@example.com");
    let ours = format!(r#"[{{"id":"a","ref":"{KEY}"}}]"#);
    for (bodies, expected) in [
        (vec![], "example.com"),
        (vec![&*ours], "1 found"),
        (vec!["[]"], "web1"),
        (vec!["[]", &*ours], "1 found"),
        (vec!["[]", "[]"], "0 found"),
        (vec!["[]", "busy"], "failed"),
    ] {
        let responses = Vec::from_iter(bodies.iter().copied().map(|it| response(200, &[], it)));
        let step = match adapter.look_up(&query, &responses) {
            crate::LookupStep::Request(request) => request.url.to_string(),
            crate::LookupStep::Done(Ok(records)) => format!("{} found", records.len()),
            crate::LookupStep::Done(Err(_)) => "failed".to_owned(),
        };
        assert!(step.ends_with(expected), "{bodies:?}: {step}");
    }
}
