//! A RabbitMQ node for one test, for faults that would stop every test on the shared one.

use std::process::Child;

use url::Url;

use super::{broker, environment, janitor, paths};

/// Stopped and deleted when dropped.
pub struct PrivateBroker {
    pub url: Url,
    rabbitmqctl: String,
    _janitor: Child,
}

impl PrivateBroker {
    pub async fn start() -> Self {
        let root = paths::repository().to_str().expect("a UTF-8 path");
        let name = environment::unique_name();
        let services = format!(
            "cd \"$0\" && NUNCIO_AMQP_URL= NUNCIO_DATABASE_URL= NUNCIO_SERVICES_SET={name} scripts/services --test"
        );
        let start = format!("{services} start && {services} env");
        let exports = broker::run(&["sh".into()], &["-c", &start, root]).await;
        // With Docker Compose, these would be the shared servers.
        assert!(
            exports.contains("NUNCIO_PGDATA"),
            "this test needs RabbitMQ and Postgres installed"
        );
        let variable = |name: &str| {
            let line = exports.lines().find(|line| line.contains(name));
            line.and_then(|line| line.split('\'').nth(1)).expect(name)
        };
        let destroy = format!("{services} destroy && rm -rf .services-{name}-test");
        Self {
            _janitor: janitor::run_on_exit(&["sh", "-c", &destroy, root]),
            url: variable("NUNCIO_AMQP_URL").parse().expect("a URL"),
            rabbitmqctl: variable("NUNCIO_RABBITMQCTL").to_owned(),
        }
    }

    pub async fn ctl(&self, arguments: &[&str]) -> String {
        broker::run(&[self.rabbitmqctl.clone(), "-q".into()], arguments).await
    }
}
