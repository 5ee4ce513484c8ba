//! One sandbox for each provider, so that a spare works while the first one fails.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use url::Url;
use uuid::Uuid;

use super::adapter::SandboxAdapter;
use super::ports;
use nuncio_config::{ConfiguredNames, ReceiptsConfig};
use nuncio_console::inbox::{Inbox, ProviderControl, SimulatedFault};
use nuncio_provider::{Adapter, Provider, ProviderSettings, settings};
use nuncio_sandbox::{EmbeddedSandbox, Fault, FaultPlan, Settings, Webhook};
use nuncio_toml::{self as section, ParseContext};

/// Connections that the kernel queues for a sandbox.
const BACKLOG: u32 = 1024;

/// How long a lost response stays in doubt: long enough to see it in the inbox, and below `settle` in sandbox.toml.
const EVIDENCE_LAG: Duration = Duration::from_secs(5);

pub(super) struct Sandboxes {
    inbox: Arc<Inbox>,
    /// Where the worker takes receipts.
    listener: SocketAddr,
    /// By provider. They keep their logs and faults when the worker restarts.
    running: BTreeMap<Arc<str>, RunningSandbox>,
}

struct RunningSandbox {
    control: Arc<SandboxControl>,
    send_url: Url,
    adapter: Arc<dyn Adapter>,
}

impl Sandboxes {
    pub fn new(inbox: Arc<Inbox>, listener: SocketAddr) -> Self {
        let running = BTreeMap::new();
        Self {
            inbox,
            listener,
            running,
        }
    }

    pub fn receipts(&self) -> anyhow::Result<ReceiptsConfig> {
        let url = format!("http://{}", ports::local(self.listener)).parse()?;
        Ok(ReceiptsConfig {
            listen: self.listener,
            url,
        })
    }

    /// Returns providers with the same names, senders and limits, which send to sandboxes.
    pub fn replace(&mut self, providers: &[Provider]) -> anyhow::Result<Vec<Provider>> {
        providers
            .iter()
            .map(|real| self.replace_one(real))
            .collect()
    }

    fn replace_one(&mut self, real: &Provider) -> anyhow::Result<Provider> {
        if !self.running.contains_key(&real.name) {
            self.running
                .insert(real.name.clone(), self.start(&real.name)?);
        }
        let sandbox = &self.running[&real.name];
        Ok(Provider {
            settings: ProviderSettings {
                capability: Some(sandbox.adapter.capability()),
                has_receipts: true,
                is_listable: false,
                reconcile: None,
                resend_absent: false,
                ..real.settings.clone()
            },
            adapter: Arc::new(SandboxAdapter {
                real: real.adapter.clone(),
                sends_mime: real.facts.sends_mime,
                sandbox: sandbox.adapter.clone(),
                send_url: sandbox.send_url.clone(),
                listener: ports::local(self.listener),
            }),
            private_copies: real.private_copies,
            lookup_rate: None,
            read_slots: Arc::default(),
            extra: Arc::default(),
            // The real one would rebuild the real adapter, for a replay or after a secret file has changed.
            template: Arc::default(),
        })
    }

    /// Stops the sandboxes. A reused key has the same send key, so their logs and late receipts would be false evidence.
    pub fn clear(&mut self) {
        self.running.clear();
        self.inbox.set_providers(BTreeMap::new());
    }

    /// Gives these providers buttons in the inbox.
    pub fn show_controls(&self, names: &ConfiguredNames) {
        let controls = self
            .running
            .iter()
            .filter(|(name, _)| names.providers.contains_key(&***name))
            .map(|(name, it)| (name.clone(), it.control.clone() as Arc<dyn ProviderControl>));
        self.inbox.set_providers(controls.collect());
    }

    fn start(&self, name: &Arc<str>) -> anyhow::Result<RunningSandbox> {
        let (socket, address) = ports::bind(ports::LOOPBACK, 0)?;
        let webhook = Webhook {
            url: self.receipts()?.url_of(name),
            token: Uuid::new_v4().to_string(),
        };
        let text = include_str!("sandbox.toml")
            .replace("ADDRESS", &address.to_string())
            .replace("TOKEN", &webhook.token);
        let provider = section::parse(
            "sandbox.toml",
            &text,
            ParseContext::new(&|_| None),
            |mut file| {
                settings::all(settings::read_all(&mut file, |_| Some(webhook.url.clone()))).pop()
            },
        )?;
        let settings = Settings {
            webhook: Some(webhook),
            log_lag: EVIDENCE_LAG,
            receipt_lag_after_cut: EVIDENCE_LAG,
            ..Settings::default()
        };
        let (inbox, name) = (self.inbox.clone(), name.clone());
        let control = EmbeddedSandbox::start(socket.listen(BACKLOG)?, settings, move |sent| {
            match serde_json::from_slice(sent.body) {
                Ok(content) => inbox.add(name.clone(), sent.at, sent.is_delivered, content),
                Err(_) => tracing::warn!("a sandbox accepted a request that the inbox cannot show"),
            }
        })?;
        Ok(RunningSandbox {
            control: Arc::new(SandboxControl(control)),
            send_url: format!("http://{address}/send").parse()?,
            adapter: provider.adapter,
        })
    }
}

/// Connects the buttons of the inbox to a sandbox.
struct SandboxControl(EmbeddedSandbox);

impl ProviderControl for SandboxControl {
    fn fault(&self) -> SimulatedFault {
        let plan = self.0.remaining_faults();
        let mut faults = SimulatedFault::ALL.into_iter();
        faults
            .find(|fault| plan_for(*fault) == plan)
            .unwrap_or(SimulatedFault::None)
    }

    fn set_fault(&self, fault: SimulatedFault) -> Result<(), String> {
        self.0.set_faults(plan_for(fault))
    }
}

fn plan_for(fault: SimulatedFault) -> FaultPlan {
    let mut plan = FaultPlan::default();
    let once = |fault| BTreeMap::from([("*".into(), vec![fault])]);
    match fault {
        SimulatedFault::None => {}
        SimulatedFault::LoseResponse => plan.script = once(Fault::CutAfterAccept),
        SimulatedFault::Bounce => plan.script = once(Fault::Bounce),
        SimulatedFault::InvalidRecipient => plan.script = once(Fault::BadNumber),
        SimulatedFault::Fail => plan.rates = [(Fault::Refuse503, 1.0)].into(),
        SimulatedFault::Undelivered => {
            plan.undelivered = Vec::from_iter("code=simulated".parse().ok())
        }
    }
    plan
}

#[tokio::test]
async fn no_stored_template_or_changed_secret_can_rebuild_the_real_adapter() {
    let real =
        settings::parse("[providers.p]\nkind = 'resend'\napi_key = 'env:KEY'").expect("valid");
    let mut sandboxes = Sandboxes::new(
        Arc::default(),
        ports::bind(ports::LOOPBACK, 0).expect("a port").1,
    );
    let replaced = sandboxes.replace(&real).expect("a sandbox");
    let rebuilds = |it: &Provider| {
        it.template
            .restore(it.template.as_json().clone().into())
            .is_some()
    };
    assert!(rebuilds(&real[0]) && !rebuilds(&replaced[0]));
}
