//! Certificate verification for SMTP relays, the broker and the collector of traces, and readable messages for TLS errors.

use std::sync::Arc;
use std::{fmt, io};

use chrono::DateTime;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme,
};

/// The name of a setting, and the path of the PEM file that it gives.
pub type TlsFile = (&'static str, String);

/// A certificate or key file is unusable.
#[derive(Debug)]
pub struct TlsFileError {
    pub setting: &'static str,
    pub path: String,
    pub why: String,
}

/// A client that trusts `authorities`, or else the system's, and presents `certificate`. Without `key`, the certificate's
/// file must contain the private key.
///
/// # Errors
/// The first file that is unusable.
pub fn client_config(
    authorities: Option<TlsFile>,
    certificate: Option<TlsFile>,
    key: Option<TlsFile>,
) -> Result<ClientConfig, TlsFileError> {
    let trusted = if let Some(authorities) = &authorities {
        let trusted = read_certificates(authorities)?;
        // The verifier would silently skip an invalid one.
        for authority in &trusted {
            RootCertStore::empty()
                .add(authority.clone())
                .map_err(|error| file_error(authorities, error))?;
        }
        trusted
    } else {
        rustls_native_certs::load_native_certs().certs
    };
    let config = trusting(trusted);
    match (&certificate, &key) {
        (None, None) => Ok(config.with_no_client_auth()),
        (None, Some(key)) => Err(file_error(key, "requires a client certificate")),
        (Some(certificate), key) => {
            let key = key.as_ref().unwrap_or(certificate);
            let private = PrivateKeyDer::from_pem_file(&key.1)
                .map_err(|error| file_error(key, describe_pem_error(&error)))?;
            config
                .with_client_auth_cert(read_certificates(certificate)?, private)
                .map_err(|error| file_error(certificate, error))
        }
    }
}

fn read_certificates(file: &TlsFile) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    let found = CertificateDer::pem_file_iter(&file.1)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .map_err(|error| file_error(file, describe_pem_error(&error)))?;
    if found.is_empty() {
        return Err(file_error(file, "contains no PEM certificate"));
    }
    Ok(found)
}

fn describe_pem_error(error: &pem::Error) -> String {
    if let pem::Error::Io(error) = error {
        return error.to_string();
    }
    if let pem::Error::NoItemsFound = error {
        return "contains no PEM private key".into();
    }
    format!("is not valid PEM: {error}")
}

fn file_error((setting, path): &TlsFile, why: impl fmt::Display) -> TlsFileError {
    TlsFileError {
        setting,
        path: path.clone(),
        why: why.to_string(),
    }
}

/// Begins a configuration that trusts these certificates, and those that they issued.
#[expect(clippy::expect_used, reason = "it depends on no input")]
pub(crate) fn trusting(
    trusted: Vec<CertificateDer<'static>>,
) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .expect("the default provider supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(TrustStore::new(trusted)))
}

/// Standard verification, except that a trusted certificate needs no chain. `openssl req -x509` marks a self-signed
/// certificate as a CA, and rustls would refuse it as a server's.
#[derive(Debug)]
struct TrustStore {
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustStore {
    fn new(trusted: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        Self {
            trusted,
            roots,
            algorithms: default_provider().signature_verification_algorithms,
        }
    }
}

impl ServerCertVerifier for TrustStore {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        if self.trusted.iter().any(|it| it[..] == end_entity[..]) {
            check_dates(end_entity, now)?;
        } else {
            let (roots, all) = (&self.roots, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all)?;
        }
        verify_server_name(&parsed, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn check_dates(certificate: &[u8], time: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|_| CertificateError::BadEncoding)?;
    let validity = parsed.validity();
    let [not_before, not_after] = [validity.not_before, validity.not_after].map(|date| {
        let seconds = u64::try_from(date.timestamp()).unwrap_or_default();
        UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds))
    });
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before });
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after });
    }
    Ok(())
}

/// The remedies that depend on the protocol.
pub struct TlsRemedies {
    /// For a certificate that is not trusted.
    pub untrusted: &'static str,
    /// For a port without TLS.
    pub plaintext: &'static str,
}

impl TlsRemedies {
    /// Rewords the error of a handshake.
    pub fn reword(&self, error: io::Error) -> io::Error {
        self.describe(&error).map_or(error, io::Error::other)
    }

    /// The problem and its remedy, if TLS caused the error.
    pub(crate) fn describe(&self, error: &(dyn std::error::Error + 'static)) -> Option<String> {
        // The `source` of an I/O error skips the error that it wraps.
        if let Some(wrapper) = error.downcast_ref::<io::Error>() {
            return self.describe(wrapper.get_ref()?);
        }
        let Some(error) = error.downcast_ref::<Error>() else {
            return self.describe(error.source()?);
        };
        Some(if let Error::InvalidCertificate(error) = error {
            let problem = self.describe_certificate(error);
            format!("the server's certificate {problem}")
        } else if let Error::InvalidMessage(_) = error {
            format!("the server did not respond with TLS: {}", self.plaintext)
        } else if let Error::AlertReceived(_) | Error::PeerIncompatible(_) = error {
            format!(
                "the TLS handshake failed: the server may need a client certificate or another host name, or lack \
                 TLS 1.2 with ECDHE ({error})"
            )
        } else {
            format!("TLS failed: {error}")
        })
    }

    fn describe_certificate(&self, error: &CertificateError) -> String {
        let format_time = |time: &UnixTime| {
            let seconds = i64::try_from(time.as_secs()).unwrap_or_default();
            let time = DateTime::from_timestamp(seconds, 0).unwrap_or_default();
            time.format("%Y-%m-%d %H:%M UTC").to_string()
        };
        if let CertificateError::ExpiredContext { not_after, .. } = error {
            return format!("expired on {}: renew it", format_time(not_after));
        }
        if let CertificateError::NotValidYetContext { not_before, .. } = error {
            let start = format_time(not_before);
            return format!("is not valid before {start}: check this machine's clock");
        }
        if let CertificateError::NotValidForNameContext { expected, .. } = error {
            let host = expected.to_str();
            return format!(
                "is not valid for {host}: use a name from its subjectAltName in the URL, or reissue it with this one"
            );
        }
        // rustls has no variants for the last two. A renewed self-signed certificate has a bad signature, because a
        // trusted one has its issuer's name.
        let problem = match error.to_string().as_str() {
            "UnknownIssuer" => "is self-signed, or signed by an unknown CA",
            "BadSignature" => "is not signed by the trusted certificate of that name",
            name if name.contains("CaUsedAsEndEntity") => "is self-signed and not trusted",
            name if name.contains("UnsupportedCertVersion") => {
                return "has an obsolete format: reissue it with a subjectAltName".into();
            }
            name => return format!("is invalid: {name}"),
        };
        format!("{problem}: {}", self.untrusted)
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    const REMEDIES: TlsRemedies = TlsRemedies {
        untrusted: "trust it",
        plaintext: "change the scheme",
    };

    fn self_signed(from: i32, until: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(["relay.example".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = date_time_ymd(from, 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().der().clone()
    }

    #[test]
    fn a_self_signed_certificate_must_be_trusted_current_and_for_the_host() {
        let [valid, other, expired, early] =
            [(2020, 2200), (2020, 2200), (2020, 2021), (2199, 2200)]
                .map(|(from, until)| self_signed(from, until));
        let store = TrustStore::new(vec![valid.clone(), expired.clone(), early.clone()]);
        for (certificate, host, expected) in [
            (&valid, "relay.example", "accepted"),
            (&valid, "mail.example", "is not valid for mail.example"),
            (&other, "relay.example", "and not trusted: trust it"),
            (&expired, "relay.example", "expired on 2021-01-01 00:00 UTC"),
            (&early, "relay.example", "is not valid before 2199-01-01"),
        ] {
            let name = ServerName::try_from(host).unwrap();
            let result =
                match store.verify_server_cert(certificate, &[], &name, &[], UnixTime::now()) {
                    Ok(_) => "accepted".to_owned(),
                    Err(error) => REMEDIES.reword(io::Error::other(error)).to_string(),
                };
            assert!(result.contains(expected), "{expected}: {result}");
        }
    }

    #[test]
    fn a_post_quantum_key_exchange_is_preferred() {
        let config = trusting(Vec::new()).with_no_client_auth();
        let first = config.crypto_provider().kx_groups[0];
        assert_eq!(first.name(), rustls::NamedGroup::X25519MLKEM768);
    }

    #[test]
    fn tls_errors_get_a_remedy_and_other_errors_are_unchanged() {
        let plaintext = Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType);
        let unknown = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        for (cause, end) in [
            (io::Error::other(plaintext), "with TLS: change the scheme"),
            (io::Error::other(unknown), "unknown CA: trust it"),
            (io::Error::other("reset"), "reset"),
        ] {
            let text = REMEDIES.reword(io::Error::other(cause)).to_string();
            assert!(text.ends_with(end), "{text}");
        }
    }
}
