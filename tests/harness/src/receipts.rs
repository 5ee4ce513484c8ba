//! Receipts, recorded in process or posted to a worker.

use std::sync::Arc;

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::telemetry::metrics::Metrics;
use uuid::Uuid;

use crate::Worker;
use crate::ledger::fresh::Harness;

pub fn receipt_recorder(h: &Harness) -> ReceiptRecorder {
    ReceiptRecorder {
        ledger: h.ledger.clone(),
        metrics: Arc::new(Metrics::new()),
    }
}

/// A receipt from the provider that the harness's rows use.
pub fn receipt(reference: Option<Uuid>, id: Option<&str>, delivery: Delivery) -> IncomingReceipt {
    IncomingReceipt {
        provider: "gateway".into(),
        receipt: Receipt {
            reference,
            provider_id: id.map(str::to_owned),
            delivery,
            opted_out: false,
            at: None,
            text: String::new(),
            error_code: None,
            cause: None,
            beyond: ReceiptScope::Nothing,
        },
    }
}

/// The URL at which a worker receives receipts for `mail`.
pub async fn receipts_url(worker: &mut Worker) -> String {
    let line = worker.wait_for_log("listening for receipts address=").await;
    let address = line.split("address=").nth(1).unwrap();
    let address = address.split(' ').next().unwrap();
    format!("http://{address}/receipts/mail")
}

pub async fn post_as(url: &str, credentials: Option<(&str, &str)>, body: String) -> u16 {
    let request = crate::reqwest_client().post(url).body(body);
    let request = match credentials {
        Some((user, password)) => request.basic_auth(user, Some(password)),
        None => request,
    };
    request.send().await.unwrap().status().as_u16()
}
