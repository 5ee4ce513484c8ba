//! The role `intake`: the listeners of the HTTP API and of SMTP submission.

use std::net::SocketAddr;
use std::sync::Arc;

use super::{RunningProcess, StartError};
use nuncio_api::Api;
use nuncio_api::search::Searches;
use nuncio_config::intake::IntakeConfig;
use nuncio_engine::http::capacity::ListenerKind;
use nuncio_engine::http::connections::Connections;
use nuncio_engine::http::server::{BindError, BoundSocket, ListeningSocket};
use nuncio_engine::http::shared::{HttpListener, SharedListeners};
use nuncio_engine::intake::submit::Submissions;
use nuncio_submission::SmtpServer;
use nuncio_submission::certificate::{Certificate, ServedCertificate};
use nuncio_telemetry::metrics::Metrics;

#[derive(Clone, Copy)]
enum Protocol {
    Http,
    Smtp { implicit_tls: bool },
}

impl Protocol {
    /// Its name under `/readyz`.
    fn listener(self) -> &'static str {
        match self {
            Self::Http => "intake",
            Self::Smtp { .. } => "smtp",
        }
    }
}

/// The role's sockets, which share one connection limit.
pub(super) struct IntakeSockets<Socket = BoundSocket> {
    sockets: Vec<(Protocol, Socket)>,
    /// The API's listener, if it has no socket of its own.
    mounted: Option<HttpListener>,
    connections: Arc<Connections>,
    certificate: Option<Certificate>,
}

impl IntakeSockets {
    pub(super) fn bind(
        config: &IntakeConfig,
        shared: &mut SharedListeners,
        metrics: &Metrics,
    ) -> Result<Self, StartError> {
        let smtp = config.smtp.as_ref();
        let certificate = smtp.and_then(|smtp| smtp.tls.as_ref().map(Certificate::load));
        let certificate = certificate.transpose().map_err(StartError::Certificate)?;
        let connections = Connections::of(ListenerKind::Intake, metrics);
        let mounted = config.listen.and_then(|address| {
            shared.mount(address, vec!["/v1/".to_owned()], connections.clone())
        });
        let mut sockets = Vec::new();
        let mut bind = |setting, protocol: Protocol, address: Option<SocketAddr>| {
            if let Some(address) = address {
                let socket = BoundSocket::bind(setting, address, connections.clone())?;
                sockets.push((protocol, socket));
            }
            Ok::<_, BindError>(())
        };
        bind(
            ListenerKind::Intake.setting(),
            Protocol::Http,
            config.listen.filter(|_| mounted.is_none()),
        )?;
        if let Some(smtp) = smtp {
            for (setting, implicit_tls, address) in [
                ("intake.smtp.listen", false, smtp.listen),
                ("intake.smtp.listen_tls", true, smtp.listen_tls),
            ] {
                bind(setting, Protocol::Smtp { implicit_tls }, address)?;
            }
        }
        Ok(Self {
            sockets,
            mounted,
            connections,
            certificate,
        })
    }

    /// The names of the listeners.
    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> {
        let own = self.sockets.iter().map(|(protocol, _)| *protocol);
        own.chain(self.mounted.is_some().then_some(Protocol::Http))
            .map(Protocol::listener)
    }

    pub(super) fn listen(self) -> Result<IntakeSockets<ListeningSocket>, BindError> {
        let sockets = self.sockets.into_iter();
        let sockets = sockets.map(|(protocol, socket)| socket.listen().map(|it| (protocol, it)));
        Ok(IntakeSockets {
            sockets: sockets.collect::<Result<_, _>>()?,
            mounted: self.mounted,
            connections: self.connections,
            certificate: self.certificate,
        })
    }
}

impl RunningProcess {
    pub(super) fn start_intake(
        &self,
        intake: IntakeSockets<ListeningSocket>,
        submissions: Vec<Submissions>,
    ) -> Result<(), StartError> {
        let Some(config) = &self.config.intake else {
            return Ok(());
        };
        let mut api = Api::new(
            config,
            self.config.decode_ce_headers,
            self.ledger.clone(),
            submissions,
            Searches::open(&self.config)?,
            intake.connections.capacity(),
            self.stop.clone(),
        );
        api.refusals = self.refusals.clone();
        let api = Arc::new(api);
        let (ledger, stop) = (self.ledger.clone(), self.background_stop.clone());
        self.spawn_background(api.refusals.clone().keep_flushing(ledger, stop));
        let certificate = intake.certificate.map(|certificate| {
            let (served, renewals) = ServedCertificate::new(certificate, self.stop.clone());
            self.spawn_background(renewals);
            served
        });
        let smtp = Arc::new(SmtpServer {
            config: self.config.clone(),
            api: api.clone(),
            connections: intake.connections,
            certificate,
            metrics: self.metrics.smtp.clone(),
            stop: self.smtp_listeners.stop.clone(),
        });
        let serve_api = |listener: HttpListener| {
            let routes = api.clone().routes(&self.metrics.http);
            tracing::info!(address = %listener.address(), "listening for notifications");
            let http = &self.http_listeners;
            self.spawn_in(&http.tasks, listener.serve(routes, http.stop.clone()));
        };
        if let Some(listener) = intake.mounted {
            serve_api(listener);
            self.health.set_serving(Protocol::Http.listener());
        }
        for (protocol, socket) in intake.sockets {
            let address = socket.address;
            match protocol {
                Protocol::Http => serve_api(HttpListener::Own(socket)),
                Protocol::Smtp { implicit_tls } => {
                    tracing::info!(implicit_tls, %address, "listening for SMTP");
                    let serving = smtp.clone().serve(socket, implicit_tls);
                    self.spawn_in(&self.smtp_listeners.tasks, serving);
                }
            }
            self.health.set_serving(protocol.listener());
        }
        Ok(())
    }
}
