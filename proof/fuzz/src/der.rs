//! Input: certificates and revocation lists in DER. The first certificate is a peer's, and the last is trusted.

/// Returns whether the peer is accepted.
pub fn run(input: &[u8]) -> bool {
    klamm_net::tls::unstable::examine_der(input)
}
