//! Text messages that vary in recipient, key, length, alphabet and metadata. They are the same in every run.

use std::ops::Range;

use chrono::Utc;
use fastrand::Rng;
use serde_json::json;
use uuid::Uuid;

use crate::message::{CHANNEL, key, now_us};

/// The start of a mobile number, and how many digits follow.
const NUMBER_RANGES: [(&str, usize); 5] = [
    ("+1202", 7),
    ("+3361", 7),
    ("+4474", 8),
    ("+49151", 8),
    ("+9198", 8),
];

/// The first two fit the GSM alphabet, and the last does not.
const VOCABULARIES: [&str; 3] = [
    "your order has shipped and arrives tomorrow between 9:00 and noon track it at https://shop.example/t",
    "Ihre Bestellung über 49,90 € ist unterwegs \"Größe\" M rendez-vous confirmé à midi",
    "ваш заказ отправлен 您的订单已发货 आपका ऑर्डर 📦 ✅",
];

/// The messages with these numbers, as JSON. Different numbers have different keys.
pub(super) fn messages(numbers: Range<u64>) -> Vec<String> {
    let vocabularies = VOCABULARIES.map(|words| Vec::from_iter(words.split(' ')));
    numbers
        .map(|number| message(number, &vocabularies))
        .collect()
}

fn message(number: u64, vocabularies: &[Vec<&str>]) -> String {
    let mut random = Rng::with_seed(number);
    let key = match random.u8(..3) {
        0 => key(number),
        1 => format!("invoice/{number}/issued"),
        _ => Uuid::from_u64_pair(random.u64(..), number).to_string(),
    };
    let (prefix, digits) = NUMBER_RANGES[random.usize(..NUMBER_RANGES.len())];
    let digits: String = (0..digits).map(|_| random.char('2'..='9')).collect();
    let words = &vocabularies[random.usize(..vocabularies.len())];
    let text: Vec<&str> = (0..random.usize(3..40))
        .map(|_| words[random.usize(..words.len())])
        .collect();
    let mut message = json!({
        "channel": CHANNEL,
        "key": key,
        "to": format!("{prefix}{digits}"),
        "text": text.join(" "),
        "metadata": {"published_us": now_us().to_string()},
    });
    for name in ["campaign", "customer", "shop", "order"] {
        if random.bool() {
            message["metadata"][name] = json!(random.u32(..).to_string());
        }
    }
    if random.bool() {
        message["occurred_at"] = json!(Utc::now().to_rfc3339());
    }
    message.to_string()
}
