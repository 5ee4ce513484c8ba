//! Erasure reads history lines by their wording.

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptEffect, ReceiptScope};
use nuncio::domain::phase::Phase;
use nuncio::domain::stored_text;
use uuid::Uuid;

use crate::harness::World;

#[tokio::test]
async fn erasure_removes_the_providers_text_from_each_kind_of_line() {
    let world = World::new().await;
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
    let receipt = stored_text::receipt("mail", &bounce, Phase::Sent, ReceiptEffect::None, None);
    assert_eq!(receipt, "mail reports: bounced (code 4711)");
    let refusal = stored_text::with_provider_text("refused", "code 4711");
    let lookup = stored_text::empty_lookup("mail", Uuid::nil(), stored_text::RESENT_ON_ABSENCE);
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
