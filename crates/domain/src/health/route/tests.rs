//! The rules on simulated traffic, from the receipts to the findings and detours.

use fastrand::Rng;
use uuid::Uuid;

use super::FindingCode::{LateDelivery, Undelivered};
use super::sample::{MAX_NEW_REQUESTS, RequestProgress, RouteSample};
use super::*;
use crate::evidence::receipt::{Delivery, FailureCause};

const US: &str = "+14155552000";
const UK: &str = "+447400123456";
const DAY: i64 = 86_400;

/// The letters for what becomes of a message: the seconds until its final receipt, the cause of its failure, and when
/// and how fast a spare delivers it.
fn progress(letter: char, accepted_at: DateTime<Utc>, now: DateTime<Utc>) -> RequestProgress {
    let (after, cause, spare) = match letter {
        // Prompt; slow; prompt but with a slow receipt.
        '.' => (4, None, None),
        's' | 'w' => (52, None, None),
        // Late; rescued; late at the spare too.
        'l' => (600, None, None),
        'L' => (600, None, Some((50, 4))),
        'b' => (600, None, Some((345, 300))),
        // Failed; rescued; rescued after a long time; a dead phone; filtered after a rescue.
        'f' => (4, Some(FailureCause::Unclear), None),
        'F' => (4, Some(FailureCause::Route), Some((9, 4))),
        'T' => (600, Some(FailureCause::Route), Some((605, 4))),
        'd' => (4, Some(FailureCause::Recipient), None),
        'r' => (48, Some(FailureCause::Refused), Some((50, 4))),
        _ => unreachable!(),
    };
    let age = (now - accepted_at).num_seconds();
    let last = cause.map_or(Delivery::Delivered, |_| Delivery::Undelivered);
    let stated = if age < after || letter == 'w' {
        1
    } else {
        after
    };
    RequestProgress {
        accepted_at,
        delivery: Some(if age < after {
            Delivery::Forwarded
        } else {
            last
        }),
        delivery_at: Some(accepted_at + TimeDelta::seconds(stated)),
        cause: cause.filter(|_| age >= after),
        resent_by: spare
            .filter(|(at, _)| age >= *at)
            .map(|(_, took)| ("spare".into(), TimeDelta::seconds(took))),
    }
}

/// Two workers that send on one route at a time.
#[derive(Default)]
struct Shop {
    now: DateTime<Utc>,
    to: &'static str,
    only_recipient: Option<u16>,
    sent: Vec<(char, DateTime<Utc>)>,
    workers: [RouteSample; 2],
    profiles: RouteProfiles,
    /// Every finding that there has been.
    raised: Vec<FindingCode>,
    /// The minutes of each detour.
    detours: Vec<i64>,
}

impl Shop {
    fn with_history(letters: &str) -> Self {
        let mut shop = Self {
            to: US,
            ..Self::default()
        };
        shop.send(letters, 10).wait(70);
        shop
    }

    /// Sends one message for each letter, `gap` seconds apart.
    fn send(&mut self, letters: &str, gap: i64) -> &mut Self {
        for letter in letters.chars() {
            let index = self.sent.len();
            self.now += TimeDelta::microseconds(1);
            self.sent.push((letter, self.now));
            let new = (
                Uuid::from_u128(index as u128),
                self.only_recipient.unwrap_or(index as u16),
            );
            self.workers[index % 2].extend([new].into_iter(), self.now);
            self.wait(gap);
        }
        self
    }

    fn wait(&mut self, seconds: i64) -> &mut Self {
        let end = self.now + TimeDelta::seconds(seconds);
        let route = DeliveryRoute {
            provider: "p".into(),
            destination: destination::of_route(self.to).into(),
        };
        while self.now < end && !self.workers.iter().all(RouteSample::is_empty) {
            self.now += TimeDelta::seconds(5);
            for sample in &mut self.workers {
                let due = sample.due(self.now).map(|id| {
                    let (letter, at) = self.sent[id.as_u128() as usize];
                    (id, progress(letter, at, self.now))
                });
                let due = due.collect();
                let observations = sample.observe(&due, self.now);
                let detour = self.profiles.record(&route, &observations, self.now);
                self.detours
                    .extend(detour.map(|it| (it.until(true) - self.now).num_minutes()));
            }
            self.raised.extend(self.findings());
            self.raised.sort();
            self.raised.dedup();
        }
        self.now = end;
        self
    }

    fn findings(&self) -> Vec<FindingCode> {
        self.profiles
            .incidents(self.now)
            .map(|(code, ..)| code)
            .collect()
    }

    fn reports_within(&self, seconds: u64) -> bool {
        self.profiles
            .usually_reports_within("p", self.to, Duration::from_secs(seconds))
    }
}

/// Of the phones, 2 % are dead and 2 % off. A `share` of the others gets `letter`.
fn traffic(rng: &mut Rng, count: usize, letter: char, share: f64) -> String {
    let draw = |_| match rng.u8(..50) {
        0 => 'd',
        1 => 'b',
        _ if rng.f64() < share => letter,
        _ => '.',
    };
    (0..count).map(draw).collect()
}

#[test]
fn a_receipt_is_expected_only_by_when_ten_earlier_messages_usually_had_one() {
    for (history, within_45, within_60) in [
        (".........", false, false),
        ("..........", true, true),
        ("..l.d.d.d....", true, true),
        (".l.l.l.l..", false, false),
        ("llllllllll", false, false),
        ("dddddddddd", false, false),
        ("ssssssssss", false, true),
        ("wwwwwwwwww", false, true),
    ] {
        let shop = Shop::with_history(history);
        assert_eq!(
            [45, 60].map(|wait| shop.reports_within(wait)),
            [within_45, within_60],
            "{history}"
        );
        assert_eq!(shop.raised, [], "{history}");
    }
}

#[test]
fn a_new_route_inherits_from_its_provider_until_it_has_ten_messages() {
    for (letters, reports, raised) in [
        ("", true, &[][..]),
        ("lllllllll", true, &[]),
        ("llllllllllll", false, &[]),
        ("..llllllllllll", true, &[LateDelivery]),
    ] {
        let mut shop = Shop::with_history(&".".repeat(100));
        shop.to = UK;
        shop.send(letters, 10).wait(70);
        assert_eq!(
            (shop.reports_within(45), &*shop.raised),
            (reports, raised),
            "{letters}"
        );
        assert!(
            !shop
                .profiles
                .usually_reports_within("spare", UK, Duration::MAX)
        );
    }
}

#[test]
fn an_incident_erases_no_history_and_ends_with_prompt_deliveries() {
    let mut shop = Shop::with_history("..........");
    shop.send(&"l".repeat(500), 10);
    assert_eq!(
        (shop.findings(), shop.reports_within(45)),
        (vec![LateDelivery], true)
    );
    shop.send(&".".repeat(30), 10);
    assert_eq!((shop.findings(), shop.reports_within(45)), (vec![], true));
}

#[test]
fn a_route_that_is_late_for_over_a_week_no_longer_confirms() {
    let mut shop = Shop::with_history("");
    shop.send(&".".repeat(100), DAY / 10)
        .send(&"l".repeat(69), DAY / 10);
    assert_eq!(
        (shop.findings(), shop.reports_within(45)),
        (vec![LateDelivery], true)
    );
    shop.send("lll", DAY / 10);
    assert_eq!((shop.findings(), shop.reports_within(45)), (vec![], false));
}

#[test]
fn failures_count_by_their_share_even_if_late_or_rescued() {
    for (pattern, raised) in [
        ("ff.f.", true),
        ("FF.F.", true),
        ("TTlTl", true),
        ("dd.d.", false),
        ("f...........", false),
    ] {
        let mut shop = Shop::with_history("");
        shop.send(&pattern.repeat(6), DAY / 10);
        assert_eq!(shop.findings() == [Undelivered], raised, "{pattern}");
        assert_eq!(shop.wait(DAY).findings(), []);
    }
}

#[test]
fn one_recipient_who_keeps_asking_is_no_incident() {
    let mut shop = Shop::with_history("..........");
    shop.only_recipient = Some(7);
    shop.send("LLLLLLLLFFFFFFFF", 45).wait(70);
    assert_eq!((shop.raised, shop.detours), (vec![], vec![]));
}

#[test]
fn one_carriers_incident_is_nearly_always_found_within_ten_minutes() {
    for (letter, code) in [('L', LateDelivery), ('F', Undelivered)] {
        let missed = (0..200).filter(|seed| {
            let rng = &mut Rng::with_seed(*seed);
            let mut shop = Shop::with_history(&traffic(rng, 20, '.', 0.0));
            shop.send(&traffic(rng, 60, letter, 0.3), 10);
            !(shop.raised.contains(&code) && shop.reports_within(45))
        });
        let missed = missed.count();
        assert!(missed <= 4, "{code}: {missed}");
    }
}

#[test]
fn healthy_routes_rarely_have_a_finding() {
    let noisy = (0..100).filter(|seed| {
        let letters = traffic(&mut Rng::with_seed(*seed), 500, 'F', 0.01);
        !Shop::with_history(&letters).raised.is_empty()
    });
    let noisy = noisy.count();
    assert!(noisy <= 2, "{noisy}");
}

#[test]
fn scattered_rescues_on_a_busy_route_raise_and_move_nothing() {
    let rng = &mut Rng::with_seed(1);
    let mut shop = Shop::with_history(&".".repeat(200));
    for _ in 0..300 {
        shop.send(&traffic(rng, 2 * MAX_NEW_REQUESTS, 'L', 0.03), 0)
            .wait(5);
    }
    assert_eq!((shop.raised, shop.detours), (vec![], vec![]));
}

#[test]
fn a_route_is_avoided_after_three_consecutive_rescues() {
    for (letters, detours) in [
        ("FF", &[][..]),
        ("FFF", &[5]),
        ("LLLLLL", &[5]),
        ("TTT", &[5]),
        ("FdFlF", &[5]),
        ("FF.F", &[]),
        // The prompt receipt arrives before all three of the spare.
        ("L.LL", &[]),
        ("dddd", &[]),
        ("ffff", &[]),
        ("bbbb", &[]),
        ("rrrr", &[]),
    ] {
        let mut shop = Shop::with_history("..........");
        assert_eq!(
            shop.send(letters, 10).wait(1000).detours,
            detours,
            "{letters}"
        );
    }
}

#[test]
fn a_relapse_lengthens_the_detour_until_a_prompt_delivery_ends_the_run() {
    let mut shop = Shop::with_history("FFF");
    for letters in ["F", "lL", "F", "F", ".FF", "F"] {
        shop.wait(DAY).send(letters, 10).wait(70);
    }
    assert_eq!(shop.detours, [5, 20, 80, 320, 360, 5]);
}

#[test]
fn a_full_sample_takes_one_request_per_pass_and_drops_what_the_ledger_lacks() {
    let (mut sample, now) = (RouteSample::default(), DateTime::default());
    for _ in 0..10 {
        sample.extend([(Uuid::nil(), 0); MAX_NEW_REQUESTS].into_iter(), now);
    }
    assert_eq!(sample.due(now).count(), 105);
    assert_eq!(sample.observe(&[].into(), now + PROMPT * 2), []);
    assert!(sample.is_empty());
}
