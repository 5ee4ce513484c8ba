//! Fixed values and providers' texts are stored and found as the releases do, because their ledgers have them.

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
fn fixed_values_are_written_as_released() {
    let released = SEVENTH.read("stored_text.txt");
    for written in [
        text::RUN_DETAIL,
        text::RECEIPT_DETAIL,
        text::ERASED_DETAIL,
        text::NO_SCOPE,
        text::UNKNOWN_SCOPE,
        &format!("{}7", text::LINE_IDENTITY),
        &text::with_provider_text("refused", &text::response("HTTP", 400, "21608 Unverified")),
        &text::empty_lookup("mail", Uuid::nil(), "proved not sent, sent again"),
        &bounce_line(),
    ] {
        assert!(released.lines().any(|line| line == written), "{written}");
    }
}

#[tokio::test]
async fn a_providers_code_is_found_in_a_released_line() {
    let world = World::new().await;
    let released = SEVENTH.read("stored_text.txt");
    let found = sqlx::query_scalar("select line from unnest($1::text[]) line where line ~ $2")
        .bind(Vec::from_iter(released.lines()))
        .bind(text::code_pattern("21608"));
    let found: Vec<String> = found.fetch_all(&world.database.pool).await.unwrap();
    assert_eq!(found, ["refused: HTTP 400: 21608 Unverified"]);
}

#[tokio::test]
async fn erasure_removes_the_providers_text_from_each_kind_of_line() {
    let world = World::new().await;
    let receipt = bounce_line();
    let refusal = text::with_provider_text("refused", "code 4711");
    let lookup = text::empty_lookup("mail", Uuid::nil(), "proved not sent");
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
