//! Cuts a stream of bytes into the JSON objects that follow each other in it. Each byte is looked at once.

use crate::problem::{Problem, Result};

#[derive(Default)]
pub(super) struct Objects {
    current: Vec<u8>,
    depth: usize,
    is_quoted: bool,
    is_escaped: bool,
}

impl Objects {
    /// Takes bytes from `input` up to the end of the next object, and returns that object if it is whole.
    pub(super) fn take(&mut self, input: &mut &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>> {
        while let Some(&byte) = input.split_off_first() {
            match byte {
                _ if self.depth == 0 && byte.is_ascii_whitespace() => continue,
                _ if self.depth == 0 && byte != b'{' => {
                    return Err(Problem::new(
                        400,
                        "The body must be a sequence of JSON objects",
                    ));
                }
                _ if self.current.len() >= bytes_max => {
                    return Err(Problem::new(
                        413,
                        format!("A record has more than {bytes_max} bytes of JSON"),
                    ));
                }
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_quoted => self.is_escaped = true,
                b'"' => self.is_quoted = !self.is_quoted,
                b'{' if !self.is_quoted => self.depth += 1,
                b'}' if !self.is_quoted => self.depth -= 1,
                _ => {}
            }

            self.current.push(byte);
            if self.depth == 0 {
                return Ok(Some(std::mem::take(&mut self.current)));
            }
        }
        Ok(None)
    }

    /// Fails if the stream has ended within an object.
    pub(super) fn finish(&self) -> Result<()> {
        if self.depth == 0 {
            Ok(())
        } else {
            Err(Problem::new(400, "The body ends in the middle of a record"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(bytes: &[u8], piece: usize, bytes_max: usize) -> Result<Vec<Vec<u8>>> {
        let (mut objects, mut found) = (Objects::default(), Vec::new());
        for mut input in bytes.chunks(piece) {
            while let Some(object) = objects.take(&mut input, bytes_max)? {
                found.push(object);
            }
        }
        objects.finish().map(|()| found)
    }

    #[test]
    fn objects_are_found_wherever_the_pieces_end() {
        let all = [r#"{"a":"}\"{\\"}"#, "{}", r#"{"b":[{"c":{}}]}"#];
        for piece in 1..20 {
            assert_eq!(
                cut(all.join("\r\n").as_bytes(), piece, 16).unwrap(),
                all.map(str::as_bytes)
            );
        }
        let code = |text: &str| cut(text.as_bytes(), 3, 8).unwrap_err().code;
        assert_eq!(
            ["[{}]", "{}}", "{\"a", "{\"a\":1234}"].map(code),
            [400, 400, 400, 413]
        );
    }

    #[test]
    fn every_short_text_is_cut_like_a_parser_would_or_refused() {
        let signs = br#"{}"\:a "#;
        for number in 0..signs.len().pow(6) {
            let text: Vec<_> = (0..6)
                .map(|place| signs[number / signs.len().pow(place) % signs.len()])
                .collect();
            let parsed =
                serde_json::Deserializer::from_slice(&text).into_iter::<serde_json::Map<_, _>>();
            let found = cut(&text, 2, 6);
            if let Ok(parsed) = parsed.collect::<serde_json::Result<Vec<_>>>() {
                assert_eq!(found.unwrap().len(), parsed.len());
            }
        }
    }
}
