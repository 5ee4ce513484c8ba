//! The delivery resend, which begins where the main model ends: with a row that is `sent`.
//!
//! Each step is one transaction of the ledger, on the production type `Requests`. Two workers can be killed or frozen at
//! any step. Receipts come late, repeatedly and in any order, and the row can be cancelled or restored. The spare may be
//! dead or take no receipts. Without one, the first provider's failure blames its account, which may recover.

#[path = "../../crates/domain/src/request/fixture_tests.rs"]
mod fixture;

use std::time::Duration;

use nuncio::domain;
use nuncio::domain::evidence::receipt::Delivery::{self, Delivered, Undelivered};
use nuncio::domain::evidence::receipt::FailureCause::{self, Refused, Route};
use nuncio::domain::evidence::receipt::ReceiptScope;
use nuncio::domain::gate::{self, Facts, Path};
use nuncio::domain::message::identity::generation_of;
use nuncio::domain::request::delivery_resend::{RECEIPT_WAIT, ResendLease};
use nuncio::domain::request::resend_wait::MAX_WAIT;
use nuncio::domain::request::{ProviderRequest, ReportSource, RequestOutcome, Requests};
use nuncio::domain::send::outcome::{Doubt, NotSent, Outcome};
use stateright::{Checker, Model, Property};

/// Expired leases, failed requests, kills, listings, cancels, opt-outs and restores in one run.
const FAULTS: u8 = 3;
const LEASE: Duration = Duration::from_mins(1);

const ONCE: &str = "the resend sends at most one copy";
const COUNTED: &str = "a copy is counted before it is sent, and once";
const STOPPED: &str = "no claim follows a delivery, a refusal, a cancel or a restore";
const FUNDED: &str = "no claim uses an account that has not recovered";
const REPORTED: &str =
    "the row ends as delivered if any request is, and as undelivered if all have failed";
const FINAL: &str = "no claim follows the row's `undelivered`";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    /// An unknown outcome is retried.
    RetriesDoubt,
    /// The request is made although its claim failed.
    IgnoresClaim,
    /// The ledger does not store the count.
    DoesNotCount,
    /// A restore goes unnoticed.
    IgnoresGap,
    /// The ledger does not write an `undelivered` that was withheld.
    DoesNotRelease,
    /// The ledger does not read that the account is still refused.
    IgnoresAccount,
    /// The claim does not record that the spare takes no receipts.
    AlwaysExpectsReceipt,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Worker {
    Idle,
    Leased(ResendLease),
    Claimed(ResendLease),
    Responded(ResendLease, Response),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Response {
    Accepted,
    /// With whether the message was sent.
    Lost(bool),
    Throttled,
    Unreachable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// With the generation of its send key.
    Receipt(u32, Delivery, Option<FailureCause>),
    /// A listing shows that the first request has failed, with or without the cause.
    Listing(Option<FailureCause>),
    Timer,
    Work(usize, Response),
    Kill(usize),
    Wait,
    Cancel,
    OptOut,
    /// The first provider delivers a later message, or an operator releases this one.
    Recover,
    /// With whether the backup has the pending resend.
    Restore(bool),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    ledger: Requests,
    workers: [Worker; 2],
    faults: u8,
    /// The generations that the resend has sent.
    copies: Vec<u32>,
    /// Whether the provider of the resend takes receipts.
    takes_receipts: bool,
    /// The highest delivery that the ledger has received, for the first request and for the resend.
    reported: [Option<Delivery>; 2],
    is_account_refused: bool,
    is_claimed_without_credit: bool,
    is_claimed_after_failure: bool,
    /// A worker that froze for longer than [`RECEIPT_WAIT`] recorded its acceptance after the row's `undelivered`.
    is_accepted_after_failure: bool,
    is_opted_out: bool,
    is_restored: bool,
    must_stop: bool,
    is_claimed_after_stop: bool,
    is_logged_cause_ignored: bool,
}

impl State {
    fn resend_provider(&self) -> &'static str {
        if self.ledger.row.has_spare {
            "spare"
        } else {
            "first"
        }
    }

    /// The final delivery that the row must show once the resend is closed.
    fn expected_delivery(&self) -> Option<Delivery> {
        let outcome = self.ledger.resend().map(|it| it.outcome);
        let may_have_arrived = !self.takes_receipts
            && outcome == Some(RequestOutcome::Accepted)
            && !self.is_accepted_after_failure;
        match self.reported {
            [Some(Delivered), _] | [_, Some(Delivered)] => Some(Delivered),
            [first, _] => first.filter(|_| !may_have_arrived),
        }
    }
}

struct DeliveryResend(Option<Mutation>);

impl DeliveryResend {
    fn work(&self, state: &mut State, worker: Worker, response: Response) -> Option<Worker> {
        let facts = Facts {
            suppressed: state.is_opted_out,
            ..Facts::default()
        };
        let provider = state.resend_provider();
        let expects_receipt =
            state.takes_receipts || self.0 == Some(Mutation::AlwaysExpectsReceipt);
        let ledger = &mut state.ledger;
        let (lease, outcome) = match (worker, gate::evaluate(Path::Resend, &facts)) {
            (Worker::Idle, _) => {
                return Some(
                    ledger
                        .lease_resend(1, LEASE)
                        .map_or(Worker::Idle, Worker::Leased),
                );
            }
            (Worker::Leased(lease) | Worker::Claimed(lease), Err(blocked)) => {
                (lease, blocked.into())
            }
            (Worker::Leased(lease), Ok(())) => {
                if ledger.claim_resend(&lease, provider, expects_receipt)
                    || self.0 == Some(Mutation::IgnoresClaim)
                {
                    state.is_claimed_after_stop |= state.must_stop;
                    state.is_claimed_without_credit |= state.is_account_refused;
                    state.is_claimed_after_failure |= ledger.row.delivery == Some(Undelivered);
                    return Some(Worker::Claimed(lease));
                }
                (
                    lease,
                    Outcome::not_sent(NotSent::LeaseTooShort, String::new()),
                )
            }
            // Even after its lease, as by a worker that froze behind the gate.
            (Worker::Claimed(lease), Ok(())) => {
                state.faults = state
                    .faults
                    .checked_sub((response != Response::Accepted).into())?;
                if matches!(response, Response::Accepted | Response::Lost(true)) {
                    state.copies.push(generation_of(lease.send_key));
                }
                return Some(Worker::Responded(lease, response));
            }
            (Worker::Responded(lease, Response::Accepted), _) => {
                state.is_accepted_after_failure |=
                    !state.takes_receipts && ledger.row.delivery == Some(Undelivered);
                let accepted = Outcome::Accepted {
                    provider_id: None,
                    already: false,
                };
                (lease, accepted)
            }
            (Worker::Responded(lease, Response::Lost(_)), _)
                if self.0 != Some(Mutation::RetriesDoubt) =>
            {
                (
                    lease,
                    Outcome::Unknown {
                        cause: Doubt::Timeout,
                        check_after: None,
                        text: String::new(),
                    },
                )
            }
            (Worker::Responded(lease, Response::Unreachable), _) => (
                lease,
                Outcome::not_sent(NotSent::Unreachable, String::new()),
            ),
            (Worker::Responded(lease, _), _) => {
                (lease, Outcome::not_sent(NotSent::Throttled, String::new()))
            }
        };
        ledger.finish_resend(&lease, &outcome);
        Some(Worker::Idle)
    }

    /// What the ledger does with the result of an edit.
    fn commit(&self, ledger: &mut Requests) {
        ledger.notes.clear();
        if ledger.released.take().is_some() && self.0 != Some(Mutation::DoesNotRelease) {
            ledger.row.delivery = ledger.row.delivery.max(Some(Undelivered));
        }
        if self.0 == Some(Mutation::DoesNotCount) {
            ledger.row.possible_duplicates = 0;
        }
        // No decision reads these times.
        for request in &mut ledger.list {
            request.delivery_at = None;
            request.recorded_at = request
                .recorded_at
                .filter(|_| request.resend_reason.is_some());
        }
    }
}

impl Model for DeliveryResend {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let state = |(has_spare, takes_receipts): (bool, bool)| {
            let mut ledger = fixture::sent();
            ledger.row.has_spare = has_spare;
            ledger.row.late_since = ledger.row.late_since.filter(|_| has_spare);
            State {
                ledger,
                workers: [Worker::Idle, Worker::Idle],
                faults: FAULTS,
                copies: Vec::new(),
                takes_receipts,
                reported: [None, None],
                is_account_refused: false,
                is_claimed_without_credit: false,
                is_claimed_after_failure: false,
                is_accepted_after_failure: false,
                is_opted_out: false,
                is_restored: false,
                must_stop: false,
                is_claimed_after_stop: false,
                is_logged_cause_ignored: false,
            }
        };
        [(true, true), (true, false), (false, true)]
            .map(state)
            .into()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for generation in state
            .copies
            .iter()
            .filter(|_| state.takes_receipts)
            .chain(&[1])
        {
            let reports = [
                (Delivered, None),
                (Undelivered, Some(Route)),
                (Undelivered, Some(Refused)),
            ];
            actions.extend(
                reports.map(|(delivery, cause)| Action::Receipt(*generation, delivery, cause)),
            );
        }
        for (index, worker) in state.workers.iter().enumerate() {
            actions.push(Action::Work(index, Response::Accepted));
            actions.extend((*worker != Worker::Idle).then_some(Action::Kill(index)));
            if matches!(worker, Worker::Claimed(_)) {
                let failures = [
                    Response::Lost(true),
                    Response::Lost(false),
                    Response::Throttled,
                    Response::Unreachable,
                ];
                actions.extend(failures.map(|response| Action::Work(index, response)));
            }
        }
        actions.extend([Action::Timer, Action::Wait, Action::Cancel, Action::OptOut]);
        if state.reported[0].is_none() {
            actions.extend([Some(Route), None].map(Action::Listing));
        }
        actions.extend(state.is_account_refused.then_some(Action::Recover));
        actions.extend([true, false].map(Action::Restore));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        let is_fault = match action {
            // It can fence a lease.
            Action::Recover => {
                last.workers != [Worker::Idle, Worker::Idle]
                    || last.ledger.resend().is_some_and(|it| it.attempt > 0)
            }
            Action::Receipt(..) | Action::Timer => false,
            // A claim that the account prevents.
            Action::Work(index, _) => {
                last.is_account_refused && matches!(last.workers[index], Worker::Leased(_))
            }
            Action::Wait => last.workers != [Worker::Idle, Worker::Idle],
            Action::Listing(_)
            | Action::Kill(_)
            | Action::Cancel
            | Action::OptOut
            | Action::Restore(_) => true,
        };
        state.faults = state.faults.checked_sub(is_fault.into())?;
        let ledger = &mut state.ledger;
        match action {
            Action::Receipt(generation, delivery, cause) => {
                let provider = if generation == 1 {
                    "first"
                } else {
                    last.resend_provider()
                };
                let mut receipt = fixture::receipt(generation, None, delivery, cause);
                if !ledger.row.has_spare && cause == Some(Route) {
                    receipt.beyond = ReceiptScope::Account;
                    state.is_account_refused = true;
                    ledger.row.awaits_credit = self.0 != Some(Mutation::IgnoresAccount);
                }
                let found = ledger.record_receipt(provider, &receipt, ReportSource::Webhook);
                ledger.row.delivery = ledger.row.delivery.max(found.delivery);
                let reported = &mut state.reported[usize::from(generation > 1)];
                *reported = Some(delivery).max(*reported);
                state.must_stop |= cause != Some(Route);
            }
            Action::Listing(cause) => {
                let mut logged = fixture::receipt(1, Some("A"), Undelivered, cause);
                if !ledger.row.has_spare && cause.is_some() {
                    logged.beyond = ReceiptScope::Account;
                    state.is_account_refused = true;
                    ledger.row.awaits_credit = self.0 != Some(Mutation::IgnoresAccount);
                }
                let found = ledger.record_receipt("first", &logged, ReportSource::BeforeWebhook);
                ledger.row.delivery = ledger.row.delivery.max(found.delivery);
                state.reported[0] = Some(Undelivered);
                let is_queued = ledger
                    .resend()
                    .is_some_and(|it| it.due_at <= Some(ledger.now));
                state.is_logged_cause_ignored |= cause.is_some()
                    && !is_queued
                    && !state.must_stop
                    && last.ledger.resend().is_none();
            }
            Action::Timer => ledger.queue_late_resend(),
            Action::Work(index, response) => {
                state.workers[index] =
                    self.work(&mut state, last.workers[index].clone(), response)?;
            }
            Action::Kill(index) => state.workers[index] = Worker::Idle,
            Action::Wait => ledger.now = ledger.now.max(ledger.resend()?.due_at?),
            Action::Cancel => (ledger.row.is_pinned, state.must_stop) = (true, true),
            Action::OptOut => state.is_opted_out = true,
            Action::Recover => {
                (state.is_account_refused, ledger.row.awaits_credit) = (false, false);
                ledger.wake_resend();
            }
            Action::Restore(is_pending) => {
                *ledger = fixture::sent();
                (ledger.row.has_spare, ledger.row.late_since) =
                    (last.ledger.row.has_spare, last.ledger.row.late_since);
                if is_pending {
                    ledger.queue_late_resend();
                }
                ledger.now = last.ledger.now;
                ledger.row.gap_noticed_at =
                    (self.0 != Some(Mutation::IgnoresGap)).then_some(ledger.now);
                (state.is_restored, state.must_stop, state.reported) = (true, true, [None, None]);
            }
        }
        self.commit(&mut state.ledger);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONCE, |_, state: &State| state.copies.len() <= 1),
            // A restore loses the count with everything else.
            Property::always(COUNTED, |_, state: &State| {
                let counted = state.ledger.row.possible_duplicates;
                counted <= 1 && (counted == 1 || state.copies.is_empty() || state.is_restored)
            }),
            Property::always(STOPPED, |_, state: &State| !state.is_claimed_after_stop),
            Property::always(REPORTED, |model: &Self, state: &State| {
                let mut ledger = state.ledger.clone();
                ledger.now += MAX_WAIT + RECEIPT_WAIT;
                let lease = ledger.lease_resend(1, LEASE);
                model.commit(&mut ledger);
                let delivery = ledger.row.delivery.filter(|it| *it >= Undelivered);
                // After a restore, no request explains the receipts of a resend.
                let is_unexplained = state.is_restored && state.reported[1].is_some();
                lease.is_none() && (delivery == state.expected_delivery() || is_unexplained)
            }),
            Property::always("a logged cause queues the resend", |_, state: &State| {
                !state.is_logged_cause_ignored
            }),
            Property::always(FUNDED, |_, state: &State| !state.is_claimed_without_credit),
            Property::always(FINAL, |_, state: &State| !state.is_claimed_after_failure),
            Property::sometimes("the first provider delivers it", |_, state: &State| {
                !state.ledger.row.has_spare && state.reported[1] == Some(Delivered)
            }),
            Property::sometimes("a dead spare ends the resend", |_, state: &State| {
                let is_dropped = |it: &ProviderRequest| it.outcome == RequestOutcome::NotSent;
                !state.must_stop
                    && !state.is_opted_out
                    && state.ledger.resend().is_some_and(is_dropped)
            }),
            Property::always("the record of the resend is true", |_, state: &State| {
                let (outcome, is_sent) = (
                    state.ledger.resend().map(|it| it.outcome),
                    !state.copies.is_empty(),
                );
                state.is_restored
                    || outcome == Some(RequestOutcome::Unknown)
                    || is_sent == (outcome == Some(RequestOutcome::Accepted))
            }),
            Property::sometimes("the spare delivers it", |_, state: &State| {
                state
                    .ledger
                    .resend()
                    .is_some_and(|it| it.delivery == Some(Delivered))
            }),
        ]
    }
}

#[test]
fn a_delivery_resend_is_made_at_most_once_and_counted() {
    let checker = DeliveryResend(None).checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn each_mutation_of_the_delivery_resend_violates_a_property() {
    for (mutation, property) in [
        (Mutation::RetriesDoubt, ONCE),
        (Mutation::IgnoresClaim, STOPPED),
        (Mutation::DoesNotCount, COUNTED),
        (Mutation::IgnoresGap, ONCE),
        (Mutation::DoesNotRelease, REPORTED),
        (Mutation::IgnoresAccount, FUNDED),
        (Mutation::AlwaysExpectsReceipt, REPORTED),
    ] {
        let until = stateright::HasDiscoveries::AnyOf([property].into());
        let checker = DeliveryResend(Some(mutation))
            .checker()
            .finish_when(until)
            .spawn_bfs()
            .join();
        assert!(checker.discovery(property).is_some(), "{mutation:?}");
    }
}
