//! Base64 with the standard alphabet and padding: how flows write bytes.

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

pub(crate) fn encode(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let bits = (0..3).fold(0_usize, |bits, at| {
            bits << 8 | usize::from(*chunk.get(at).unwrap_or(&0))
        });
        for letter in 0..4 {
            let sextet = bits >> (18 - 6 * letter) & 0x3f;
            text.push(if letter <= chunk.len() {
                ALPHABET[sextet].into()
            } else {
                '='
            });
        }
    }
    text
}

pub(crate) fn decode(text: &str) -> Vec<u8> {
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0_usize, 0);
    for letter in text.trim_end_matches('=').bytes() {
        let sextet = ALPHABET
            .iter()
            .position(|known| *known == letter)
            .expect("base64");
        (bits, count) = (bits << 6 | sextet, count + 6);
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    bytes
}

#[test]
fn text_and_bytes_correspond() {
    for (bytes, text) in [
        (&b""[..], ""),
        (b"f", "Zg=="),
        (b"fo", "Zm8="),
        (b"foo", "Zm9v"),
        (b"\xff\xfe", "//4="),
    ] {
        assert_eq!(
            (encode(bytes).as_str(), decode(text).as_slice()),
            (text, bytes)
        );
    }
}
