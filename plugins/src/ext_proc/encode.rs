//! Writes the fields of a `ProcessingRequest` straight from the request. Generated types would need a copy of each header and of all of `ctx` first.

use octelium_policy::Value;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use super::mode::{Direction, Modes, Part};

/// Protocol Buffers that are being written.
#[derive(Default)]
pub struct Encoder(pub Vec<u8>);

impl Encoder {
    fn varint(&mut self, tag: u32, value: u64) {
        encode_key(tag, WireType::Varint, &mut self.0);
        encode_varint(value, &mut self.0);
    }

    /// The beginning of a field whose `length` bytes follow.
    fn begin(&mut self, tag: u32, length: usize) {
        encode_key(tag, WireType::LengthDelimited, &mut self.0);
        encode_varint(length as u64, &mut self.0);
    }

    fn bytes(&mut self, tag: u32, value: &[u8]) {
        self.begin(tag, value.len());
        self.0.extend_from_slice(value);
    }

    /// A nested message. Its length is filled in afterwards; one of 128 bytes or more is moved to make room for that.
    fn message(&mut self, tag: u32, write: impl FnOnce(&mut Self)) {
        self.begin(tag, 0);
        let start = self.0.len();
        write(self);
        let end = self.0.len();
        let length = (end - start) as u64;
        let more = encoded_len_varint(length) - 1;
        if more > 0 {
            self.0.resize(end + more, 0);
            self.0.copy_within(start..end, start + more);
        }
        encode_varint(length, &mut &mut self.0[start - 1..]);
    }

    /// An entry of a map whose values are messages.
    fn entry(&mut self, tag: u32, key: &str, value: impl FnOnce(&mut Self)) {
        self.message(tag, |entry| {
            entry.bytes(1, key.as_bytes());
            entry.message(2, value);
        });
    }

    /// `HttpHeaders` or `HttpTrailers`; `lines` calls [`Self::header`].
    pub fn headers(&mut self, direction: Direction, part: Part, is_end: bool, lines: impl FnOnce(&mut Self)) {
        self.message(tag(direction, part), |headers| {
            headers.message(1, lines);
            if is_end {
                headers.varint(3, 1);
            }
        });
    }

    /// A `HeaderValue`. Envoy fills `raw_value` alone, and processors that are written for Octelium read `value`, so text is in both.
    pub fn header(&mut self, name: &[u8], value: &[u8]) {
        self.message(1, |header| {
            header.bytes(1, name);
            if std::str::from_utf8(value).is_ok() {
                header.bytes(2, value);
            }
            header.bytes(3, value);
        });
    }

    /// `HttpBody` up to its `length` bytes, which are sent after this without a copy.
    pub fn body(&mut self, direction: Direction, is_end: bool, length: usize) {
        // Two keys and the flag have one byte each.
        self.begin(tag(direction, Part::Body), 3 + encoded_len_varint(length as u64) + length);
        self.varint(2, is_end.into());
        self.begin(1, length);
    }

    /// `metadata_context` with one namespace; `members` calls [`Self::member`].
    pub fn metadata(&mut self, namespace: &str, members: impl FnOnce(&mut Self)) {
        self.message(8, |metadata| metadata.entry(1, namespace, members));
    }

    /// `attributes`, under the name where processors look for them; `members` calls [`Self::member`].
    pub fn attributes(&mut self, members: impl FnOnce(&mut Self)) {
        self.entry(9, "envoy.filters.http.ext_proc", members);
    }

    pub fn protocol_config(&mut self, modes: Modes) {
        self.message(11, |config| {
            config.varint(1, modes.request.body as u64);
            config.varint(2, modes.response.body as u64);
        });
    }

    /// A member of a `google.protobuf.Struct`; `value` writes its `Value`.
    pub fn member(&mut self, name: &str, value: impl FnOnce(&mut Self)) {
        self.entry(1, name, value);
    }

    pub fn text_member(&mut self, name: &str, text: &str) {
        self.member(name, |value| value.bytes(3, text.as_bytes()));
    }

    pub fn value_member(&mut self, name: &str, value: &Value) {
        self.member(name, |out| out.value(value));
    }

    pub fn struct_member(&mut self, name: &str, members: impl FnOnce(&mut Self)) {
        self.member(name, |value| value.message(5, members));
    }

    /// A `google.protobuf.Value`. Resources nest to a bounded depth, and so does this.
    pub fn value(&mut self, value: &Value) {
        match value {
            Value::Null => self.varint(1, 0),
            Value::Int(number) => self.value(&Value::Double(*number as f64)),
            Value::UInt(number) => self.value(&Value::Double(*number as f64)),
            Value::Double(number) => prost::encoding::double::encode(2, number, &mut self.0),
            Value::String(text) => self.bytes(3, text.as_bytes()),
            Value::Bool(is_so) => self.varint(4, (*is_so).into()),
            Value::Map(map) => {
                self.message(5, |out| map.iter().for_each(|(name, value)| out.value_member(name, value)))
            }
            Value::List(items) => {
                self.message(6, |out| items.iter().for_each(|item| out.message(1, |out| out.value(item))))
            }
            Value::Bytes(_) | Value::Timestamp(_) | Value::Duration(_) | Value::Type(_) => {
                self.value(&Value::from_json(&value.to_json()));
            }
        }
    }
}

/// The member of the `oneof request`.
fn tag(direction: Direction, part: Part) -> u32 {
    let of_request = match part {
        Part::Headers => 2,
        Part::Body => 4,
        Part::Trailers => 6,
    };
    of_request + direction as u32
}

#[cfg(test)]
mod tests {
    use proptest::{collection, prelude::*, test_runner::RngSeed};
    use prost::Message;

    use super::*;

    fn values() -> impl Strategy<Value = Value> {
        let leaves = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::Bool),
            any::<i32>().prop_map(|number| Value::Int(number.into())),
            // Around the lengths that need one more byte.
            prop_oneof![0..140_usize, 16_360..16_400_usize].prop_map(|length| Value::string("x".repeat(length))),
        ];
        leaves.prop_recursive(4, 32, 4, |inner| {
            prop_oneof![
                collection::vec(inner.clone(), 0..4).prop_map(Value::list),
                collection::vec((".{0,4}", inner), 0..4).prop_map(Value::map),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn prost_reads_back_what_is_written(value in values()) {
            let mut out = Encoder::default();
            out.value_member("it", &value);
            let read = prost_types::Struct::decode(out.0.as_slice()).unwrap();
            prop_assert_eq!(Value::from_struct(&read), Value::map([("it", value)]));
        }
    }
}
