//! The server's certificate, and its renewal while the process runs.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use nuncio_config::smtp::TlsFiles;
use nuncio_runtime::periodic::schedule;

/// How often the files are read again. Modification times would miss a swapped symbolic link, as on Kubernetes.
const RELOAD_INTERVAL: Duration = schedule::CERTIFICATE.period;

/// A certificate chain with the matching key.
pub struct Certificate {
    pub expires: DateTime<Utc>,
    files: TlsFiles,
    chain: Vec<CertificateDer<'static>>,
    acceptor: TlsAcceptor,
}

impl Certificate {
    /// Reads the files. An expired certificate is accepted: it must not keep a worker from starting.
    ///
    /// # Errors
    /// The cause, without the files' content.
    pub fn load(files: &TlsFiles) -> Result<Self, String> {
        let (chain_path, key_path) = (files.certificate.display(), files.key.display());
        let no_certificate = || format!("{chain_path} has no valid PEM certificate");
        let pem = read(&files.certificate)?;
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
        let chain = chain.map_err(|_| no_certificate())?;
        let expires = chain.first().and_then(|leaf| {
            let (_, leaf) = x509_parser::parse_x509_certificate(leaf).ok()?;
            DateTime::from_timestamp(leaf.validity().not_after.timestamp(), 0)
        });
        let expires = expires.ok_or_else(no_certificate)?;
        let key = PrivateKeyDer::from_pem_slice(&read(&files.key)?)
            .map_err(|_| format!("{key_path} has no unencrypted PEM private key"))?;
        let config = ServerConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .and_then(|builder| {
                builder
                    .with_no_client_auth()
                    .with_single_cert(chain.clone(), key)
            })
            .map_err(|error| {
                format!(
                    "the key {key_path} cannot be used with the certificate {chain_path}: {error}"
                )
            })?;
        Ok(Self {
            expires,
            files: files.clone(),
            chain,
            acceptor: Arc::new(config).into(),
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// The latest usable certificate.
pub struct ServedCertificate(watch::Receiver<Certificate>);

impl ServedCertificate {
    /// Also returns the task that picks up renewals until `stop`.
    pub fn new(
        first: Certificate,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (sender, receiver) = watch::channel(first);
        (Self(receiver), reload(sender, stop))
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        self.0.borrow().acceptor.clone()
    }
}

async fn reload(served: watch::Sender<Certificate>, stop: CancellationToken) {
    let mut last_error = None;
    while stop
        .run_until_cancelled(sleep(RELOAD_INTERVAL))
        .await
        .is_some()
    {
        let files = served.borrow().files.clone();
        let Ok(loaded) = spawn_blocking(move || Certificate::load(&files)).await else {
            continue;
        };
        let error = loaded.as_ref().err().cloned();
        let is_reported = std::mem::replace(&mut last_error, error) == last_error;
        match loaded {
            Ok(renewed) if renewed.chain != served.borrow().chain => {
                let expires = renewed.expires;
                served.send_replace(renewed);
                tracing::info!(%expires, "loaded a new SMTP certificate");
            }
            Err(error) if !is_reported => {
                tracing::warn!(%error, "keeping the previous SMTP certificate");
            }
            Ok(_) | Err(_) => {}
        }
    }
}
