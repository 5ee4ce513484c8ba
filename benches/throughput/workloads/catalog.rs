//! The workloads, with their sizes and targets.

use std::fmt;

use clap::ValueEnum;

use super::client::Client;
use super::figure::{Figure, Sample};
use super::peers::Peer;
use super::run::{Latency, Setup};
use super::{
    Subject, WorkloadArgs, backlog, http, idle, mail, outbox, peers, smtp, steady, waiting,
};
use crate::bench::Bench;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    /// A full queue, and a provider that responds at once.
    Backlog,
    /// A full queue, and a provider that responds in 100 ms on average.
    #[value(name = "backlog-100ms")]
    SlowBacklog,
    /// `backlog-100ms` on a channel with the purpose `transactional`.
    #[value(name = "orders-100ms")]
    Orders,
    /// `backlog` with a category, a send window, per_recipient and a budget, as `nuncio init` writes them.
    Limited,
    /// That channel at 100 messages/s, with receipts, webhook events and keep_content.
    LimitedSteady,
    /// The channel for login codes that `nuncio init` writes, at 100 messages/s, with a spare and receipts.
    CodesSteady,
    /// `backlog` with a rule that renders each message, compared with this build's rate without one.
    Rules,
    /// 200 messages/s, without and with three receipts each.
    Steady,
    /// Rows that wait in the ledger go to the channel's second provider.
    Failover,
    /// Four workers read one outbox.
    Outbox,
    /// A full queue of 60 kB emails.
    Mail,
    /// Events that render a template of 90 kB, from a full queue and in HTTP batches of 500.
    LargeTemplate,
    /// 200 channels without messages.
    Idle,
    /// Due rows are sent while another transaction holds a snapshot.
    LongTransaction,
    /// A full queue, on an empty ledger and on one with --ledger-rows.
    FullLedger,
    /// Varied messages, each in its own post, over one HTTP connection.
    #[value(name = "http-1")]
    SerialHttp,
    /// The same over 32 connections.
    #[value(name = "http-32")]
    ParallelHttp,
    /// The same in batches of 500, over two connections.
    #[value(name = "http-batch")]
    BatchedHttp,
    /// Emails of 4 kB over one SMTP connection.
    #[value(name = "smtp-1")]
    SerialSmtp,
    /// The same over 20 connections.
    #[value(name = "smtp-20")]
    ParallelSmtp,
}

/// What a figure of this build should be.
#[derive(Clone, Copy, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Target {
    /// At most this value.
    Max(f64),
    /// At least this value.
    Min(f64),
    /// At most this multiple of the other subject's value.
    MaxRatio(f64),
    /// At least this multiple of the other subject's value.
    MinRatio(f64),
}

impl Workload {
    pub(super) fn has_peers(self) -> bool {
        self.is_http() || matches!(self, Self::Backlog | Self::SlowBacklog | Self::Orders)
    }

    /// Celery has no HTTP handler.
    pub(super) fn runs_on(self, subject: &Subject) -> bool {
        !(self.is_http() && matches!(subject, Subject::Peer(Peer::Celery)))
    }

    fn is_http(self) -> bool {
        matches!(
            self,
            Self::SerialHttp | Self::ParallelHttp | Self::BatchedHttp
        )
    }

    pub(super) fn is_smtp(self) -> bool {
        matches!(self, Self::SerialSmtp | Self::ParallelSmtp)
    }

    /// The number of messages at scale 1, or the seconds for `Idle`.
    fn size(self) -> u32 {
        match self {
            Self::Backlog | Self::Limited | Self::Rules | Self::Outbox | Self::FullLedger => 50_000,
            Self::Steady
            | Self::LimitedSteady
            | Self::CodesSteady
            | Self::Mail
            | Self::SerialSmtp => 2_000,
            Self::SlowBacklog | Self::Orders | Self::Failover | Self::ParallelSmtp => 10_000,
            Self::ParallelHttp | Self::BatchedHttp => 20_000,
            Self::LargeTemplate | Self::SerialHttp => 4_000,
            Self::Idle => 10,
            Self::LongTransaction => 100_000,
        }
    }

    pub(super) async fn measure(
        self,
        bench: &Bench,
        args: &WorkloadArgs,
        subject: &Subject,
    ) -> anyhow::Result<Sample> {
        let size = (f64::from(self.size()) * args.scale).ceil() as u64;
        let latency = match matches!(
            self,
            Self::SlowBacklog
                | Self::Orders
                | Self::Steady
                | Self::LimitedSteady
                | Self::CodesSteady
        ) {
            true => Latency::Realistic,
            false => Latency::None,
        };
        let setup = Setup {
            bench,
            args,
            subject,
            latency,
        };
        if let Subject::Peer(peer) = subject
            && !self.is_http()
        {
            return peers::measure(&setup, *peer, size).await;
        }
        match self {
            Self::Backlog | Self::SlowBacklog => backlog::measure(&setup, size, 0).await,
            Self::Orders => backlog::orders(&setup, size).await,
            Self::Limited => backlog::limited(&setup, size).await,
            Self::Rules => backlog::with_rule(&setup, size).await,
            Self::LimitedSteady => steady::limited(&setup, size).await,
            Self::CodesSteady => steady::codes(&setup, size).await,
            Self::Steady => steady::measure(&setup, size).await,
            Self::Failover => waiting::failover(&setup, size).await,
            Self::Outbox => outbox::measure(&setup, size).await,
            Self::Mail => mail::measure(&setup, size).await,
            Self::LargeTemplate => mail::from_template(&setup, size).await,
            Self::Idle => idle::measure(&setup, size).await,
            Self::LongTransaction => waiting::long_transaction(&setup, size).await,
            Self::FullLedger => backlog::full_ledger(&setup, size).await,
            Self::SerialHttp => http::measure(&setup, Client::SERIAL, size).await,
            Self::ParallelHttp => http::measure(&setup, Client::PARALLEL, size).await,
            Self::BatchedHttp => http::measure(&setup, Client::BATCHED, size).await,
            Self::SerialSmtp => smtp::measure(&setup, 1, size).await,
            Self::ParallelSmtp => smtp::measure(&setup, 20, size).await,
        }
    }

    /// The targets in a comparison with `other`. Those for nuncio assume release 92026ec as the baseline.
    pub(super) fn targets(self, other: &Subject) -> Vec<(Figure, Target)> {
        use Target::{Max, MaxRatio, Min, MinRatio};
        const SAME: Target = MaxRatio(1.0);
        const AS_FAST: (Figure, Target) = (Figure::Rate, MinRatio(1.0));

        match (self, other) {
            (Self::Backlog, Subject::Peer(Peer::Celery)) => vec![(Figure::Rate, MinRatio(10.0))],
            (Self::Backlog | Self::ParallelHttp, Subject::Peer(Peer::Node)) => {
                vec![(Figure::Rate, MinRatio(2.5))]
            }
            (
                Self::SerialHttp
                | Self::ParallelHttp
                | Self::BatchedHttp
                | Self::SerialSmtp
                | Self::ParallelSmtp,
                _,
            ) => vec![AS_FAST],
            (_, Subject::Peer(_)) => vec![(Figure::TotalCpu, SAME)],
            (Self::SlowBacklog | Self::Orders, _) => vec![
                AS_FAST,
                (Figure::PostgresCpu, SAME),
                (Figure::Commits, Max(0.5)),
            ],
            (Self::Backlog, _) => {
                vec![
                    AS_FAST,
                    (Figure::PostgresCpu, SAME),
                    (Figure::Commits, SAME),
                ]
            }
            (Self::Steady, _) => vec![
                (Figure::SendCpu, SAME),
                (Figure::ReceiptCpu, SAME),
                (Figure::DelayP50, SAME),
            ],
            (Self::Limited, _) => vec![
                AS_FAST,
                (Figure::RateShare, Min(0.8)),
                (Figure::Commits, Max(0.3)),
            ],
            (Self::LimitedSteady | Self::CodesSteady, _) => {
                vec![
                    (Figure::PostgresCpu, SAME),
                    (Figure::Commits, SAME),
                    (Figure::DelayP50, SAME),
                ]
            }
            (Self::Rules, _) => vec![(Figure::RateShare, Min(0.75))],
            (Self::Failover, _) => vec![(Figure::Commits, Max(0.2))],
            (Self::Outbox, _) => vec![(Figure::RepeatedReads, Max(5.0))],
            (Self::Mail, _) => vec![(Figure::PostgresCpu, SAME)],
            (Self::LargeTemplate, _) => vec![(Figure::Memory, Max(200.0))],
            (Self::Idle, _) => vec![(Figure::StatementRate, Max(20.0))],
            (Self::LongTransaction | Self::FullLedger, _) => vec![(Figure::CpuGrowth, Max(1.25))],
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().ok_or(fmt::Error)?;
        f.write_str(value.get_name())
    }
}
