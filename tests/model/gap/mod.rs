//! Small models of what follows a gap in the ledger, apart from a row's own doubt, which is in [`crate::restore`].

mod arrivals;
mod incident;
mod resends;

use std::fmt::Debug;
use std::hash::Hash;

use chrono::{DateTime, TimeDelta, Utc};
use stateright::{Checker, HasDiscoveries, Model};

fn minute(number: u8) -> DateTime<Utc> {
    DateTime::UNIX_EPOCH + TimeDelta::minutes(number.into())
}

/// Asserts that every property holds, or with `violated` that this one does not.
fn check<M>(model: M, violated: Option<&'static str>)
where
    M: Model + Debug + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static,
    M::Action: Clone + Debug + PartialEq,
{
    let name = format!("{model:?}");
    let Some(property) = violated else {
        let checker = model.checker().spawn_bfs().join();
        println!("{name}: {} states", checker.unique_state_count());
        return checker.assert_properties();
    };
    let finish = HasDiscoveries::AnyOf([property].into());
    let checker = model.checker().finish_when(finish).spawn_bfs().join();
    assert!(checker.discovery(property).is_some(), "{name}");
}
