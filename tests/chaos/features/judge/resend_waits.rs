//! Delivery resends that wait for a spare or for credit, and the timer's rest.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::message::identity::generation_of;
use nuncio::domain::phase::Phase;

use super::Judge;
use crate::features::journal::{Fact, Millis, Timeline};
use crate::features::provider::MAX_GENERATION;

impl Judge<'_> {
    /// A failure of the only copy must lead to a resend or to a final delivery state. If it blames the account, the
    /// resend waits for as long as it takes, unless something stops the message.
    pub(super) fn loses_failure(self) -> bool {
        let (timeline, row) = (&self.own.timeline, &self.own.row);
        let is_judged = self.case.has_waiting_resends()
            && timeline.first(&Fact::FailureStored).is_some()
            && timeline.restores().is_empty()
            && timeline.copies().len() == 1
            && row.phase == Some(Phase::Sent)
            && !row.was_in_doubt;
        let mut requests = row.requests.iter().flatten();
        let is_resent = requests.any(|it| generation_of(it.send_key) > MAX_GENERATION);
        let stops = timeline.times(|fact| matches!(fact, Fact::MayEnd(_)));
        let must_resend = timeline.first(&Fact::AccountBlamed).is_some()
            && stops.is_empty()
            && !self.may_have_newer_code();
        is_judged && !is_resent && (must_resend || row.delivery < Some(Delivery::Undelivered))
    }

    /// Whether a resend at `at` may use the provider of the first copy. Until that has delivered a later message, each
    /// probe releases one resend.
    pub(super) fn may_reuse_provider(self, at: Millis) -> bool {
        let timeline = &self.own.timeline;
        let count = |timeline: &Timeline, matches: fn(&Fact) -> bool| {
            let times = timeline.times(matches).into_iter();
            times.filter(|time| *time <= at).count()
        };
        let is_resend = |fact: &Fact| matches!(fact, Fact::Request { provider: 0, generation, sent: true, .. } if *generation > MAX_GENERATION);
        let resends = self.all.iter().map(|it| count(&it.timeline, is_resend));
        timeline.first_or_never(&Fact::AccountBlamed) <= at
            && (timeline.first_or_never(&Fact::AccountRecovered) <= at
                || resends.sum::<usize>() <= count(timeline, |fact| *fact == Fact::Probing))
    }

    /// What is sent while the timer rests is not resent, even after a receipt has woken it.
    pub(super) fn ignores_rest(self) -> bool {
        let timeline = &self.own.timeline;
        let rest = timeline.first_or_never(&Fact::TimerResting)
            ..timeline.first_or_never(&Fact::ReceiptsResuming);
        timeline
            .copies()
            .first()
            .is_some_and(|at| rest.contains(at))
            && !self.delivery_resends().is_empty()
    }
}
