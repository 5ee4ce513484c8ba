//! Which waits end when a worker starts or stops.

use std::time::Duration;

use nuncio::domain::gate::WINDOW_CLOSED;
use nuncio::domain::phase::Phase::{Queued, Sending};
use nuncio::domain::send::outcome::{NotSent, Outcome};
use nuncio::ledger::transition::Move;

use crate::harness::ledger::fresh::on_a_fresh_ledger;

const HOUR: Duration = Duration::from_hours(1);

#[test]
fn only_the_backoff_after_a_refusal_and_the_wait_for_a_changed_window_end_early() {
    use NotSent::{NotProcessed, OutsideWindow, Unattributed};
    let doubt = "doubt_since = now(), doubt_cause = 'timeout', doubt_generation = 1";
    let scheduled = "send_at = due_at";
    on_a_fresh_ledger(async |h| {
        let mut ids = Vec::new();
        for (key, cause, retry_after, state) in [
            ("refused", Unattributed, None, None),
            ("retry-after", Unattributed, Some(HOUR), None),
            ("in-doubt", Unattributed, None, Some(doubt)),
            ("not-processed", NotProcessed, None, None),
            ("window", OutsideWindow, Some(HOUR), None),
            ("scheduled", OutsideWindow, Some(HOUR), Some(scheduled)),
        ] {
            let id = h.sending(key).await;
            let text = if cause == OutsideWindow {
                WINDOW_CLOSED
            } else {
                "HTTP 400"
            };
            let outcome = Outcome::NotSent {
                cause,
                retry_after,
                text: text.to_owned(),
            };
            let change = Move::new(id, 1, Sending, Queued).unwrap().wait(HOUR);
            h.apply(change.caused_by(Some(&outcome)).text(text)).await;
            if let Some(state) = state {
                h.set(id, state).await;
            }
            ids.push(id);
        }
        for (with_window, expected) in [(false, &["refused"][..]), (true, &["refused", "window"])] {
            h.ledger.wake_postponed("sms", with_window).await.unwrap();
            let mut due = Vec::new();
            for id in &ids {
                let row = h.row(*id).await;
                due.extend((row.due_at.unwrap() <= row.now).then_some(row.key));
            }
            assert_eq!(due, expected);
        }
    });
}
