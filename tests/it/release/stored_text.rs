//! Stored sentences are written and read as the releases do, because their ledgers have them.

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptEffect, ReceiptScope};
use nuncio::domain::phase::Phase;
use nuncio::domain::stored_text as text;
use uuid::Uuid;

use crate::harness::World;
use crate::harness::releases::SEVENTH;

fn bounce_line() -> String {
    let bounce = Receipt {
        text: "code 4711".into(),
        reference: None,
        provider_id: None,
        delivery: Delivery::Bounced,
        opted_out: false,
        at: None,
        error_code: None,
        cause: None,
        beyond: ReceiptScope::Nothing,
    };
    text::receipt("mail", &bounce, Phase::Sent, ReceiptEffect::None, None)
}

#[test]
fn every_sentence_is_written_as_released() {
    let written = [
        text::RESENT_FAILED,
        text::RESENT_SUPPRESSED,
        text::RESENT_IN_DOUBT,
        text::RESENT_IN_DOUBT_NEW_KEY,
        text::RESENT_UNDELIVERED,
        text::REFUSED,
        text::REFUSED_OPTED_OUT,
        text::PINNED,
        &text::with_provider_text(
            text::REFUSED,
            &text::response("HTTP", 400, "21608 Unverified"),
        ),
        text::RUN_DETAIL,
        text::RECEIPT_DETAIL,
        // Migration 125 deletes the rows that have it.
        "paused",
        text::ERASED_DETAIL,
        text::NO_SCOPE,
        text::UNKNOWN_SCOPE,
        text::WINDOW_CLOSED,
        &format!("{}ann", text::CONTENT_SHOWN),
        &format!("{}7", text::LINE_IDENTITY),
        &text::decision_tag("outage", 12),
        &text::same_text("k", false),
        &text::same_text("k", true),
        &text::empty_lookup("mail", Uuid::nil(), text::RESENT_ON_ABSENCE),
        &bounce_line(),
    ];
    assert_eq!(
        Vec::from_iter(SEVENTH.read("stored_text.txt").lines()),
        written
    );
}

#[tokio::test]
async fn each_pattern_finds_its_released_sentences_and_no_others() {
    let world = World::new().await;
    let released = SEVENTH.read("stored_text.txt");
    let lines = Vec::from_iter(released.lines());
    let tag = "format($2, 'outage', 12) = line";
    for (condition, pattern, expected) in [
        ("line ~ $2", text::OPERATOR_RESEND_PATTERN, 0..5),
        ("line ~ $2", &text::code_pattern("21608"), 8..9),
        (tag, text::DECISION_TAG_FORMAT, 18..19),
        (
            "substring(line from $2) = '12'",
            text::DECISION_ID_PATTERN,
            18..19,
        ),
        (
            "line like $2",
            &text::receipt_patterns(&[Delivery::Bounced])[0],
            22..23,
        ),
    ] {
        let query = format!("select line from unnest($1::text[]) line where {condition}");
        let found = sqlx::query_scalar(sqlx::AssertSqlSafe(query))
            .bind(&lines)
            .bind(pattern);
        let found: Vec<String> = found.fetch_all(&world.database.pool).await.unwrap();
        assert_eq!(found, lines[expected], "{pattern}");
    }
}

#[tokio::test]
async fn erasure_removes_the_providers_text_from_each_kind_of_line() {
    let world = World::new().await;
    let receipt = bounce_line();
    let refusal = text::with_provider_text(text::REFUSED, "code 4711");
    let lookup = text::empty_lookup("mail", Uuid::nil(), text::RESENT_ON_ABSENCE);
    for (event, line, expected) in [
        ("receipt", &receipt, "mail reports: bounced"),
        ("decision", &refusal, "refused: erased"),
        ("decision", &lookup, &lookup),
    ] {
        let erased: String = sqlx::query_scalar("select without_provider_text($1, $2)")
            .bind(event)
            .bind(line)
            .fetch_one(&world.database.pool)
            .await
            .expect("the function exists");
        assert_eq!(erased, expected);
    }
}
