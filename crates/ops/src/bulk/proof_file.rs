//! Reads a provider's export or listing, and what the ledger knows about its messages. [`super::proof_plan`] decides.

use std::collections::{HashMap, HashSet};
use std::io::BufRead;

use chrono::TimeDelta;

use super::evidence::{earlier_providers, gather, moved, settled};
use super::failures::{configured_senders, matched_senders};
use super::gap::undecided;
use super::listing::describe_hold;
use super::proof_plan::{FileEvidence, FilePlan, ProofReport, RestAction};
use super::{BulkPlan, BulkRequest, PlannedChange, ProviderLogs};
use crate::OpsError;
use crate::decision::{Decision, Declined};
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_import::field::Field;
use nuncio_import::proof::{ProofFile, ProofOptions, not_a_relay, request_period};
use nuncio_import::region::Regions;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::filter::{Filter, Moment};
use nuncio_ledger::query::row::Row;
use nuncio_output::format;
use nuncio_output::rich_text::text;
use nuncio_resolver::reconcile::{hidden_emails, judge_proof};
use nuncio_runtime::lock::Mutex;

/// The assumed lag of a provider's log, if it is not known. Most are faster.
const DEFAULT_LOG_LAG: TimeDelta = TimeDelta::minutes(5);

/// Parses the allowed difference between a file's times and those of the requests.
pub fn tolerance(text: &str) -> Result<TimeDelta, &'static str> {
    let span = nuncio_domain::duration::parse(text).ok();
    span.and_then(|span| TimeDelta::from_std(span).ok())
        .filter(|span| *span <= TimeDelta::days(1))
        .ok_or("expected a duration of at most a day, such as 3m")
}

/// A provider's export, with the operator's options.
pub struct ProofRequest {
    /// The name that each proof cites.
    pub name: String,
    pub source: ProofSource,
    pub hints: ProofOptions,
    /// When the file was created. The database's clock turns this into the hints' `made_at`.
    pub made: Option<Moment>,
    pub rest: RestAction,
}

pub enum ProofSource {
    /// Several only for a relay's log. Reading consumes them, which frees an upload's memory.
    Files(Mutex<Vec<ProofContent>>),
    Listing(Box<ProviderLogs>),
}

pub type ProofContent = Box<dyn BufRead + Send>;

impl ProofRequest {
    /// A request to use the provider's listing. `is_complete`: the operator confirms that it has every message.
    pub fn listing(logs: ProviderLogs, is_complete: bool, rest: RestAction) -> Self {
        Self {
            name: if is_complete {
                "the provider's log (trusted to be complete)"
            } else {
                "the provider's log"
            }
            .to_owned(),
            source: ProofSource::Listing(Box::new(logs)),
            hints: ProofOptions {
                is_complete,
                ..ProofOptions::default()
            },
            made: None,
            rest,
        }
    }

    /// A large file takes seconds, which must not stall a worker that also sends.
    async fn read(
        &self,
        files: &Mutex<Vec<ProofContent>>,
        hints: &ProofOptions,
        rows: &[Row],
    ) -> Result<ProofFile, OpsError> {
        let files = std::mem::take(&mut *files.lock());
        let (hints, rows) = (hints.clone(), rows.to_vec());
        let read =
            move || ProofFile::read(files.into_iter().map(|it| it as _).collect(), &hints, &rows);
        let file = tokio::task::spawn_blocking(read)
            .await
            .unwrap_or_else(|error| Err(error.to_string().into()));
        file.map_err(|error| OpsError::Options(text![&*self.name, ": ", error]))
    }

    /// The hints, with the creation time, and the channel's region as the default.
    async fn hints(
        &self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        channel: Option<&String>,
    ) -> Result<ProofOptions, OpsError> {
        let now = ledger.now().await?;
        let mut hints = self.hints.clone();
        hints.region = Regions::select(hints.region, channel.map(String::as_str), names).agreed();
        hints.made_at = self.made.map(|made| made.at(now));
        match hints.made_at > Some(now) {
            true => Err(OpsError::Options(text![
                Field::Made,
                " is in the future: give the time in UTC"
            ])),
            false => Ok(hints),
        }
    }
}

/// Reads the evidence, and adds what [`FilePlan`] makes of it to `plan`.
pub(super) async fn plan_by_file(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &BulkRequest,
    export: &ProofRequest,
    mut rows: Vec<Row>,
    plan: &mut BulkPlan,
) -> Result<(), OpsError> {
    if matches!(export.source, ProofSource::Listing(_)) && export.rest == RestAction::Resend {
        rows.extend(undecided(ledger, &request.filter).await?);
    }
    let provider = select_provider(ledger, names, &request.filter, &rows).await?;
    let in_doubt = rows.len();
    rows.extend(moved(ledger, &request.filter).await?);
    let mut hints = export
        .hints(ledger, names, request.filter.channel.as_ref())
        .await?;
    let settings = names.providers.get(&provider);
    hints.vendor = settings.map(|it| it.facts);
    let requests = rows
        .iter()
        .map(request_period)
        .reduce(|all, one| (all.0.min(one.0), all.1.max(one.1)));
    let (listed, mut file) = match (&export.source, requests) {
        (ProofSource::Files(files), _) => (None, export.read(files, &hints, &rows).await?),
        (ProofSource::Listing(_), None) => return Ok(()),
        (ProofSource::Listing(logs), Some((first, last))) => {
            // A row has only the times of its current send key.
            let resent = rows.iter().filter(|row| row.possible_duplicates > 0);
            let first = resent
                .map(|row| row.accepted_at.max(row.send_at.unwrap_or_default()))
                .fold(first, Ord::min);
            // A message that was published again may have been sent before the ledger accepted it.
            let ids = Vec::from_iter(rows.iter().map(|row| row.id));
            let gaps = ledger.gap_doubts(&ids).await?.into_iter();
            let first = gaps.map(|it| it.period.0).fold(first, Ord::min);
            plan.now = ledger.now().await?;
            let (pager, file) = logs
                .read(
                    ledger,
                    &provider,
                    (first, last),
                    hints.is_complete,
                    plan.now,
                )
                .await?;
            (Some((logs, pager)), file)
        }
    };
    if file.relay.is_some() && settings.is_some_and(|it| it.kind != "smtp") {
        return Err(OpsError::Options(text![&*export.name, ": ", not_a_relay()]));
    }
    let period = file.period().or(requests);
    let mut others = gather(ledger, &provider, &file, period, &rows).await?;
    others.own_senders = configured_senders(names, &provider);
    others.matched_senders = matched_senders(&file, &others);
    let mut other_senders = settings.map_or(Vec::new(), |it| it.other_senders.to_vec());
    other_senders.retain(|sender| !others.matched_senders.contains(&sender_key(sender)));
    others.other_senders = other_senders;
    file.resolve_recipients(&others.sent);
    file.add_open_lines(&others);

    // The file can also prove that a requeued or closed notification was sent.
    let open = settled(ledger, request, &others, &rows).await?;
    rows.extend(open);
    let pager = listed.map(|(_, pager)| pager);
    let found = judge_proof(ledger, &file, &others, &rows, pager).await?;
    if let Some(((logs, pager), listing)) = listed.zip(found.listing.as_ref())
        && !logs.is_dry_run
    {
        for id in listing.record_absences(ledger, pager.provider).await? {
            plan.absent_at.insert(id, plan.now);
        }
    }
    let evidence = FileEvidence {
        name: &export.name,
        file: &file,
        hints: &hints,
        context: &others,
        found: &found,
        period,
        log_lag: log_lag(names, &provider),
    };
    let mut planned = FilePlan::new(&evidence, rows, in_doubt, export.rest);
    // With nothing in doubt, a channel's first provider is only a guess if it has a spare.
    let channel = request.filter.channel.as_deref().unwrap_or_default();
    let is_provider_known =
        in_doubt > 0 || request.filter.provider.is_some() || names.providers_of(channel).len() == 1;
    evidence
        .add_opt_outs(ledger, &mut planned.report, is_provider_known)
        .await?;
    if export.rest != RestAction::Leave {
        let ids = planned.absent_ids();
        let (in_gap, hidden) = match pager {
            Some(pager) => (
                HashSet::new(),
                hidden_emails(ledger, pager.provider, &ids).await?,
            ),
            None => (ledger.in_gap(&ids).await?, HashSet::new()),
        };
        planned.decide_rest(&in_gap, &hidden);
    }
    planned.report.is_trusted = listed.is_some() && hints.is_complete;
    if planned.report.is_unproven() && !hints.is_complete && export.rest != RestAction::Leave {
        let waits = ledger.doubt_waits(&planned.newer).await?;
        planned.report.can_trust = waits.iter().all(|it| !it.has_later_acceptance);
    }
    let mut holds = HashMap::new();
    if let Some((logs, pager)) = listed {
        let mut absent = planned.absent_resends();
        let ids = file.lines.iter().flat_map(|line| &line.ids);
        let ids = HashSet::from_iter(ids.map(|id| &**id));
        for (id, hold) in Box::pin(logs.look_up(ledger, pager, &absent, &ids)).await? {
            let hold = describe_hold(&hold);
            holds.insert(
                id,
                Declined::new(
                    format!("The listing lacks them, but {hold}. Try again later."),
                    &[],
                ),
            );
        }
        absent.retain(|row| !holds.contains_key(&row.id));
        let in_gap = logs.gap_obstacles(ledger, &provider, &absent, hints.is_complete);
        holds.extend(Box::pin(in_gap).await?);
    }
    for (row, decision) in planned.decisions {
        let decision = holds.remove(&row.id).map_or(decision, Err);
        match decision {
            // It stays queued, and leaves when it is due.
            Ok(Decision::Resend) if row.phase == Phase::Queued => {
                plan.changes.push(PlannedChange {
                    row,
                    action: Action::Resend,
                    proof: None,
                    provider_id: None,
                })
            }
            Ok(decision) => plan.add(names, request, row, decision),
            Err(why) => *plan.refused.entry(why).or_default() += 1,
        }
    }
    plan.file = Some(ProofReport {
        provider,
        ..planned.report
    });
    Ok(())
}

/// The provider that the file is from: the only one at which `rows` are in doubt.
async fn select_provider(
    ledger: &Ledger,
    names: &ConfiguredNames,
    filter: &Filter,
    rows: &[Row],
) -> Result<String, OpsError> {
    let mut providers: HashSet<&str> = rows.iter().map(|row| &*row.provider).collect();
    let earlier = earlier_providers(ledger, rows).await?;
    if filter.provider.is_none() {
        providers.extend(earlier.iter().map(|(_, name)| &**name));
    }
    if providers.len() > 1 {
        let mut providers: Vec<String> = providers.into_iter().map(format::name).collect();
        providers.sort_unstable();
        return Err(OpsError::Options(text![
            format!(
                "notifications are in doubt at several providers ({}): select the one that the file is from \
                 with ",
                providers.join(", ")
            ),
            Field::Provider
        ]));
    }

    let provider = providers
        .into_iter()
        .next()
        .or(filter.provider.as_deref())
        .or_else(|| {
            names
                .providers_of(filter.channel.as_ref()?)
                .first()
                .map(String::as_str)
        });
    Ok(provider.unwrap_or_default().to_owned())
}

fn log_lag(names: &ConfiguredNames, provider: &str) -> TimeDelta {
    let times = names
        .capability_of(provider)
        .and_then(|promise| promise.look_up.times());
    times
        .and_then(|(settle, _)| TimeDelta::from_std(settle).ok())
        .unwrap_or(DEFAULT_LOG_LAG)
}
