//! Translates bodies for gRPC-Web. Browsers can't read trailers, so these follow the messages within the body. The text
//! variant has both bodies in base64.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::HeaderMap;
use octelium_http::{Body, BodyError, Transform};

use super::PREFIX_BYTES;

const TRAILERS_FLAG: u8 = 0x80;
/// Characters of base64 that are decoded together.
const QUANTUM: usize = 4;
const NOT_BASE64: BodyError = BodyError::Framing("grpc-web-text is not base64");

/// Decodes a request's body. Its sender may have encoded it in parts, each with padding of its own.
pub fn decode_text(body: Body) -> Body {
    if body.is_end() { body } else { body.transform(TextDecoder::default()) }
}

#[derive(Default)]
struct TextDecoder {
    /// Characters that aren't a whole quantum yet.
    pending: Vec<u8>,
}

impl Transform for TextDecoder {
    fn piece(&mut self, text: Bytes, _: bool) -> Result<Bytes, BodyError> {
        self.pending.extend_from_slice(&text);
        let (quanta, rest) = self.pending.as_chunks::<QUANTUM>();
        let mut decoded = Vec::new();
        for part in quanta.split_inclusive(|quantum| quantum.ends_with(b"=")) {
            STANDARD.decode_vec(part.as_flattened(), &mut decoded).map_err(|_| NOT_BASE64)?;
        }
        self.pending = rest.to_vec();
        Ok(decoded.into())
    }

    fn end(&mut self, _: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        if self.pending.is_empty() { Ok(Bytes::new()) } else { Err(NOT_BASE64) }
    }
}

/// Encodes a response's body with its trailers. It fails if they come within a message, as the client would take them for
/// the rest of it.
pub fn encode(body: Body, is_text: bool) -> Body {
    body.transform(Encoder { is_text, position: Position::default() })
}

struct Encoder {
    is_text: bool,
    position: Position,
}

impl Encoder {
    fn encode(&self, bytes: Bytes) -> Bytes {
        if self.is_text { STANDARD.encode(bytes).into() } else { bytes }
    }
}

impl Transform for Encoder {
    fn piece(&mut self, piece: Bytes, _: bool) -> Result<Bytes, BodyError> {
        self.position.advance(&piece);
        Ok(self.encode(piece))
    }

    fn end(&mut self, trailers: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        if self.position.is_within_message() {
            return Err(BodyError::Framing("the response ends within a message"));
        }
        Ok(trailers.take().map(|trailers| self.encode(trailers_frame(&trailers))).unwrap_or_default())
    }
}

fn trailers_frame(trailers: &HeaderMap) -> Bytes {
    let lines = trailers.iter().flat_map(|(name, value)| [name.as_str().as_bytes(), b":", value.as_bytes(), b"\r\n"]);
    let block = lines.collect::<Vec<_>>().concat();
    let length = u32::try_from(block.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[TRAILERS_FLAG][..], &length, &block].concat().into()
}

/// Follows the boundaries of messages without holding any.
#[derive(Default)]
struct Position {
    /// Bytes of the current message's prefix that were seen.
    prefix_bytes: usize,
    /// Within the prefix, the length so far. After it, the bytes that the message still lacks.
    length: usize,
}

impl Position {
    fn advance(&mut self, mut bytes: &[u8]) {
        while let Some((first, rest)) = bytes.split_first() {
            if self.prefix_bytes < PREFIX_BYTES {
                // The first byte has the flags.
                if self.prefix_bytes > 0 {
                    self.length = self.length << 8 | usize::from(*first);
                }
                self.prefix_bytes += 1;
                bytes = rest;
            } else {
                let skipped = self.length.min(bytes.len());
                self.length -= skipped;
                bytes = &bytes[skipped..];
            }
            if self.prefix_bytes == PREFIX_BYTES && self.length == 0 {
                self.prefix_bytes = 0;
            }
        }
    }

    fn is_within_message(&self) -> bool {
        self.prefix_bytes > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_decoded_wherever_it_is_cut() {
        let text = ["a", "bc", "def", "ghij"].map(|part| STANDARD.encode(part)).concat();
        for size in 1..=text.len() {
            let mut decoder = TextDecoder::default();
            let decoded: Vec<u8> = text
                .as_bytes()
                .chunks(size)
                .flat_map(|piece| decoder.piece(piece.to_vec().into(), false).unwrap())
                .collect();
            assert_eq!(decoded, b"abcdefghij", "{size}");
        }
    }

    #[test]
    fn boundaries_are_found_wherever_messages_are_cut() {
        let bytes = [&[0, 0, 0, 0, 0][..], &[1, 0, 0, 1, 2], &[7; 258], &[0, 0, 0, 0, 1, 0]].concat();
        for size in 1..=bytes.len() {
            let (mut position, mut seen) = (Position::default(), 0);
            for piece in bytes.chunks(size) {
                position.advance(piece);
                seen += piece.len();
                assert_eq!(position.is_within_message(), ![5, 268, 274].contains(&seen), "{size} {seen}");
            }
        }
    }
}
