//! Authentication of applications, with their channel permissions and rate limits.

use std::collections::{BTreeSet, HashMap};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use governor::clock::{Clock as _, DefaultClock};
use governor::{DefaultDirectRateLimiter, InsufficientCapacity, Quota, RateLimiter};

use super::problem::Problem;
use crate::config::intake::Caller;
use crate::domain::rate::Rate;
use crate::http::auth::{TokenHash, bearer_token_hash, is_loopback_host};

/// All applications that may use the API.
pub(super) struct Callers {
    by_token: HashMap<TokenHash, Arc<ApiCaller>>,
    /// Present if no tokens are configured, which requires a loopback address.
    anonymous: Option<Arc<ApiCaller>>,
}

/// An authenticated application.
pub(super) struct ApiCaller {
    pub(super) name: Arc<str>,
    pub(super) channels: BTreeSet<Arc<str>>,
    pub(super) suppressions: bool,
    limiter: Option<DefaultDirectRateLimiter>,
}

impl Callers {
    pub(super) fn new(callers: &[Caller], channels: BTreeSet<Arc<str>>) -> Self {
        let mut by_token = HashMap::new();
        for caller in callers {
            let client = Arc::new(ApiCaller {
                name: caller.name.clone(),
                channels: caller.channels.clone(),
                suppressions: caller.suppressions,
                limiter: caller.rate.map(limiter),
            });
            by_token.extend(caller.tokens.iter().map(|token| (*token, client.clone())));
        }
        let anonymous = ApiCaller {
            name: "anybody".into(),
            channels,
            suppressions: true,
            limiter: None,
        };
        Self {
            anonymous: callers.is_empty().then(|| Arc::new(anonymous)),
            by_token,
        }
    }

    pub(super) fn authenticate(&self, headers: &HeaderMap) -> Result<Arc<ApiCaller>, Problem> {
        let denied = |status, detail| Err(Problem::new(status, "unauthorized", detail));
        if let Some(anonymous) = &self.anonymous {
            let detail = "no tokens are configured, so the host must be localhost or 127.0.0.1";
            return match is_loopback_host(headers) {
                true => Ok(anonymous.clone()),
                false => denied(StatusCode::FORBIDDEN, detail),
            };
        }
        let detail = match bearer_token_hash(headers).map(|hash| self.by_token.get(&hash)) {
            Some(Some(client)) => return Ok(client.clone()),
            Some(None) => "invalid token",
            None => "missing token: send the header Authorization: Bearer TOKEN",
        };
        denied(StatusCode::UNAUTHORIZED, detail)
    }
}

impl ApiCaller {
    /// Counts notifications against the rate limit, or fails without counting them.
    pub(super) fn check_rate(&self, notifications: usize) -> Result<(), Problem> {
        let Some(limiter) = &self.limiter else {
            return Ok(());
        };
        let count = u32::try_from(notifications).ok().and_then(NonZeroU32::new);
        match limiter.check_n(count.unwrap_or(NonZeroU32::MIN)) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(not_until)) => {
                let wait = not_until.wait_time_from(DefaultClock::default().now());
                Err(Problem::rate_limited(&self.name, wait))
            }
            Err(InsufficientCapacity(max)) => {
                let name = &self.name;
                let detail = format!("the rate limit of {name} allows {max} messages per array");
                Err(Problem::new(StatusCode::BAD_REQUEST, "rate", detail))
            }
        }
    }
}

/// Allows a burst of one second's worth.
fn limiter(rate: Rate) -> DefaultDirectRateLimiter {
    let burst = u32::try_from(rate.requests_in(Duration::from_secs(1)));
    let burst = burst.ok().and_then(NonZeroU32::new);
    let quota = Quota::with_period(rate.time_for(1)).unwrap_or(Quota::per_second(NonZeroU32::MIN));
    RateLimiter::direct(quota.allow_burst(burst.unwrap_or(NonZeroU32::MIN)))
}
