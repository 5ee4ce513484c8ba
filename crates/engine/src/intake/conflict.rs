//! Explains a key conflict. Publishing it under a new key is right for some, and a duplicate for others.

use nuncio_domain::phase::Phase;

/// What differs, what had become of the original when this message arrived, and what to do.
pub(super) fn describe(has_other_recipients: bool, original: Option<Phase>) -> String {
    let (result, may_arrive) = match original {
        None => ("has several recipients, who may have it", true),
        Some(Phase::Sent) => ("was sent", true),
        Some(Phase::Queued | Phase::Sending) => ("was on its way", true),
        Some(Phase::Parked | Phase::Unconfirmed) => ("may have been sent", true),
        Some(
            phase @ (Phase::Failed
            | Phase::Expired
            | Phase::Superseded
            | Phase::Suppressed
            | Phase::Cancelled),
        ) => (&*format!("was not sent ({})", phase.as_str()), false),
    };
    let (difference, advice) = match (has_other_recipients, may_arrive) {
        (true, _) => ("for other recipients", "New recipients need a new key"),
        (false, true) => (
            "with other content",
            "If this is a replay, drop it: a new key would send it twice",
        ),
        (false, false) => ("with other content", "If it is still wanted, use a new key"),
    };
    format!("the key was already used {difference}, and the original {result}. {advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_is_advised_only_if_the_recipient_cannot_have_the_original() {
        let phases = Phase::ALL.map(Some).into_iter().chain([None]);
        let unsent = phases.filter(|phase| !describe(false, *phase).contains("drop it"));
        let mut unsent: Vec<_> = unsent.map(|phase| phase.unwrap().as_str()).collect();
        unsent.sort_unstable();
        assert_eq!(
            unsent,
            ["cancelled", "expired", "failed", "superseded", "suppressed"]
        );
        insta::assert_snapshot!(describe(true, Some(Phase::Sent)), @"the key was already used for other recipients, and the original was sent. New recipients need a new key");
    }
}
