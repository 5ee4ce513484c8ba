//! A bounded, deterministic run of the fuzz targets: the corpus, then seeded mutations of it. `tests/README.md`
//! explains how to run them unbounded.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::properties;

/// Mutated inputs per target: a few seconds on one core, in a debug build.
const INPUTS: usize = 20_000;

const SEED: u64 = 34;

#[test]
fn any_message_is_decoded_or_rejected_without_leaking_its_content() {
    let outcomes = run("decode", INPUTS, &DECODE_TOKENS, |input| {
        vec![properties::decode::hold(input)]
    });
    // All but `too_large`: an input of that size would dominate the corpus.
    let expected = [
        "read",
        "not_json",
        "wrong_shape",
        "unknown_version",
        "unknown_channel",
        "missing_key",
        "nul_character",
        "bad_recipient",
        "bad_stream",
        "bad_content",
    ];
    assert_all_reached(&outcomes, &expected);
}

#[test]
fn any_email_becomes_a_message_or_is_rejected() {
    // Emails are several times as long as the other inputs.
    let outcomes = run("email", INPUTS / 5, &EMAIL_TOKENS, |input| {
        vec![properties::email::hold(input)]
    });
    assert_all_reached(&outcomes, &["read", "bad_content", "bad_key", "too_large"]);
}

#[test]
fn any_postfix_log_is_refused_or_read_and_proves_only_what_it_says() {
    let outcomes = run(
        "postfix",
        INPUTS / 5,
        &LOG_TOKENS,
        properties::postfix::hold,
    );
    let expected = [
        "refused",
        "unreadable",
        "unproven",
        "accepted",
        "forwarded",
        "undelivered",
        "delivered",
        "bounced",
    ];
    assert_all_reached(&outcomes, &expected);
}

#[test]
fn any_response_is_classified_and_never_accepted_without_proof() {
    let outcomes = run("answer", INPUTS, &RESPONSE_TOKENS, |input| {
        properties::answer::hold(input).to_vec()
    });
    let expected = [
        "accepted",
        "already",
        "refused",
        "throttled",
        "not_processed",
        "account_refused",
        "server_error",
        "unintelligible",
        "in_progress",
        "key_mismatch",
        "replayed_failure",
        "log: found",
        "log: absent",
        "log: failed",
    ];
    assert_all_reached(&outcomes, &expected);
}

#[test]
fn adapters_classify_any_input_and_ignore_unauthenticated_webhooks() {
    let outcomes = run("service", INPUTS, &RESPONSE_TOKENS, |input| {
        properties::service::hold(input).to_vec()
    });
    let expected = [
        "accepted",
        "already",
        "refused",
        "not sent",
        "unknown",
        "log: found",
        "log: absent",
        "log: asks on",
        "log: failed",
        "page: records",
        "page: empty",
        "page: failed",
        "post: receipts",
        "post: forged",
        "post: not understood",
        "post: asks",
    ];
    assert_all_reached(&outcomes, &expected);
}

/// A property holds vacuously if no input reaches it.
fn assert_all_reached(outcomes: &BTreeMap<&'static str, usize>, expected: &[&str]) {
    for name in expected {
        let times = outcomes.get(name).copied().unwrap_or_default();
        assert!(
            times >= 10,
            "{name} was reached only {times} times: {outcomes:?}"
        );
    }
}

/// Runs a target, and counts its outcomes.
fn run(
    target: &str,
    inputs: usize,
    tokens: &[&str],
    check: fn(&[u8]) -> Vec<&'static str>,
) -> BTreeMap<&'static str, usize> {
    let corpus = corpus(target);
    let mut outcomes = BTreeMap::new();
    let mut run_input = |name: &str, input: &[u8]| {
        // Prints the failing input so that it can be saved to a file and replayed.
        let kinds = std::panic::catch_unwind(|| check(input))
            .unwrap_or_else(|_| panic!("{name}: b\"{}\"", input.escape_ascii()));
        for kind in kinds {
            *outcomes.entry(kind).or_insert(0) += 1;
        }
    };
    for (name, input) in &corpus {
        run_input(name, input);
    }
    let mut random = fastrand::Rng::with_seed(SEED);
    for number in 0..inputs {
        let (name, seed) = &corpus[random.usize(..corpus.len())];
        let mut input = seed.clone();
        for _ in 0..if random.bool() {
            1
        } else {
            random.usize(1..=3)
        } {
            mutate(&mut input, &corpus, tokens, &mut random);
        }
        run_input(&format!("mutation {number} of {name}"), &input);
    }
    println!(
        "{target}: {} corpus inputs and {inputs} mutations: {outcomes:?}",
        corpus.len()
    );
    outcomes
}

/// Sorted by name, so that a seed gives the same inputs on every machine.
fn corpus(target: &str) -> Vec<(String, Vec<u8>)> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("fuzz/corpus")
        .join(target);
    let files = std::fs::read_dir(&folder).expect("the corpus exists");
    let mut corpus: Vec<_> = files
        .map(|file| {
            let file = file.expect("the corpus can be read");
            let input = std::fs::read(file.path()).expect("the corpus can be read");
            (file.file_name().to_string_lossy().into_owned(), input)
        })
        .collect();
    corpus.sort();
    assert!(corpus.len() >= 30, "the corpus of {target} is incomplete");
    corpus
}

/// Applies one mutation of a kind that tends to break parsers.
fn mutate(
    input: &mut Vec<u8>,
    corpus: &[(String, Vec<u8>)],
    tokens: &[&str],
    random: &mut fastrand::Rng,
) {
    let at = random.usize(..=input.len());
    let end = random.usize(at..=input.len().min(at + 24));
    let token = tokens[random.usize(..tokens.len())];
    match random.u8(..16) {
        0 | 1 if at < input.len() => input[at] ^= 1 << random.u8(..8),
        2 if at < input.len() => input[at] = random.u8(..),
        3 => input.truncate(at),
        4 => drop(input.drain(at..end)),
        5 => {
            let copy = input[at..end].to_vec();
            input.splice(at..at, copy);
        }
        6 => {
            let (_, other) = &corpus[random.usize(..corpus.len())];
            let from = random.usize(..=other.len());
            input.truncate(at);
            input.extend_from_slice(&other[from..]);
        }
        7 => drop(input.splice(at..end, token.bytes())),
        // Mutations that keep the JSON valid: a token at the start of an object or a string, or a replaced number.
        8..11 => insert_after(input, b'{', token, random),
        11..14 => insert_after(input, b'"', token, random),
        _ => {
            let digit = |i: &usize| input.get(*i).is_some_and(u8::is_ascii_digit);
            if let Some(from) = (at..input.len()).find(digit) {
                let to = (from..input.len())
                    .find(|i| !digit(i))
                    .unwrap_or(input.len());
                let number = NUMBERS[random.usize(..NUMBERS.len())];
                input.splice(from..to, number.bytes());
            }
        }
    }
}

/// Inserts `token` after a random occurrence of the byte `after`.
fn insert_after(input: &mut Vec<u8>, after: u8, token: &str, random: &mut fastrand::Rng) {
    let positions: Vec<usize> = (0..input.len()).filter(|&i| input[i] == after).collect();
    if let Some(&position) = random.choice(&positions) {
        input.splice(position + 1..=position, token.bytes());
    }
}

/// Values that mutations insert.
const NUMBERS: [&str; 14] = [
    "0",
    "1",
    "4",
    "7",
    "10",
    "200",
    "202",
    "400",
    "409",
    "422",
    "429",
    "500",
    "503",
    "99999999999",
];

const DECODE_TOKENS: [&str; 25] = [
    "\\u0000",
    "\0",
    "\\ud83d",
    "\u{2028}",
    "\\r\\n",
    "\u{1b}[31m",
    "\"",
    "+44",
    "null",
    "1e999",
    "9999-12-31T23:59:59Z",
    "\"send_at\":\"-262143-01-01T00:00:00Z\",",
    "\"expires_at\":\"+262142-12-31T23:59:60.999999999Z\",",
    "\"send_at\":\"2026-03-29T02:30:00\",",
    "\"expires_at\":\"+262142-12-31T23:59:59\",",
    "\"time_zone\":\"Europe/Berlin\",",
    "\"key\":\"k\",",
    "\"to\":\"+15550001234\",",
    "\"metadata\":{\"a\":\"b\"},",
    "\"headers\":{\"a\":\"b\"},",
    "\"unsubscribe\":\"https://a.example/\",",
    "\"version\":2,",
    "\"stream\":\"s\",\"seq\":-9223372036854775808,",
    "\"subject\":\"x\",",
    "|",
];

const EMAIL_TOKENS: [&str; 16] = [
    "\0",
    "\r",
    "\n",
    "\r\n\r\n",
    "\r\n--",
    "\"",
    "\\",
    "(",
    ":;,",
    "é",
    "=?",
    "=?utf-8?q?=C3?= ",
    "=?utf-16?b?2AA?=",
    "; filename*0*=x''%; name*1=",
    "; format=flowed",
    "\r\nContent-Type: multipart/related; boundary=\"\"\r\n",
];

const LOG_TOKENS: [&str; 12] = [
    "\0",
    "\n",
    "\"",
    "\\",
    "é",
    ">",
    ": ",
    ", orig_to=<a@example.org>",
    ", status=bounced (",
    ", delay=4294967295,",
    "\nFeb 29 23:59:60 ",
    "\n0001-01-01T00:00:00+23:59 ",
];

const RESPONSE_TOKENS: [&str; 20] = [
    "\\u0000",
    "\0",
    "\u{202e}",
    "\u{1b}[31m",
    "\"",
    "null",
    "0",
    "accepted",
    "\"id\":\"m\",",
    "\"status\":\"0\",",
    "\"messages\":[{\"status\":\"0\"}],",
    "\"records\":[],",
    "\"items\":[],",
    "\"code\":\"key_mismatch\",",
    "\"direction\":\"outbound\",",
    "OK: 1",
    "Retry-After: 99999999999\n",
    "Idempotent-Replayed: true\n",
    "+4915112345678",
    "Your code is 1234",
];
