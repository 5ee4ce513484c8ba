//! `POST /send`: admits a request, injects its fault, processes it and responds.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::Bytes;

use super::fault::Fault;
use super::keys::{KeyClaim, KeyGuard};
use super::message::{Hash, SendBody, sha256};
use super::network::NetworkFault;
use super::plan::ActivePlan;
use super::response::{SendRefusal, SendResponse, accepted, bad_request, retry_after};
use super::server::{cut, is_cut};
use super::state::{GateEpoch, Sandbox, micros, wall_us};
use super::store::{PhysicalSend, ReceivedRequest, RecordKey, RequestOutcome};

/// Refused as a bad number.
const BAD_NUMBER: &str = "+15550000001";
/// Refused as opted out.
const OPTED_OUT: &str = "+15550000002";

/// The code with which the provider's own failures are logged.
const INTERNAL_ERROR: &str = "internal_error";

pub(super) async fn send(
    State(sandbox): State<Arc<Sandbox>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    sandbox.tally.requests.add();
    let message = match SendBody::parse(&body) {
        Ok(message) => message,
        Err(error) => {
            sandbox.tally.malformed.add();
            return bad_request(&error.to_string());
        }
    };
    // Before the request is numbered, so that throttling does not change which messages a seed hits.
    let plan = sandbox.plan();
    let _slot = match plan.send_throttle.admit(sandbox.clock.now_us()) {
        Ok(slot) => slot,
        Err(wait) => {
            sandbox.tally.throttled.add();
            return plan.send_throttle.reject(wait, plan.settings.latency).await;
        }
    };
    let arrival = Arrival::record(sandbox, plan, message, &headers, body);
    if let Fault::SlowAccept(_) = arrival.fault {
        // In its own task: a provider that is slow to accept does so after the client gave up too.
        return tokio::spawn(arrival.run()).await.unwrap_or_else(|_| cut());
    }
    arrival.run().await
}

/// A recorded request with its fault.
struct Arrival {
    sandbox: Arc<Sandbox>,
    plan: Arc<ActivePlan>,
    message: SendBody,
    name: RecordKey,
    /// None without the header, and with idempotency switched off.
    key: Option<RecordKey>,
    body: Bytes,
    body_hash: Hash,
    fault: Fault,
    gate: GateEpoch,
    seq: u64,
    responded: bool,
}

impl Arrival {
    fn record(
        sandbox: Arc<Sandbox>,
        plan: Arc<ActivePlan>,
        message: SendBody,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Self {
        let (seq, gate) = (sandbox.next(), sandbox.gate.arrive());
        if let Some(published_us) = message.published_us() {
            sandbox
                .delays
                .record(wall_us().saturating_sub(published_us));
        }
        let key = idempotency_key(headers);
        let name = RecordKey::new(&message.reference);
        let draw = |number| plan.fault(&message.reference, &message.to, number);
        let (fault, body_hash) = if sandbox.settings.forget {
            (draw(seq), key.as_ref().map_or([0; 32], |_| sha256(&body)))
        } else {
            let body_hash = sha256(&body);
            let seen = ReceivedRequest {
                seq,
                at_us: sandbox.clock.now_us(),
                key: key.clone(),
                body_hash,
                body: sandbox.settings.keep_bodies.then(|| body[..].into()),
                fault: Fault::Ok,
                outcome: None,
            };
            (sandbox.store.arrive(&name, seen, draw), body_hash)
        };
        sandbox.tally.fault(fault);
        let key = key.filter(|_| plan.settings.idempotency);
        let responded = sandbox.settings.forget;
        Arrival {
            sandbox,
            plan,
            message,
            name,
            key,
            body,
            body_hash,
            fault,
            gate,
            seq,
            responded,
        }
    }

    async fn run(mut self) -> Response {
        if self.fault == Fault::Fail500 {
            self.log_refusal(INTERNAL_ERROR);
        } else if self.fault == Fault::Refuse503 {
            self.log_refusal("unavailable");
        } else if matches!(self.fault, Fault::Throttle(_) | Fault::ThrottleDate(_)) {
            self.log_refusal("throttled");
        }
        let response = match NetworkFault::of(self.fault, &self.sandbox.clock) {
            NetworkFault::Stopped(response) => response,
            NetworkFault::Replaced(instead) => self.handle(Some(instead)).await,
            NetworkFault::Open => self.handle(None).await,
        };
        self.record_response(&response);
        response
    }

    /// `instead`: what the caller gets instead of the provider's response.
    async fn handle(&self, instead: Option<fn() -> Response>) -> Response {
        let claim = self.claim();
        self.hold_before().await;
        let (result, replayed, ticket) = match claim {
            None => (self.process(), false, None),
            Some(KeyClaim::Fresh(mut ticket)) => {
                let result = self.process();
                self.remember(&mut ticket, result);
                (result, false, Some(ticket))
            }
            Some(KeyClaim::Replay(result)) => (result, true, None),
            Some(KeyClaim::Mismatch) => (SendResponse::Mismatch, false, None),
            Some(KeyClaim::InProgress) => (SendResponse::InProgress, false, None),
        };
        self.hold_after().await;
        drop(ticket);
        self.count(result, replayed);
        let mut response = instead.map_or_else(|| self.render(result), |instead| instead());
        if replayed {
            let yes = HeaderValue::from_static("true");
            response.headers_mut().insert("idempotent-replayed", yes);
        }
        response
    }

    fn claim(&self) -> Option<KeyClaim> {
        let (sandbox, key) = (&self.sandbox, self.key.as_ref()?);
        let (now_us, window_us) = (sandbox.clock.now_us(), micros(self.plan.settings.window));
        Some(sandbox.keys.claim(key, self.body_hash, now_us, window_us))
    }

    /// The provider's decision on a message that it sees for the first time.
    fn process(&self) -> SendResponse {
        if self.fault == Fault::Fail500Cached {
            self.log_refusal(INTERNAL_ERROR);
            return SendResponse::Failed;
        } else if self.fault == Fault::ErrorIn200 {
            self.log_refusal(INTERNAL_ERROR);
            return SendResponse::ErrorIn200;
        }
        match self.message.to.as_str() {
            BAD_NUMBER => self.refuse(SendRefusal::BadNumber),
            OPTED_OUT => self.refuse(SendRefusal::OptedOut),
            _ if self.fault == Fault::BadNumber => self.refuse(SendRefusal::BadNumber),
            _ if self.fault == Fault::Lying2xx => SendResponse::Accepted(self.sandbox.next()),
            _ => SendResponse::Accepted(self.accept()),
        }
    }

    fn refuse(&self, refusal: SendRefusal) -> SendResponse {
        self.log_refusal(refusal.code());
        SendResponse::Refused(refusal)
    }

    fn log_refusal(&self, code: &'static str) {
        if self.plan.settings.plan.log_refusals {
            let sandbox = &self.sandbox;
            let message = PhysicalSend::new(sandbox.next(), sandbox.clock.now_us(), &self.message);
            sandbox.store.log_refusal(&self.name, message, code);
        }
    }

    fn accept(&self) -> u64 {
        let send = || {
            self.sandbox.accept(
                &self.plan,
                &self.name,
                &self.message,
                &self.body,
                self.fault,
            )
        };
        let id = send();
        if self.fault == Fault::Twice {
            send();
        }
        id
    }

    fn remember(&self, ticket: &mut KeyGuard, result: SendResponse) {
        if self.fault != Fault::AcceptThen500Forget {
            ticket.remember(result);
        }
    }

    fn count(&self, result: SendResponse, replayed: bool) {
        let tally = &self.sandbox.tally;
        if replayed {
            tally.replays.add();
        } else if result == SendResponse::Mismatch {
            tally.mismatches.add();
        } else if result == SendResponse::InProgress {
            tally.in_progress.add();
        }
    }

    /// The provider's response, with what two faults put into it.
    fn render(&self, result: SendResponse) -> Response {
        let reference = &self.message.reference;
        if let (Fault::NulInBody, SendResponse::Accepted(number)) = (self.fault, result) {
            // Legal JSON that a database refuses.
            let id = self.sandbox.message_id(number) + "\0";
            return accepted(&id, reference, Some("queued\0for delivery"));
        }
        let response = result.render(reference, |number| self.sandbox.message_id(number));
        if self.fault == Fault::RetryAfterIn202 {
            retry_after(response, "5")
        } else {
            response
        }
    }

    fn record_response(&mut self, response: &Response) {
        if !std::mem::replace(&mut self.responded, true) {
            let outcome = if is_cut(response) {
                RequestOutcome::Cut
            } else {
                RequestOutcome::Status(response.status().as_u16())
            };
            self.sandbox
                .store
                .record_outcome(&self.name, self.seq, outcome);
        }
    }

    async fn hold_before(&self) {
        if let Fault::SlowAccept(time) = self.fault {
            tokio::time::sleep(time).await;
        } else if self.fault == Fault::HangBefore {
            self.sandbox.gate.wait(self.gate).await;
        }
    }

    async fn hold_after(&self) {
        self.plan.delay(self.plan.settings.latency).await;
        if let Fault::Slow(time) = self.fault {
            tokio::time::sleep(time).await;
        } else if self.fault == Fault::Hang {
            self.sandbox.gate.wait(self.gate).await;
        }
    }
}

impl Drop for Arrival {
    /// Without a response by now, the client has disconnected.
    fn drop(&mut self) {
        if !self.responded {
            self.sandbox
                .store
                .record_outcome(&self.name, self.seq, RequestOutcome::Gone);
        }
    }
}

fn idempotency_key(headers: &HeaderMap) -> Option<RecordKey> {
    let key = headers.get("idempotency-key")?;
    let key = String::from_utf8_lossy(key.as_bytes());
    (!key.is_empty()).then(|| RecordKey::new(&key))
}
