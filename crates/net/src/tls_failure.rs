//! Failures of TLS, worded so that they say which side refused what.

use std::sync::Arc;
use std::{fmt, io};

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, OtherError};

/// One side of a connection refused the other. It travels inside an [`io::Error`].
#[derive(Debug, Clone, thiserror::Error)]
pub struct TlsFailure {
    pub(crate) error: Error,
    pub(crate) is_server: bool,
}

impl TlsFailure {
    /// Returns the failure inside an error of a stream; `None` if the socket itself failed.
    pub fn within(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for TlsFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (own, peer) = if self.is_server {
            ("this server", "the client")
        } else {
            ("this client", "the server")
        };
        match &self.error {
            Error::InvalidCertificate(error) => {
                write!(f, "{own} refused {peer}'s certificate: {}", fault(error))
            }
            Error::NoCertificatesPresented => {
                write!(
                    f,
                    "{peer} presented no certificate, but {own} requires one; {KEPT_BACK}"
                )
            }
            Error::AlertReceived(AlertDescription::CertificateRequired) => {
                write!(
                    f,
                    "{peer} requires a certificate; set ssl.keystore.location"
                )
            }
            Error::AlertReceived(AlertDescription::CloseNotify) => {
                write!(f, "{peer} closed the connection during the TLS handshake")
            }
            Error::AlertReceived(alert) => match certificate_alert(*alert) {
                Some(reason) => write!(f, "{peer} refused {own}'s certificate: {reason}"),
                None => write!(f, "{peer} ended the TLS session ({alert:?}); {COMPARE}"),
            },
            Error::PeerIncompatible(why) => {
                write!(f, "{own} refused {peer}'s handshake ({why:?}); {COMPARE}")
            }
            // The first byte of plaintext is not the type of any TLS record.
            Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
                write!(
                    f,
                    "{peer} does not speak TLS; check the client's security.protocol"
                )
            }
            error => write!(f, "{own} ended the TLS session: {error}"),
        }
    }
}

const KEPT_BACK: &str = "a client that has a certificate does not send it if this listener does not \
    accept its issuer or key type";
const COMPARE: &str = "compare ssl.enabled.protocols and ssl.cipher.suites of both sides";

/// Why a certificate is refused, as a sentence about it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Reason(String);

pub(crate) fn refusal(reason: impl fmt::Display) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Reason(reason.to_string()))))
}

pub(crate) fn fault(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => {
            "it is not signed by any CA in the trust store; check ssl.truststore.location"
                .to_owned()
        }
        CertificateError::BadSignature => {
            "the TLS handshake is not signed by the certificate's key".to_owned()
        }
        CertificateError::Revoked => "it is revoked".to_owned(),
        CertificateError::Other(reason) => reason.to_string(),
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "it has expired".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet; check the clocks".to_owned()
        }
        error => error.to_string(),
    }
}

fn certificate_alert(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "its issuer is not in the other side's trust store"
        }
        AlertDescription::CertificateExpired => "it has expired or is not valid yet",
        AlertDescription::CertificateRevoked => "it is revoked",
        AlertDescription::UnsupportedCertificate => "its type or key usage is not supported",
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "check its issuer, its dates, its uses and its host names with `klamm cert check`"
        }
        _ => return None,
    })
}
