//! What a run measures.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

/// CPU time, commits, statements and WAL are per message, unless the name says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Figure {
    #[serde(rename = "messages_per_second")]
    Rate,
    RateShare,
    #[serde(rename = "accepted_per_second")]
    AcceptRate,
    #[serde(rename = "postgres_cpu_us")]
    PostgresCpu,
    #[serde(rename = "worker_cpu_us")]
    WorkerCpu,
    #[serde(rename = "total_cpu_us")]
    TotalCpu,
    Commits,
    Statements,
    WalBytes,
    #[serde(rename = "peak_memory_mb")]
    Memory,
    #[serde(rename = "send_cpu_us")]
    SendCpu,
    #[serde(rename = "receipt_cpu_us")]
    ReceiptCpu,
    #[serde(rename = "delay_p50_ms")]
    DelayP50,
    #[serde(rename = "delay_p99_ms")]
    DelayP99,
    #[serde(rename = "repeated_reads_percent")]
    RepeatedReads,
    #[serde(rename = "stored_kb")]
    Stored,
    #[serde(rename = "statements_per_second")]
    StatementRate,
    #[serde(rename = "postgres_cpu_ms_per_second")]
    PostgresLoad,
    #[serde(rename = "worker_cpu_ms_per_second")]
    WorkerLoad,
    CpuGrowth,
    WalGrowth,
}

impl Figure {
    /// The figures of every workload that sends messages.
    pub(super) const COMMON: [Self; 8] = [
        Self::Rate,
        Self::PostgresCpu,
        Self::WorkerCpu,
        Self::TotalCpu,
        Self::Commits,
        Self::Statements,
        Self::WalBytes,
        Self::Memory,
    ];

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Rate => "messages/s",
            Self::RateShare => "share of a plain channel's rate",
            Self::AcceptRate => "accepted/s",
            Self::PostgresCpu => "Postgres µs",
            Self::WorkerCpu => "worker µs",
            Self::TotalCpu => "total µs",
            Self::Commits => "commits",
            Self::Statements => "statements",
            Self::WalBytes => "WAL bytes",
            Self::Memory => "memory, MB",
            Self::SendCpu => "Postgres µs without receipts",
            Self::ReceiptCpu => "Postgres µs for 3 receipts",
            Self::DelayP50 => "delay p50, ms",
            Self::DelayP99 => "delay p99, ms",
            Self::RepeatedReads => "repeated reads, %",
            Self::Stored => "stored kB per email",
            Self::StatementRate => "statements/s",
            Self::PostgresLoad => "Postgres CPU, ms/s",
            Self::WorkerLoad => "worker CPU, ms/s",
            Self::CpuGrowth => "Postgres µs, large / small",
            Self::WalGrowth => "WAL bytes, large / small",
        }
    }
}

/// The figures of one run.
#[derive(Clone, Default)]
pub(super) struct Sample(pub(super) BTreeMap<Figure, f64>);

impl Sample {
    /// NaN if the figure was not measured.
    pub(super) fn get(&self, figure: Figure) -> f64 {
        self.0.get(&figure).copied().unwrap_or(f64::NAN)
    }

    /// Adds a figure, unless it is undefined, as after a division by zero.
    pub(super) fn with(mut self, figure: Figure, value: f64) -> Self {
        if value.is_finite() {
            self.0.insert(figure, value);
        }
        self
    }

    /// Adds the ratios to a run on less data.
    pub(super) fn with_growth_from(self, small: &Self) -> Self {
        let [cpu, wal] = [Figure::PostgresCpu, Figure::WalBytes]
            .map(|figure| self.get(figure) / small.get(figure));
        self.with(Figure::CpuGrowth, cpu)
            .with(Figure::WalGrowth, wal)
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let render =
            |(figure, value): (&Figure, &f64)| format!("{} {}", figure.label(), rounded(*value));
        f.write_str(&self.0.iter().map(render).collect::<Vec<_>>().join("; "))
    }
}

/// Renders a value with about three significant digits.
pub(super) fn rounded(value: f64) -> String {
    let decimals = match value.abs() {
        ..0.1 => 3,
        ..10.0 => 2,
        ..20.0 => 1,
        _ => 0,
    };
    format!("{value:.decimals$}")
}
