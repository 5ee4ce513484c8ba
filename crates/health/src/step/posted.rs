//! Which steps reach a chat. A post renders a [`PostedStep`], so whatever that type cannot hold is never posted.

use super::{Condition, Step};
use nuncio_domain::health::posted_step::{PlainName, PostedCondition, PostedStep};
use nuncio_domain::send::outcome::NotSent;

impl Step {
    /// `None` if a post refers to `nuncio status` or the console instead.
    pub fn posted(&self) -> Option<PostedStep> {
        let narrow = |selection: &[Condition]| -> Option<Vec<PostedCondition>> {
            selection.iter().map(Condition::posted).collect()
        };
        Some(match self {
            Self::Workers => PostedStep::Workers,
            Self::List(selection) => PostedStep::List(narrow(selection)?),
            Self::Stats(selection) => PostedStep::Stats(narrow(selection)?),
            Self::Explain(id) => PostedStep::Explain(*id),
            Self::ListQuarantine { channel } => {
                PostedStep::ListQuarantine(channel.as_deref().map(PlainName::new))
            }
            Self::ListEvents => PostedStep::ListEvents,
            Self::Check => PostedStep::Check,
            Self::SendTest { provider } => PostedStep::SendTest(PlainName::new(provider)),
            Self::TryProvider(provider) => PostedStep::TryProvider(PlainName::new(provider)),
            Self::Pause { channel, reason } => PostedStep::Pause {
                channel: PlainName::new(channel),
                reason: *reason,
            },
            Self::ResendIncident(id) => PostedStep::ResendIncident(*id),
            Self::DecideFromLog {
                selection,
                from_file,
            } => PostedStep::DecideFromLog {
                selection: narrow(selection)?,
                from_file: *from_file,
            },
            Self::PreviewGap => PostedStep::PreviewGap,
            Self::SendRest => PostedStep::SendRest,
            Self::Status
            | Self::StatusOf(..)
            | Self::Findings
            | Self::ListStuck
            | Self::ShowQuarantined(_)
            | Self::Resume(..)
            | Self::BlockRange { .. }
            | Self::Redrive { .. }
            | Self::LimitDeliveries { .. }
            | Self::Reconcile { .. }
            | Self::PreviewPrune
            | Self::Migrate
            | Self::Run => return None,
        })
    }
}

impl Condition {
    fn posted(&self) -> Option<PostedCondition> {
        Some(match self {
            Self::Channel(name) => PostedCondition::Channel(PlainName::new(name)),
            Self::Provider(name) => PostedCondition::Provider(PlainName::new(name)),
            Self::Country(name) => PostedCondition::Country(PlainName::new(name)),
            Self::Phase(phase) => PostedCondition::Phase(*phase),
            Self::Delivery(delivery) => PostedCondition::Delivery(*delivery),
            Self::Error(error) => PostedCondition::Reason(NotSent::from_name(error)?),
            Self::Incident(id, effect) => PostedCondition::Incident(*id, *effect),
            Self::Since(since) => PostedCondition::Since(*since),
            Self::EndedSince(at) => PostedCondition::EndedSince(*at),
            Self::Until(at) => PostedCondition::Until(*at),
            Self::By(dimension) => PostedCondition::By(*dimension),
            Self::Domain(_) | Self::Cause(_) => return None,
        })
    }
}

impl From<PostedStep> for Step {
    fn from(step: PostedStep) -> Self {
        let widen =
            |all: Vec<PostedCondition>| Vec::from_iter(all.into_iter().map(Condition::from));
        match step {
            PostedStep::Workers => Self::Workers,
            PostedStep::List(selection) => Self::List(widen(selection)),
            PostedStep::Stats(selection) => Self::Stats(widen(selection)),
            PostedStep::Explain(id) => Self::Explain(id),
            PostedStep::ListQuarantine(channel) => Self::ListQuarantine {
                channel: channel.map(String::from),
            },
            PostedStep::ListEvents => Self::ListEvents,
            PostedStep::Check => Self::Check,
            PostedStep::SendTest(provider) => Self::SendTest {
                provider: provider.into(),
            },
            PostedStep::TryProvider(provider) => Self::TryProvider(provider.into()),
            PostedStep::Pause { channel, reason } => Self::Pause {
                channel: channel.into(),
                reason,
            },
            PostedStep::ResendIncident(id) => Self::ResendIncident(id),
            PostedStep::DecideFromLog {
                selection,
                from_file,
            } => Self::DecideFromLog {
                selection: widen(selection),
                from_file,
            },
            PostedStep::PreviewGap => Self::PreviewGap,
            PostedStep::SendRest => Self::SendRest,
        }
    }
}

impl From<PostedCondition> for Condition {
    fn from(condition: PostedCondition) -> Self {
        match condition {
            PostedCondition::Channel(name) => Self::Channel(name.into()),
            PostedCondition::Provider(name) => Self::Provider(name.into()),
            PostedCondition::Country(name) => Self::Country(name.into()),
            PostedCondition::Phase(phase) => Self::Phase(phase),
            PostedCondition::Delivery(delivery) => Self::Delivery(delivery),
            PostedCondition::Reason(reason) => Self::Error(reason.to_string()),
            PostedCondition::Incident(id, effect) => Self::Incident(id, effect),
            PostedCondition::Since(since) => Self::Since(since),
            PostedCondition::EndedSince(at) => Self::EndedSince(at),
            PostedCondition::Until(at) => Self::Until(at),
            PostedCondition::By(dimension) => Self::By(dimension),
        }
    }
}
