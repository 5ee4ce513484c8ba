//! Authentication of applications, with their channel permissions and rate limits.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, StatusCode};

use super::problem::Problem;
use nuncio_config::intake::{DevAccess, IntakeConfig};
use nuncio_domain::limit::rate::Rate;
use nuncio_engine::http::auth::{
    TokenHash, basic_token_hash, bearer_token_hash, check_host, hash_token,
};
use nuncio_runtime::lock::Mutex;

/// All applications that may use the API.
pub struct Callers {
    by_token: HashMap<TokenHash, Arc<ApiCaller>>,
    /// Present if no token is required, which needs a loopback address.
    anonymous: Option<Arc<ApiCaller>>,
    pub dev: Option<DevAccess>,
}

/// An authenticated application.
pub struct ApiCaller {
    pub name: Arc<str>,
    pub channels: BTreeSet<Arc<str>>,
    pub(super) suppressions: bool,
    pub(super) list: bool,
    limiter: Option<RateLimit>,
}

impl Callers {
    pub(super) fn new(config: &IntakeConfig, channels: BTreeSet<Arc<str>>) -> Self {
        let mut by_token = HashMap::new();
        for caller in &config.callers {
            let client = Arc::new(ApiCaller {
                name: caller.name.clone(),
                channels: caller.channels.clone(),
                suppressions: caller.suppressions,
                list: caller.list,
                limiter: caller.rate.map(RateLimit::new),
            });
            by_token.extend(caller.tokens.iter().map(|token| (*token, client.clone())));
        }
        let anonymous = ApiCaller {
            name: "anybody".into(),
            channels,
            suppressions: true,
            list: config.dev.is_some(),
            limiter: None,
        };
        Self {
            anonymous: (!config.requires_token()).then(|| Arc::new(anonymous)),
            by_token,
            dev: config.dev.clone(),
        }
    }

    pub(super) fn requires_token(&self) -> bool {
        self.anonymous.is_none()
    }

    /// The caller with this token. If none is required, any is valid.
    pub fn find(&self, token: &str) -> Option<Arc<ApiCaller>> {
        let known = self.by_token.get(&hash_token(token));
        if known.is_none() {
            self.warn_of_token("An SMTP login had an unknown token as its password. Production would refuse it with 535.");
        }
        known.or(self.anonymous.as_ref()).cloned()
    }

    /// A file without tokens takes any in production too.
    fn warn_of_token(&self, text: &'static str) {
        if let Some(dev) = self.dev.as_ref().filter(|_| !self.by_token.is_empty()) {
            (dev.warn)(text);
        }
    }

    pub(super) fn authenticate(&self, headers: &HeaderMap) -> Result<Arc<ApiCaller>, Problem> {
        let denied = |status, detail: &str| Err(Problem::new(status, "unauthorized", detail));
        let token = bearer_token_hash(headers).or_else(|| basic_token_hash(headers));
        if let Some(caller) = token.and_then(|hash| self.by_token.get(&hash)) {
            return Ok(caller.clone());
        }
        if let Some(anonymous) = &self.anonymous {
            let serves_containers = self.dev.as_ref().is_some_and(|it| it.serves_containers);
            if let Err(allowed) = check_host(headers, serves_containers) {
                let detail = format!("without a configured token, the host must be {allowed}");
                return denied(StatusCode::FORBIDDEN, &detail);
            }
            if token.is_some() {
                self.warn_of_token(
                    "An HTTP request had an unknown token. Production would refuse it with 401.",
                );
            }
            return Ok(anonymous.clone());
        }
        let detail = match token {
            Some(_) => "invalid token",
            None => "missing token: send the header Authorization: Bearer TOKEN",
        };
        denied(StatusCode::UNAUTHORIZED, detail)
    }
}

impl ApiCaller {
    /// Counts the notifications of some messages against the rate limit, or fails without counting them. Only the
    /// messages must fit into the burst, because one with several recipients cannot be split.
    pub(super) fn check_rate(&self, messages: usize, notifications: usize) -> Result<(), Problem> {
        let Some(limiter) = &self.limiter else {
            return Ok(());
        };
        let (name, max) = (&self.name, limiter.burst);
        if messages > max {
            let detail = format!("the rate limit of {name} allows {max} messages per array");
            return Err(Problem::new(StatusCode::BAD_REQUEST, "rate", detail));
        }
        let taken = limiter.take(notifications.max(1), Instant::now());
        taken.map_err(|wait| Problem::rate_limited(name, wait))
    }

    /// Like `Self::check_rate`, for the recipients of an email. They may exceed the burst, because an SMTP client
    /// cannot be asked to split them.
    pub fn admit_recipients(&self, recipients: usize) -> bool {
        let admit = |limiter: &RateLimit| limiter.take(recipients, Instant::now()).is_ok();
        self.limiter.as_ref().is_none_or(admit)
    }
}

/// A token bucket that can go into debt.
struct RateLimit {
    rate: Rate,
    /// The bucket's size: one second's worth.
    burst: usize,
    /// When the bucket is full again.
    full_at: Mutex<Instant>,
}

impl RateLimit {
    fn new(rate: Rate) -> Self {
        Self {
            rate,
            burst: rate.requests_in(Duration::from_secs(1)),
            full_at: Mutex::new(Instant::now()),
        }
    }

    /// Takes tokens, or returns how long to wait for them. More than the burst need a full bucket, and leave a debt.
    fn take(&self, tokens: usize, now: Instant) -> Result<(), Duration> {
        let mut full_at = self.full_at.lock();
        let time_for =
            |tokens: usize| self.rate.time_for(1) * u32::try_from(tokens).unwrap_or(u32::MAX);
        let missing = full_at.saturating_duration_since(now);
        let wait = missing.saturating_sub(time_for(self.burst.saturating_sub(tokens)));
        if !wait.is_zero() {
            return Err(wait);
        }
        *full_at = now + missing + time_for(tokens);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_limit_allows_a_burst_and_recovers_at_its_rate() {
        let limit = RateLimit::new(Rate::from_per_second(4.0));
        let (now, step) = (Instant::now(), Duration::from_millis(250));
        assert_eq!(limit.take(3, now), Ok(()));
        assert_eq!(limit.take(2, now), Err(step));
        assert_eq!(limit.take(1, now), Ok(()));
        assert_eq!(limit.take(1, now), Err(step));
        assert_eq!(limit.take(1, now + step), Ok(()));
    }

    #[test]
    fn more_than_the_burst_needs_a_full_bucket_and_is_paid_for_afterwards() {
        let limit = RateLimit::new(Rate::from_per_second(4.0));
        let (now, step) = (Instant::now(), Duration::from_millis(250));
        assert_eq!(limit.take(1, now), Ok(()));
        assert_eq!(limit.take(100, now), Err(step));
        assert_eq!(limit.take(100, now + step), Ok(()));
        assert_eq!(limit.take(1, now + step), Err(97 * step));
    }
}
