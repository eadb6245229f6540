//! SHA-2 and its HMAC. rustls derives all keys from these.

use ring::{digest, hmac};
use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::crypto::hmac::{Hmac, Key, Tag};

pub(super) struct Sha {
    name: HashAlgorithm,
    digest: &'static digest::Algorithm,
    hmac: &'static hmac::Algorithm,
}

pub(super) static SHA256: Sha = Sha {
    name: HashAlgorithm::SHA256,
    digest: &digest::SHA256,
    hmac: &hmac::HMAC_SHA256,
};
pub(super) static SHA384: Sha = Sha {
    name: HashAlgorithm::SHA384,
    digest: &digest::SHA384,
    hmac: &hmac::HMAC_SHA384,
};

impl Hash for Sha {
    fn start(&self) -> Box<dyn Context> {
        Box::new(Transcript(digest::Context::new(self.digest)))
    }

    fn hash(&self, data: &[u8]) -> Output {
        Output::new(digest::digest(self.digest, data).as_ref())
    }

    fn output_len(&self) -> usize {
        self.digest.output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        self.name
    }
}

impl Hmac for Sha {
    fn with_key(&self, key: &[u8]) -> Box<dyn Key> {
        Box::new(Secret(hmac::Key::new(*self.hmac, key)))
    }

    fn hash_output_len(&self) -> usize {
        self.digest.output_len()
    }
}

#[derive(Clone)]
struct Transcript(digest::Context);

impl Context for Transcript {
    fn fork_finish(&self) -> Output {
        Output::new(self.0.clone().finish().as_ref())
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(self.clone())
    }

    fn finish(self: Box<Self>) -> Output {
        self.fork_finish()
    }

    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }
}

struct Secret(hmac::Key);

impl Key for Secret {
    fn sign_concat(&self, first: &[u8], middle: &[&[u8]], last: &[u8]) -> Tag {
        let mut context = hmac::Context::with_key(&self.0);
        context.update(first);
        for part in middle {
            context.update(part);
        }
        context.update(last);
        Tag::new(context.sign().as_ref())
    }

    fn tag_len(&self) -> usize {
        self.0.algorithm().digest_algorithm().output_len()
    }
}
