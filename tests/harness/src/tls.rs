//! TLS termination for a plaintext server, with a private certificate authority.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// A certificate authority.
pub struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    pub pem: String,
}

/// Which clients a server accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    All,
    /// Clients with a certificate from the same authority.
    Certified,
}

impl Default for CertificateAuthority {
    fn default() -> Self {
        Self::new()
    }
}

impl CertificateAuthority {
    pub fn new() -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut its = CertificateParams::default();
        its.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // OpenSSL takes a certificate with its issuer's name for self-signed, and Python wants the extensions.
        its.distinguished_name.push(DnType::CommonName, "Test CA");
        its.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let pem = its.self_signed(&key).expect("signed").pem();
        let issuer = Issuer::new(its, key);
        Self { issuer, pem }
    }

    /// A PEM certificate and key for this machine, valid until 1 January of the year `until`.
    pub fn certificate(&self, until: i32) -> String {
        let key = KeyPair::generate().expect("a key");
        let mut its = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
        its.use_authority_key_identifier_extension = true;
        its.not_before = date_time_ymd(2020, 1, 1);
        its.not_after = date_time_ymd(until, 1, 1);
        let certificate = its.signed_by(&key, &self.issuer).expect("signed");
        certificate.pem() + &key.serialize_pem()
    }

    /// A connector that trusts only this authority.
    pub fn client(&self) -> TlsConnector {
        let mut roots = RootCertStore::empty();
        let authority = CertificateDer::from_pem_slice(self.pem.as_bytes());
        roots.add(authority.expect("PEM")).expect("a certificate");
        let config = ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("versions");
        Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into()
    }

    /// An acceptor for a server on this machine.
    pub fn server(&self, until: i32, clients: Clients) -> TlsAcceptor {
        let pem = self.certificate(until);
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("a key");
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");
        let config = ServerConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("versions");
        let config = match clients {
            Clients::All => config.with_no_client_auth(),
            Clients::Certified => {
                let mut roots = RootCertStore::empty();
                let authority = CertificateDer::from_pem_slice(self.pem.as_bytes());
                roots.add(authority.expect("PEM")).expect("a certificate");
                let verifier = WebPkiClientVerifier::builder_with_provider(
                    roots.into(),
                    default_provider().into(),
                );
                config.with_client_cert_verifier(verifier.build().expect("an authority"))
            }
        };
        let config = config
            .with_single_cert(vec![certificate], key)
            .expect("the key matches the certificate");
        Arc::new(config).into()
    }
}

/// Terminates TLS in front of a server, using the current acceptor for each connection.
pub async fn before(server: SocketAddr, now: Arc<Mutex<TlsAcceptor>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let acceptor = now.lock().expect("the lock is not poisoned").clone();
            tokio::spawn(async move {
                let Ok(mut client) = acceptor.accept(client).await else {
                    return;
                };
                let mut server = TcpStream::connect(server)
                    .await
                    .expect("the server accepts connections");
                let _ = copy_bidirectional(&mut client, &mut server).await;
            });
        }
    });
    address
}
