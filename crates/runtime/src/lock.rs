//! A mutex that stays usable after a panic.

use std::sync::{self, MutexGuard, PoisonError};

/// [`sync::Mutex`] without poisoning: one task's panic must not fail all others that share its state. Keep the
/// sections short, and leave no half-done state in them.
#[derive(Debug, Default)]
pub struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
