//! As much of DNS as a tunnel needs (RFC 1035): one question, and one address for an answer.

use std::net::Ipv4Addr;

/// The port of name servers.
pub const PORT: u16 = 53;

const HEADER_BYTES: usize = 12;
const NAME_BYTES_MAX: usize = 255;
const LABEL_BYTES_MAX: usize = 63;
/// Type A and class IN.
const ADDRESS: [u8; 4] = [0, 1, 0, 1];
/// Bits of the header's third byte.
const IS_RESPONSE: u8 = 0x80;
const OPCODE: u8 = 0x78;
const IS_AUTHORITATIVE: u8 = 0x04;
const IS_TRUNCATED: u8 = 0x02;
const WANTS_RECURSION: u8 = 0x01;
/// A bit of its fourth byte.
const HAS_RECURSION: u8 = 0x80;
/// Short, as an address leaves with its Service.
const TTL_SECONDS: u32 = 30;

/// A query with one question.
#[derive(Debug)]
pub struct Query<'a> {
    /// The name in lower case, without the last dot. Bytes that no host name has are `?`.
    pub name: String,
    /// The header and the question, as they came.
    head: &'a [u8],
}

/// What a query is answered with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The name has this address, and no record of another type.
    Address(Ipv4Addr),
    /// The name doesn't exist.
    Unknown,
    /// No name server has answered.
    Failed,
    /// The answer is too large: ask by TCP.
    Truncated,
}

impl<'a> Query<'a> {
    /// Reads a standard query; `None` for anything else.
    pub fn parse(message: &'a [u8]) -> Option<Self> {
        let header = message.get(..HEADER_BYTES)?;
        if header[2] & (IS_RESPONSE | OPCODE) != 0 || header[4..6] != [0, 1] {
            return None;
        }
        let (mut name, mut at) = (String::new(), HEADER_BYTES);
        while let length @ 1.. = usize::from(*message.get(at)?) {
            // Longer ones are pointers, and a first name has nothing to point to.
            if length > LABEL_BYTES_MAX || name.len() + length > NAME_BYTES_MAX {
                return None;
            }
            if !name.is_empty() {
                name.push('.');
            }
            name.extend(message.get(at + 1..=at + length)?.iter().map(|byte| match byte {
                b'-' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(byte.to_ascii_lowercase()),
                _ => '?',
            }));
            at += 1 + length;
        }
        Some(Self { name, head: message.get(..at + 1 + ADDRESS.len())? })
    }

    /// The response.
    pub fn respond(&self, answer: Answer) -> Vec<u8> {
        let mut response = self.head.to_vec();
        let (flags, code) = match answer {
            Answer::Address(_) => (IS_AUTHORITATIVE, 0),
            Answer::Unknown => (IS_AUTHORITATIVE, 3),
            Answer::Failed => (0, 2),
            Answer::Truncated => (IS_TRUNCATED, 0),
        };
        response[2] = IS_RESPONSE | flags | self.head[2] & WANTS_RECURSION;
        response[3] = HAS_RECURSION | code;
        response[6..HEADER_BYTES].fill(0);
        if let Answer::Address(address) = answer
            && self.head.ends_with(&ADDRESS)
        {
            response[7] = 1;
            // The name is a pointer to the question's.
            response.extend([0xc0, HEADER_BYTES as u8]);
            response.extend(ADDRESS.into_iter().chain(TTL_SECONDS.to_be_bytes()).chain([0, 4]).chain(address.octets()));
        }
        response
    }

    /// Whether `message` responds to this query. A response to a query that wasn't understood has no question.
    pub fn is_answered_by(&self, message: &[u8]) -> bool {
        let question = &self.head[HEADER_BYTES..];
        let Some((header, rest)) = message.split_at_checked(HEADER_BYTES) else { return false };
        let is_same = rest.get(..question.len()).is_some_and(|repeated| repeated.eq_ignore_ascii_case(question));
        header[..2] == self.head[..2] && header[2] & IS_RESPONSE != 0 && (is_same || header[4..6] == [0, 0])
    }

    /// The first address in a response to this query.
    pub fn address_in(&self, response: &[u8]) -> Option<Ipv4Addr> {
        let mut records = response.get(self.head.len()..).filter(|_| self.is_answered_by(response))?;
        for _ in 0..u16::from_be_bytes([response[6], response[7]]) {
            let mut at = 0;
            while let length @ 1..=LABEL_BYTES_MAX = usize::from(*records.get(at)?) {
                at += 1 + length;
            }
            // A name ends with an empty label or with a pointer.
            let (fixed, rest) = records.get(at + if records[at] == 0 { 1 } else { 2 }..)?.split_at_checked(10)?;
            let (data, rest) = rest.split_at_checked(u16::from_be_bytes([fixed[8], fixed[9]]).into())?;
            if fixed.starts_with(&ADDRESS) {
                return <[u8; 4]>::try_from(data).ok().map(Ipv4Addr::from);
            }
            records = rest;
        }
        None
    }
}

/// A query for the address of `name`, which is a valid host name.
pub fn ask_address(id: u16, name: &str) -> Vec<u8> {
    let mut query = id.to_be_bytes().to_vec();
    query.extend([WANTS_RECURSION, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
    for label in name.split('.').chain([""]) {
        query.push(label.len() as u8);
        query.extend(label.as_bytes());
    }
    query.extend(ADDRESS);
    query
}

#[cfg(test)]
mod tests {
    use hickory_proto::{
        op::{self, Edns, Message, MessageType, OpCode, ResponseCode},
        rr::{
            Name, RData, Record, RecordType,
            rdata::{A, CNAME},
        },
    };
    use proptest::prelude::*;

    use super::*;

    const NAME: &str = "[a-zA-Z][a-zA-Z0-9]{0,50}(\\.[a-z][a-z0-9]{0,9}){0,4}";

    fn name_of(text: &str) -> Name {
        Name::from_ascii(format!("{text}.")).unwrap()
    }

    proptest! {
        #[test]
        fn hickory_understands_our_responses(id: u16, name in NAME, address: Ipv4Addr, is_v4: bool, has_edns: bool) {
            let mut asked = Message::new(id, MessageType::Query, OpCode::Query);
            asked.add_query(op::Query::query(name_of(&name), if is_v4 { RecordType::A } else { RecordType::AAAA }));
            if has_edns {
                asked.set_edns(Edns::new());
            }
            let bytes = asked.to_vec().unwrap();
            let query = Query::parse(&bytes).unwrap();
            prop_assert_eq!(&query.name, &name.to_lowercase());
            for (answer, code) in [
                (Answer::Address(address), ResponseCode::NoError),
                (Answer::Unknown, ResponseCode::NXDomain),
                (Answer::Failed, ResponseCode::ServFail),
                (Answer::Truncated, ResponseCode::NoError),
            ] {
                let Message { metadata: head, queries, answers, .. } = Message::from_vec(&query.respond(answer)).unwrap();
                prop_assert_eq!((head.id, head.message_type, head.response_code), (id, MessageType::Response, code));
                prop_assert_eq!((head.truncation, &queries), (answer == Answer::Truncated, &asked.queries));
                let record = Record::from_rdata(name_of(&name), TTL_SECONDS, RData::A(A(address)));
                prop_assert_eq!(answers, Vec::from_iter((is_v4 && answer == Answer::Address(address)).then_some(record)));
            }
        }

        #[test]
        fn we_understand_hickorys_responses(id: u16, name in NAME, alias in NAME, address: Ipv4Addr) {
            let bytes = ask_address(id, &name);
            let mut response = Message::from_vec(&bytes).unwrap().into_response();
            prop_assert_eq!(&response.queries, &[op::Query::query(name_of(&name), RecordType::A)]);
            response.add_answer(Record::from_rdata(name_of(&name), 5, RData::CNAME(CNAME(name_of(&alias)))));
            response.add_answer(Record::from_rdata(name_of(&alias), 5, RData::A(A(address))));
            let query = Query::parse(&bytes).unwrap();
            prop_assert_eq!(query.address_in(&response.to_vec().unwrap()), Some(address));
            response.metadata.id ^= 1;
            prop_assert!(!query.is_answered_by(&response.to_vec().unwrap()));
        }
    }
}
