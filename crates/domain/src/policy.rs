//! The delivery policy of a channel: at-most-once or at-least-once.

use std::fmt;

use serde::Serialize;

use crate::send::outcome::codes;

codes! {
    /// What to do with a notification in doubt that no evidence can settle.
    ///
    /// There is no third choice: a network that loses responses rules out "exactly once".
    /// The cautious policy is first. The names are used in the configuration, the ledger and the metrics.
    #[derive(Serialize)]
    #[serde(rename_all = "kebab-case")]
    Policy {
        /// Never send again on a guess. What cannot be settled is parked for an operator.
        AtMostOnce = "at-most-once",
        /// Send again and count a possible duplicate, until the provider accepts it.
        AtLeastOnce = "at-least-once",
    }
}
