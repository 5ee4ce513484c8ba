//! The assumptions that are tested, and the result that is reported for each.

use serde::Serialize;

/// What nuncio relies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Assumption {
    Accepted,
    Log,
    Listing,
    RepeatedKey,
    Receipt,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AssumptionVerdict {
    Confirmed,
    Contradicted,
    /// The evidence does not decide it.
    #[serde(rename = "not_tested")]
    Inconclusive,
    /// Workers do not rely on it with this configuration.
    #[serde(rename = "not_tested")]
    NotApplicable,
}

/// The verdict on one assumption.
#[derive(Debug, Serialize)]
pub(crate) struct Assessment {
    pub assumption: Assumption,
    pub result: AssumptionVerdict,
    /// The evidence and the remedy, in nuncio's own words only.
    pub detail: String,
    /// The configuration keys to change. Empty for a contradiction if the adapter itself is wrong.
    pub settings: Vec<String>,
    /// The age of the message when it was found.
    pub seconds: Option<f64>,
    /// The age by which it must be found.
    pub limit_seconds: Option<f64>,
    /// An error message from elsewhere. It is not shared, because a provider may echo anything in it.
    #[serde(skip)]
    pub quote: String,
}

impl Assumption {
    pub(crate) const fn statement(self) -> &'static str {
        match self {
            Self::Accepted => "a message is accepted",
            Self::Log => "a lookup finds it in time",
            Self::Listing => "the listing has it in time",
            Self::RepeatedKey => "a repeated key sends nothing",
            Self::Receipt => "an authentic receipt arrives",
        }
    }

    pub(super) fn not_applicable(self, why: &str) -> Assessment {
        self.is(AssumptionVerdict::NotApplicable, why)
    }

    pub(super) fn unidentifiable(self) -> Assessment {
        let why = "the response has no message id, so the message cannot be told from others";
        self.is(AssumptionVerdict::Inconclusive, why)
    }

    pub(super) fn is(self, result: AssumptionVerdict, detail: impl Into<String>) -> Assessment {
        Assessment {
            assumption: self,
            result,
            detail: detail.into(),
            settings: Vec::new(),
            seconds: None,
            limit_seconds: None,
            quote: String::new(),
        }
    }

    pub(super) fn contradicted(
        self,
        detail: impl Into<String>,
        settings: Vec<String>,
    ) -> Assessment {
        Assessment {
            settings,
            ..self.is(AssumptionVerdict::Contradicted, detail)
        }
    }
}
