//! The side of a connection that a certificate is made for.
//!
//! webpki ignores the key usage and Netscape's type, knows no purpose "any", and demands the purpose of the
//! intermediates too. Java looks at the peer's own certificate alone.

use x509_cert::der::asn1::AnyRef;

use crate::tls::x509::asn1;
use crate::tls::x509::certificate::{Certificate, EXTENDED_KEY_USAGE, KEY_USAGE};

const NETSCAPE_TYPE: &str = "2.16.840.1.113730.1.1";

const ANY_PURPOSE: &str = "2.5.29.37.0";
const CLIENT_PURPOSES: [&str; 2] = ["1.3.6.1.5.5.7.3.2", ANY_PURPOSE];
/// Java also counts Microsoft's and Netscape's "server gated cryptography".
const SERVER_PURPOSES: [&str; 4] = [
    "1.3.6.1.5.5.7.3.1",
    ANY_PURPOSE,
    "1.3.6.1.4.1.311.10.3.3",
    "2.16.840.1.113730.4.1",
];

/// A bit of the key usage.
const DIGITAL_SIGNATURE: usize = 0;

/// The side of a connection that shows a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    Server,
}

/// Checks that the certificate is made for this side of a connection. Every cipher suite here signs.
pub(crate) fn check_usage(own: &Certificate, role: Role) -> Result<(), String> {
    let (purposes, netscape_bit, name, side) = match role {
        Role::Client => (&CLIENT_PURPOSES[..], 0, "clientAuth", "client"),
        Role::Server => (&SERVER_PURPOSES[..], 1, "serverAuth", "server"),
    };
    let fits = |purpose: &AnyRef<'_>| purposes.iter().any(|id| asn1::is_id(purpose.value(), id));
    let listed = own.sequence(EXTENDED_KEY_USAGE);

    if !own.allows(KEY_USAGE, DIGITAL_SIGNATURE) {
        Err("its key usage lacks digitalSignature".to_owned())
    } else if !listed.is_ok_and(|listed| listed.is_none_or(|listed| listed.iter().any(fits))) {
        Err(format!("its extended key usage lacks {name}"))
    } else if !own.allows(NETSCAPE_TYPE, netscape_bit) {
        Err(format!("its Netscape certificate type lacks {side}"))
    } else {
        Ok(())
    }
}
