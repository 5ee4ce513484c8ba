//! The options that messages about files and bulk decisions name. Each is a flag on the command line, and a field of a
//! form in the console.

use nuncio_output::rich_text::RichText;

/// A part of a [`RichText`] that each interface shows in its own terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Rest,
    /// [`Self::Rest`], set to leave the rest alone.
    LeaveRest,
    Complete,
    WithoutLog,
    Made,
    Zone,
    Status,
    Column,
    Tolerance,
    Dates,
    Lines,
    Region,
    Provider,
    Phase,
    Since,
    Until,
    Delivery,
    EndedSince,
}

impl Field {
    /// The flag, and the start of the field's label.
    const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Rest => ("--rest", "The rest"),
            Self::LeaveRest => ("--rest leave", "leave as they are"),
            Self::Complete => ("--proof-complete", "It lists every message"),
            Self::WithoutLog => ("--without-log", "Send without the log of"),
            Self::Made => ("--proof-made", "When it was created"),
            Self::Zone => ("--proof-zone", "Time zone"),
            Self::Status => ("--proof-status", "Status meanings"),
            Self::Column => ("--proof-column", "Columns"),
            Self::Tolerance => ("--proof-tolerance", "How far its times may be off"),
            Self::Dates => ("--proof-dates", "Date order"),
            Self::Lines => ("--proof-lines", "Number of lines"),
            Self::Region => ("--region", "Region"),
            Self::Provider => ("--provider", "Provider"),
            Self::Phase => ("--phase", "Phase"),
            Self::Since => ("--since", "Since"),
            Self::Until => ("--until", "Until"),
            Self::Delivery => ("--delivery", "Delivery"),
            Self::EndedSince => ("--ended-since", "Sent or ended since"),
        }
    }
}

impl From<Field> for RichText {
    fn from(field: Field) -> Self {
        let (flag, label) = field.names();
        Self::by_interface(flag, &format!("“{label}”"))
    }
}
