//! Seals and opens records: RFC 8446 for TLS 1.3, and RFCs 5288 and 7905 for TLS 1.2.

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, NONCE_LEN, Nonce, OutboundOpaqueMessage, OutboundPlainMessage,
    PrefixedPayload, Tls12AeadAlgorithm, Tls13AeadAlgorithm, UnsupportedOperationError,
    make_tls12_aad, make_tls13_aad,
};
use rustls::{ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion};

const TAG_BYTES: usize = 16;
const PLAIN_BYTES_MAX: usize = 1 << 14;

pub(super) struct Cipher {
    algorithm: &'static aead::Algorithm,
    /// A key is renewed, or its connection closed, before it has sealed this many records.
    pub(super) records_max: u64,
    /// The last bytes of the nonce that a record of TLS 1.2 carries.
    sent_nonce_bytes: usize,
}

pub(super) static AES_128: Cipher = Cipher {
    algorithm: &aead::AES_128_GCM,
    records_max: 1 << 24,
    sent_nonce_bytes: 8,
};
pub(super) static AES_256: Cipher = Cipher {
    algorithm: &aead::AES_256_GCM,
    records_max: 1 << 24,
    sent_nonce_bytes: 8,
};
pub(super) static CHACHA20: Cipher = Cipher {
    algorithm: &aead::CHACHA20_POLY1305,
    records_max: u64::MAX,
    sent_nonce_bytes: 0,
};

impl Cipher {
    fn key(&self, key: &AeadKey) -> LessSafeKey {
        let key = UnboundKey::new(self.algorithm, key.as_ref());
        LessSafeKey::new(key.expect("rustls derives keys of the length that the cipher names"))
    }

    fn tls12(&self, key: &AeadKey, fixed: &[u8], sent: &[u8]) -> Box<Tls12> {
        let mut iv = [0; NONCE_LEN];
        for (to, byte) in iv.iter_mut().zip(fixed.iter().chain(sent)) {
            *to = *byte;
        }
        Box::new(Tls12 {
            key: self.key(key),
            iv: iv.into(),
            sent_nonce_bytes: self.sent_nonce_bytes,
        })
    }
}

impl Tls13AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(Tls13 {
            key: self.key(&key),
            iv,
        })
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(Tls13 {
            key: self.key(&key),
            iv,
        })
    }

    fn key_len(&self) -> usize {
        self.algorithm.key_len()
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

impl Tls12AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: &[u8], extra: &[u8]) -> Box<dyn MessageEncrypter> {
        self.tls12(&key, iv, extra)
    }

    fn decrypter(&self, key: AeadKey, iv: &[u8]) -> Box<dyn MessageDecrypter> {
        self.tls12(&key, iv, &[])
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        KeyBlockShape {
            enc_key_len: self.algorithm.key_len(),
            fixed_iv_len: NONCE_LEN - self.sent_nonce_bytes,
            explicit_nonce_len: self.sent_nonce_bytes,
        }
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: &[u8],
        _: &[u8],
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

/// The sequence number makes each nonce of a key unique.
fn unique(nonce: Nonce) -> aead::Nonce {
    aead::Nonce::assume_unique_for_key(nonce.0)
}

struct Tls13 {
    key: LessSafeKey,
    iv: Iv,
}

impl MessageEncrypter for Tls13 {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        number: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let length = self.encrypted_payload_len(plain.payload.len());
        let mut record = PrefixedPayload::with_capacity(length);
        record.extend_from_chunks(&plain.payload);
        record.extend_from_slice(&[plain.typ.into()]);

        let nonce = unique(Nonce::new(&self.iv, number));
        let head = Aad::from(make_tls13_aad(length));
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce, head, record.as_mut());
        record.extend_from_slice(tag.map_err(|_| Error::EncryptError)?.as_ref());
        Ok(OutboundOpaqueMessage::new(
            ContentType::ApplicationData,
            ProtocolVersion::TLSv1_2,
            record,
        ))
    }

    fn encrypted_payload_len(&self, plain_bytes: usize) -> usize {
        plain_bytes + 1 + TAG_BYTES
    }
}

impl MessageDecrypter for Tls13 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        number: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let head = Aad::from(make_tls13_aad(record.payload.len()));
        let opened = self.key.open_in_place(
            unique(Nonce::new(&self.iv, number)),
            head,
            &mut record.payload,
        );
        let length = opened.map_err(|_| Error::DecryptError)?.len();
        record.payload.truncate(length);
        record.into_tls13_unpadded_message()
    }
}

struct Tls12 {
    key: LessSafeKey,
    iv: Iv,
    sent_nonce_bytes: usize,
}

impl MessageEncrypter for Tls12 {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        number: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let nonce = Nonce::new(&self.iv, number);
        let sent = self.sent_nonce_bytes;
        let mut record =
            PrefixedPayload::with_capacity(self.encrypted_payload_len(plain.payload.len()));
        record.extend_from_slice(&nonce.0[NONCE_LEN - sent..]);
        record.extend_from_chunks(&plain.payload);

        let head = Aad::from(make_tls12_aad(
            number,
            plain.typ,
            plain.version,
            plain.payload.len(),
        ));
        let tag =
            self.key
                .seal_in_place_separate_tag(unique(nonce), head, &mut record.as_mut()[sent..]);
        record.extend_from_slice(tag.map_err(|_| Error::EncryptError)?.as_ref());
        Ok(OutboundOpaqueMessage::new(plain.typ, plain.version, record))
    }

    fn encrypted_payload_len(&self, plain_bytes: usize) -> usize {
        self.sent_nonce_bytes + plain_bytes + TAG_BYTES
    }
}

impl MessageDecrypter for Tls12 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        number: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let mut nonce = Nonce::new(&self.iv, number);
        let sent = self.sent_nonce_bytes;
        let length = record
            .payload
            .len()
            .checked_sub(sent + TAG_BYTES)
            .ok_or(Error::DecryptError)?;
        nonce.0[NONCE_LEN - sent..].copy_from_slice(&record.payload[..sent]);

        let head = Aad::from(make_tls12_aad(number, record.typ, record.version, length));
        let opened = self
            .key
            .open_in_place(unique(nonce), head, &mut record.payload[sent..]);
        opened.map_err(|_| Error::DecryptError)?;
        if length > PLAIN_BYTES_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        Ok(record.into_plain_message_range(sent..sent + length))
    }
}
