//! A decision from the provider's log that must succeed, because the fault is over and no worker runs.

use nuncio::domain::phase::Phase;

use super::stage::Stage;
use super::workload::Workload;
use crate::tally::Tally;

/// Decides about all that is parked. What has a copy must become sent. The rest is resent, or stays parked if no later
/// message follows it.
pub async fn violations(stage: &Stage<'_>, workload: &Workload, tally: &mut Tally) -> Vec<String> {
    let Workload {
        channel,
        journal,
        messages,
        ..
    } = workload;
    let parked = stage
        .list(&format!("--channel {channel} --phase parked"), "key")
        .await;
    let is_restored = !journal.timeline(0).restores().is_empty();
    // A restore can lose every control, without which a resend is refused.
    let rest = if is_restored { "leave" } else { "resend" };
    let command = format!("resolve --channel {channel} --proof-listing --rest {rest}");
    let result = match stage.change_many(&command).await {
        Ok(result) => result,
        Err(error) => return vec![format!("{command}: {error}")],
    };
    let mut found = Vec::new();
    // A gap can park every message before its request.
    if result["changed"] == 0 && !is_restored {
        found.push(format!("nothing was decided: {result}"));
    }
    for index in workload.select(|message| parked.contains(&message.key)) {
        let row = stage.world.row(channel, &messages[index].key).await;
        tally.count(&format!("final log decision: {}", row.phase.as_str()), 1);
        let copies = journal.timeline(index).copies().len();
        if !matches!(
            (copies, row.phase),
            (1.., Phase::Sent) | (0, Phase::Queued | Phase::Parked)
        ) {
            found.push(format!("{copies} copies of {row:?}: {result}"));
        }
    }
    found
}
