//! The same emails in every form of log, among other lines.

use chrono::{TimeDelta, Timelike as _};
use fastrand::Rng;

use super::*;

/// What loggers write before the text, as `strftime` formats.
const HEADERS: [&str; 14] = [
    "%b %e %T relay PROGRAM[7]: ",
    "%b %d %T%.6f PROGRAM[7]: ",
    "%b %e %T relay mail.LEVEL PROGRAM[7]: ",
    "%b %e %T mail.LEVEL PROGRAM[7]: ",
    "%b %e %T 2001:db8::1 <mail.LEVEL> PROGRAM: ",
    "%FT%T%.6f%:z mx.example.info PROGRAM[7]: ",
    "%FT%T%z relay PROGRAM[7]: ",
    "%FT%TZ LEVEL    PROGRAM[7]: ",
    "%a %F %T UTC relay PROGRAM[7]: ",
    "%a %F %T UTC relay SERVICE@-.service[7]: ",
    "%s%.6f relay PROGRAM[7]: ",
    "<22>%b %e %T relay PROGRAM[7]: ",
    "<22>1 %FT%T%:z relay SERVICE 7 - -  ",
    "<22>1 %FT%TZ relay PROGRAM 7 - [meta sequenceId=\"1\"] ",
];

/// What container runtimes make of a line.
const WRAPPERS: [&str; 9] = [
    "LINE",
    "relay-1  | LINE",
    "\x1b[36mrelay_1 |\x1b[0m LINE",
    "relay-1  | %FT%T%.9fZ LINE",
    "%FT%T%.9fZ LINE",
    "%FT%T%.9f%:z stdout F LINE",
    "[pod/relay-0/postfix] LINE",
    "[pod/relay-0/postfix] %FT%TZ LINE",
    r#"{"log":JSON,"stream":"stdout","time":"%FT%T%.9fZ"}"#,
];

const START_UP: [&str; 6] = [
    "[init] Starting postfix",
    "chown: /etc/postfix/main.cf: Read-only file system",
    "postfix/postlog: starting the Postfix mail system",
    "2026-12-03 09:00:00,120 INFO spawned: 'postfix' with pid 7",
    "  relayhost = \"mx, port 25",
    "",
];

const RESULTS: [(&str, &str, Delivery); 4] = [
    (
        "smtp",
        "mx[192.0.2.1]:25, dsn=2.0.0, status=sent (250 Ok)",
        Delivery::Delivered,
    ),
    (
        "smtp",
        "mx[192.0.2.1]:25, dsn=5.1.1, status=bounced (unknown user)",
        Delivery::Bounced,
    ),
    (
        "smtp",
        "none, dsn=4.4.1, status=deferred (timed out)",
        Delivery::Forwarded,
    ),
    (
        "discard",
        "none, dsn=2.0.0, status=sent (test)",
        Delivery::Undelivered,
    ),
];

const CLEANUP: &str = "postfix/cleanup[7]: 4F3A2B: message-id=<a@example.com>";

fn start() -> DateTime<Utc> {
    "2026-12-03T09:00:00Z".parse().expect("a time")
}

fn read(log: &str) -> io::Result<(Vec<RelayRecord>, ExportSummary)> {
    read_all(log.as_bytes(), start() + TimeDelta::days(1))
}

fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.usize(..items.len())]
}

fn wrap(wrapper: &str, at: DateTime<Utc>, line: &str) -> String {
    let json = serde_json::json!(format!("{line}\n")).to_string();
    let wrapper = at.format(wrapper).to_string().replace("LINE", line);
    wrapper.replace("JSON", &json.replace('<', "\\u003c"))
}

fn render(
    rng: &mut Rng,
    [wrapper, header]: [&str; 2],
    at: DateTime<Utc>,
    program: &str,
    text: &str,
) -> String {
    let header = at
        .format(header)
        .to_string()
        .replace("PROGRAM", program)
        .replace("SERVICE", program.split('/').next().expect("a name"))
        .replace("LEVEL", pick(rng, &["info", "NOTICE", "warn"]));
    wrap(wrapper, at, &(header + text + pick(rng, &["", "  ", "\t"])))
}

fn random_form(rng: &mut Rng) -> [&'static str; 2] {
    [pick(rng, &WRAPPERS), pick(rng, &HEADERS)]
}

#[test]
fn every_form_gives_the_same_emails_and_quoted_lines_give_none() {
    for seed in 0..HEADERS.len() * WRAPPERS.len() * 2 {
        let rng = &mut Rng::with_seed(seed as u64);
        let form = [
            WRAPPERS[seed % WRAPPERS.len()],
            HEADERS[seed / WRAPPERS.len() % HEADERS.len()],
        ];
        let start_up = (0..rng.usize(..60)).map(|_| wrap(form[0], start(), pick(rng, &START_UP)));
        let (mut lines, mut expected) = (Vec::from_iter(start_up), Vec::new());
        for number in 0..rng.i64(1..4) {
            let (at, id) = (
                start() + TimeDelta::minutes(number),
                format!("4F3A2{number}"),
            );
            let (daemon, result, delivery) = pick(rng, &RESULTS);
            let other = random_form(rng);
            let quoted = render(
                rng,
                other,
                at,
                "postfix/cleanup",
                "FFFFFF: message-id=<f@x>",
            );
            let mut written = at - TimeDelta::seconds(1);
            for (program, text) in [
                ("sshd", format!("Invalid user {quoted}")),
                ("postfix/smtpd", format!("{id}: client=app[192.0.2.9]")),
                ("postfix/cleanup", format!("{id}: message-id=<{id}@x>")),
                (
                    "postfix/cleanup",
                    format!("{id}: info: header Subject: {quoted}"),
                ),
                (
                    "postfix/qmgr",
                    format!("{id}: from=<shop@x>, size=9, nrcpt=1"),
                ),
                (
                    &format!("postfix/{daemon}"),
                    format!("{id}: to=<ann@x>, delay=0, relay={result}"),
                ),
            ] {
                lines.push(render(rng, form, written, program, &text));
                written += TimeDelta::seconds(1);
            }
            expected.push((Some(format!("<{id}@x>")), at, Some(delivery)));
        }
        let log = lines.join(pick(rng, &["\n", "\r\n", "\n\n"]));
        let (records, summary) = read(&log).unwrap_or_else(|error| panic!("{error}:\n{log}"));
        let found = records
            .into_iter()
            .map(|it| (it.record.text, it.record.at, it.record.delivery));
        assert_eq!(
            (Vec::from_iter(found), summary.unreadable),
            (expected, 0),
            "seed {seed}:\n{log}"
        );
    }
}

#[test]
fn an_email_in_a_damaged_line_or_another_form_is_read_or_reported() {
    for seed in 0..2000 {
        let rng = &mut Rng::with_seed(seed);
        let (form, other) = (random_form(rng), random_form(rng));
        let known = render(rng, form, start(), "postfix/qmgr", "AAAAAA: removed");
        let other = pick(rng, &[form, other]);
        let line = render(
            rng,
            other,
            start(),
            "postfix/cleanup",
            "4F3A2B: message-id=<lost@x>",
        );
        let line = match rng.u8(..5) {
            0 => line[rng.usize(..=line.find("message-id").expect("a field"))..].to_owned(),
            1 => line[..line.find("lost").expect("an id") + rng.usize(..6)].to_owned(),
            2 => format!("  {line}"),
            3 => render(rng, form, start(), "docker/relay", &line),
            _ => line,
        };
        let log = format!("{known}\n{line}\n{known}");
        let (records, summary) = read(&log).expect("a log");
        let is_read = records.iter().any(|it| {
            it.record
                .text
                .as_deref()
                .is_some_and(|id| "<lost@x>".starts_with(id))
        });
        assert!(
            is_read || summary.unreadable_lines == [2],
            "seed {seed}:\n{log}"
        );
    }
}

#[test]
fn a_log_that_cannot_be_read_is_refused_as_a_log() {
    let line = |second| format!("Dec  3 09:00:0{second} relay {CLEANUP}");
    for log in [
        format!("[    5.000004] relay {CLEANUP}"),
        format!("Dez  3 09:00:00 relay {CLEANUP}"),
        format!("{{\"MESSAGE\":\"{CLEANUP}\"}}"),
        format!("Starting\n{CLEANUP}\n4F3A2B: from=<>, size=9, nrcpt=1"),
        format!("Dec  3 09:00:00 node relay[1]: {}", line(0)),
        format!("<22>{}<22>{}", line(0), line(1)),
        line(0).replace("postfix/cleanup", "outbound"),
    ] {
        assert_eq!(read(&log).expect_err(&log).to_string(), form::UNKNOWN_FORM);
    }
    let error = read(&[3, 2, 1].map(line).join("\n")).expect_err("reversed");
    assert!(error.to_string().contains("newest line first"), "{error}");
}

#[test]
fn containers_share_neither_queue_nor_period_and_the_runtime_gives_the_time() {
    let log = format!(
        "cron-1  | 2026-12-03T01:00:00Z Dec  3 01:00:00 mail crond[1]: started\n\
         relay-2 | 2026-12-03T02:00:00Z Dec  3 11:00:00 mail postfix/master[1]: daemon started\n\
         relay-1 | 2026-12-03T09:00:00Z Dec  3 18:00:00 mail {CLEANUP}\n\
         relay-2 | 2026-12-03T09:00:00Z Dec  3 18:00:00 mail postfix/qmgr[7]: 4F3A2B: from=<>, size=9"
    );
    let (records, summary) = read(&log).expect("a log");
    assert!(records[0].record.rejected);
    let first_relay_line = start() - TimeDelta::hours(7);
    assert_eq!(summary.log_period, Some((first_relay_line, start())));
    assert_eq!(covered_hours(&[log]), Some((9, 9)));
}

fn covered_hours(files: &[String]) -> Option<(u32, u32)> {
    let files = files.iter().map(|file| Box::new(file.as_bytes()) as _);
    let Ok(Detected::Postfix(mut log)) = detect(
        files.collect(),
        None,
        Some(Zone::UTC),
        start() + TimeDelta::days(1),
    ) else {
        panic!("not a log");
    };
    while log.next_page().expect("a page").is_some() {}
    let (first, last) = log.sources.shared_period()?;
    Some((first.hour(), last.hour()))
}

#[test]
fn only_the_period_that_every_relay_has_logged_is_covered() {
    let file = |host, first, last| {
        format!(
            "2026-12-03T0{first}:00:00Z {host} cron[1]: started\n\
             2026-12-03T0{last}:00:00Z {host} {CLEANUP}\n\
             2026-12-03T11:00:00Z web cron[1]: started"
        )
    };
    for (other, expected) in [
        (file("b", 3, 9), Some((3, 5))),
        (file("b", 1, 4), Some((2, 4))),
        (file("b", 6, 9), None),
        (file("a", 5, 9), Some((2, 9))),
        (file("a", 3, 9), Some((3, 5))),
        (file("a", 2, 5), Some((2, 5))),
    ] {
        let files = [other, file("a", 2, 5)];
        assert_eq!(covered_hours(&files), expected, "{files:?}");
    }
}

#[test]
fn an_email_that_is_removed_while_deferred_was_deleted_and_its_message_id_may_be_malformed() {
    for (result, expected) in [
        (RESULTS[0].1, Delivery::Delivered),
        (RESULTS[2].1, Delivery::Undelivered),
    ] {
        let attempt = format!("to=<ann@x>, delay=0, relay={result}");
        let line =
            |text| format!("<22>1 2026-12-03T09:00:00Z relay postfix 7 - - 4F3A2B: {text}\n");
        let log = ["message-id=<abc@host", &attempt, "removed"]
            .map(line)
            .concat();
        let (records, summary) = read(&log).expect("a log");
        assert_eq!(
            (records[0].record.delivery, summary.unreadable),
            (Some(expected), 0)
        );
    }
}

#[test]
fn nuls_at_the_start_are_discarded_but_later_ones_and_overlong_lines_are_damage() {
    for (seed, wrapper) in [WRAPPERS[0], WRAPPERS[8]].into_iter().enumerate() {
        let rng = &mut Rng::with_seed(seed as u64);
        let line = wrap(
            wrapper,
            start(),
            &format!("Dec  3 09:00:00 relay {CLEANUP}"),
        );
        let [nuls, long] = ["\0", "x"].map(|it| it.repeat((1 << 20) + rng.usize(1..1 << 17)));
        for (log, damaged) in [
            (format!("{nuls}{line}"), vec![]),
            (format!("starting\n{nuls}{line}"), vec![2]),
            (format!("{long}\r\n{line}"), vec![1]),
            (format!("{line}\n{line}{long}"), vec![2]),
        ] {
            let (records, summary) = read(&log).expect("a log");
            assert_eq!((records.len(), summary.unreadable_lines), (1, damaged));
        }
    }
}

#[test]
fn a_table_with_an_overlong_line_is_still_refused() {
    let table = "x".repeat((1 << 20) + 1);
    let Ok(Detected::Other(mut lines)) =
        detect(vec![Box::new(table.as_bytes())], None, None, start())
    else {
        panic!("taken for a log");
    };
    assert!(lines.next().is_err());
}

#[test]
fn tags_that_are_cut_at_32_characters_give_the_same_emails() {
    for seed in 0..200 {
        let rng = &mut Rng::with_seed(seed);
        let service = format!(
            "postfix/{}",
            "submission-".repeat(3).split_at(rng.usize(1..30)).0
        );
        let (pid, (daemon, result, _)) = (rng.u32(1..4_000_000), pick(rng, &RESULTS));
        let lines = [
            ("smtpd", "client=app[192.0.2.9]"),
            ("cleanup", "message-id=<a@x>"),
            ("qmgr", "from=<shop@x>, size=9, nrcpt=1"),
            (daemon, &format!("to=<ann@x>, delay=0, relay={result}")),
        ];
        let [cut, whole] = [32, 99].map(|length| {
            let log = lines.map(|(daemon, text)| {
                let tag = format!("{service}/{daemon}[{pid}]:");
                format!("Dec  3 09:00:00 relay {tag:.length$} 4F3A2B: {text}\n")
            });
            let (records, summary) = read(&log.concat()).expect("a log");
            assert_eq!((summary.read, summary.unreadable), (4, 0), "{log:?}");
            records
        });
        assert_eq!(cut, whole, "seed {seed}");
    }
}
