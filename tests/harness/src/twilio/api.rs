//! The HTTP API: sending, fetching and listing, under a limit on concurrent requests.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use chrono::DateTime;
use serde_json::json;
use tokio::sync::watch;

use super::{FakeRequest, Reply, TwilioAccount, TwilioMessage, form};

const MAX_CONCURRENT_REQUESTS: usize = 100;
const DEFAULT_PAGE_SIZE: usize = 50;
const MAX_PAGE_SIZE: usize = 1000;

/// The number that a Messaging Service picks.
const SERVICE_NUMBER: &str = "+447700900997";

/// Counts of requests. Credentials tests are left out.
#[derive(Default)]
pub struct Traffic {
    pub sends: usize,
    /// Pages that were filtered by recipient.
    pub lookups: usize,
    pub listing_pages: usize,
    pub fetches: usize,
    /// Requests that got error 20429.
    pub throttled: usize,
    pub peak_reads_in_flight: usize,
    /// Each request in flight holds a clone of one of these.
    open_sends: Arc<()>,
    open_reads: Arc<()>,
    are_reads_held: watch::Sender<bool>,
}

impl Traffic {
    pub fn reads_in_flight(&self) -> usize {
        Arc::strong_count(&self.open_reads) - 1
    }

    fn in_flight(&self) -> usize {
        self.reads_in_flight() + Arc::strong_count(&self.open_sends) - 1
    }
}

/// Twilio's response for an error.
pub fn error(status: u16, code: u32) -> Reply {
    let more_info = format!("https://www.twilio.com/docs/errors/{code}");
    Reply::json(
        status,
        json!({ "code": code, "message": "Request failed", "more_info": more_info, "status": status }),
    )
}

impl TwilioAccount {
    /// A request takes effect when it arrives, however late its response is.
    pub fn respond(&mut self, request: &FakeRequest) -> Reply {
        if request.is_credentials_test() {
            return self.list(request);
        }
        if self.traffic.in_flight()
            >= self
                .max_concurrent_requests
                .unwrap_or(MAX_CONCURRENT_REQUESTS)
        {
            self.traffic.throttled += 1;
            return error(429, 20429);
        }
        let reply = self.route(request);
        let traffic = &mut self.traffic;
        if request.method == "POST" {
            let open = traffic.open_sends.clone();
            return reply
                .delayed(self.send_latency)
                .after(async move { drop(open) });
        }
        let (open, mut is_held) = (
            traffic.open_reads.clone(),
            traffic.are_reads_held.subscribe(),
        );
        traffic.peak_reads_in_flight = traffic.peak_reads_in_flight.max(traffic.reads_in_flight());
        reply.delayed(self.read_latency).after(async move {
            drop(is_held.wait_for(|is_held| !is_held).await);
            drop(open);
        })
    }

    /// While reads are held, they stay in flight.
    pub fn hold_reads(&self, is_held: bool) {
        self.traffic.are_reads_held.send_replace(is_held);
    }

    fn route(&mut self, request: &FakeRequest) -> Reply {
        let resource = request.path.strip_prefix("/2010-04-01/Accounts/");
        let Some(resource) = resource.and_then(|path| path.strip_suffix(".json")) else {
            return error(404, 20404);
        };
        match (&*request.method, &Vec::from_iter(resource.split('/'))[..]) {
            ("POST", [_, "Messages"]) => self.create(request),
            ("GET", [_, "Messages"]) => {
                if request.query_param("To").is_empty() {
                    self.traffic.listing_pages += 1;
                } else {
                    self.traffic.lookups += 1;
                }
                self.list(request)
            }
            ("GET", [_, "Messages", sid]) => {
                self.traffic.fetches += 1;
                let message = self.visible().iter().find(|it| it.sid == *sid);
                message.map_or_else(|| error(404, 20404), |it| Reply::json(200, it.json()))
            }
            ("GET", [sid]) => Reply::json(
                200,
                json!({ "sid": sid, "status": "active", "type": "Full" }),
            ),
            _ => error(404, 20404),
        }
    }

    fn create(&mut self, request: &FakeRequest) -> Reply {
        if self.traffic.sends.is_multiple_of(10) {
            self.add_foreign_traffic();
        }
        self.traffic.sends += 1;
        let message = TwilioMessage::requested(request);
        let overflow = self.queue(&message.from).is_full().then_some(21611);
        if let Some(code) = self.refusals.get(&message.to).copied().or(overflow) {
            return self.refuse(request, code);
        }
        self.enqueue(message);
        Reply::json(201, self.messages.last().expect("it was added").json())
    }

    /// Refuses a send, and logs that.
    pub fn refuse(&mut self, request: &FakeRequest, code: u32) -> Reply {
        self.log(TwilioMessage::requested(request).with_status("failed", Some(code)));
        error(400, code)
    }

    /// Queued texts come first, and then the latest to be sent. A token is a position in that order, so new messages do
    /// not shift later pages.
    fn list(&self, request: &FakeRequest) -> Reply {
        let size = request
            .query_param("PageSize")
            .parse()
            .unwrap_or(DEFAULT_PAGE_SIZE);
        let size = size.min(self.max_page_size.unwrap_or(MAX_PAGE_SIZE));
        let token: Option<(i64, usize)> =
            serde_json::from_str(request.query_param("PageToken")).ok();
        let is_selected = filter(request);
        let mut records: Vec<_> = self
            .visible()
            .iter()
            .enumerate()
            .filter(|(_, it)| is_selected(it))
            .map(|(index, it)| {
                (
                    (it.sent_at.map_or(i64::MAX, |at| at.timestamp()), index),
                    it,
                )
            })
            .filter(|(position, _)| token.is_none_or(|token| *position <= token))
            .collect();
        records.sort_by_key(|(position, _)| Reverse(*position));
        let next = records.get(size).map(|(position, _)| {
            let token = json!(position).to_string();
            let mut query = BTreeMap::from_iter(
                request
                    .query
                    .iter()
                    .map(|(name, value)| (name.as_str(), value.as_str())),
            );
            query.insert("PageToken", &token);
            format!("{}?{}", request.path, form(&Vec::from_iter(query)))
        });
        let messages = Vec::from_iter(records.iter().take(size).map(|(_, it)| it.json()));
        Reply::json(
            200,
            json!({ "messages": messages, "page_size": size, "next_page_uri": next }),
        )
    }

    fn visible(&self) -> &[TwilioMessage] {
        &self.messages[..self.messages.len().saturating_sub(self.log_lag)]
    }
}

/// Both bounds of `DateSent` are inclusive.
fn filter(request: &FakeRequest) -> impl Fn(&TwilioMessage) -> bool {
    let parameter = |name: &str| Some(request.query_param(name)).filter(|value| !value.is_empty());
    let [to, from] = ["To", "From"].map(parameter);
    let [since, until] = ["DateSent>", "DateSent<"].map(|name| {
        parameter(name).map(|at| {
            DateTime::parse_from_rfc3339(at)
                .expect("a time")
                .timestamp()
        })
    });
    move |message| {
        let sent = message.sent_at.map(|at| at.timestamp());
        to.is_none_or(|to| message.to == to)
            && from.is_none_or(|from| message.from == from)
            && since.is_none_or(|since| sent.is_some_and(|at| at >= since))
            && until.is_none_or(|until| sent.is_some_and(|at| at <= until))
    }
}

impl TwilioMessage {
    /// The text that a request asks for.
    pub fn requested(request: &FakeRequest) -> Self {
        let form = BTreeMap::from_iter(request.form());
        let from = form.get("From").map_or(SERVICE_NUMBER, String::as_str);
        let message = Self::new(&form["To"], from, &form["Body"]);
        Self { form, ..message }
    }
}
