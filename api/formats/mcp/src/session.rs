//! What the ID of a legacy client's session holds, so that any node can continue it.

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::{
    Json, Version,
    fields::{pack, unpack},
};

/// More capabilities than this are cut to their names, and then to those that fit.
const CAPABILITIES_BYTES_MAX: usize = 1024;
/// Links are left out beyond this. Sealed, it is still well below what servers and proxies accept as a header.
const BYTES_MAX: usize = 4096;

/// How one server is spoken to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// In which version.
    pub version: Version,
    /// Which of its endpoints has the session; 0 for any.
    pub replica: u32,
    /// The server's own ID of the session; empty if it keeps none.
    pub session: Bytes,
}

impl Link {
    /// That of a server which has no sessions.
    pub const MODERN: Self = Self { version: Version::MODERN, replica: 0, session: Bytes::new() };

    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        [&[self.version as u8][..], &self.replica.to_be_bytes(), &self.session].concat()
    }

    /// The link in these bytes.
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let [version, replica @ ..] = *bytes.first_chunk::<5>()?;
        Some(Self { version: numbered(version)?, replica: u32::from_be_bytes(replica), session: bytes.slice(5..) })
    }
}

fn numbered(number: u8) -> Option<Version> {
    Version::ALL.into_iter().find(|version| *version as u8 == number)
}

/// A legacy client's session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// Random, and no secret.
    pub id: u128,
    /// When it began, in seconds of Unix time.
    pub begun_unix: i64,
    /// The client's version.
    pub version: Version,
    /// The client's capabilities, as a JSON object.
    pub capabilities: Bytes,
    /// Its name, version and title, as a JSON object.
    pub client: Bytes,
    /// The servers that answered at its start, by name.
    pub links: Vec<(Bytes, Link)>,
}

impl Session {
    /// A session without links, for the `params` of an `initialize`.
    pub fn new(id: u128, begun_unix: i64, version: Version, params: Json<'_>) -> Self {
        let [capabilities, client] = params.pick(["capabilities", "clientInfo"]);
        let capabilities = if capabilities.is_object() && capabilities.raw().len() <= CAPABILITIES_BYTES_MAX {
            Bytes::copy_from_slice(capabilities.raw())
        } else {
            let names = capabilities.members().filter_map(|member| String::from_utf8(member.key.into()).ok());
            let names = names.filter(|name| name.len() <= 24 && !name.contains(char::is_control)).take(16);
            Value::from_iter(names.map(|name| (name, Map::new()))).to_string().into()
        };
        let client = ["name", "version", "title"].into_iter().filter_map(|member| {
            let text = client.get(member).text().or_else(|| (member != "title").then(Default::default))?;
            Some((member, text[..text.floor_char_boundary(64)].to_owned()))
        });
        let client = Value::from_iter(client).to_string().into();
        Self { id, begun_unix, version, capabilities, client, links: Vec::new() }
    }

    /// The link to the server of this name.
    pub fn link(&self, server: &str) -> Option<&Link> {
        self.links.iter().find(|(name, _)| name == server).map(|(_, link)| link)
    }

    /// Adds a link. Returns whether there is room for it.
    pub fn add(&mut self, server: &str, link: Link) -> bool {
        self.links.push((Bytes::copy_from_slice(server.as_bytes()), link));
        let fits = self.encode().len() <= BYTES_MAX;
        self.links.pop_if(|_| !fits);
        fits
    }

    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let head = [&self.id.to_be_bytes()[..], &self.begun_unix.to_be_bytes(), &[self.version as u8]].concat();
        let mut bytes = pack(&[&head, &self.capabilities, &self.client]);
        self.links.iter().for_each(|(server, link)| bytes.extend(pack(&[server, &link.encode()])));
        bytes
    }

    /// The session in these bytes.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        let [head, capabilities, client] = unpack(&mut bytes)?;
        let (id, rest) = head.split_first_chunk()?;
        let (begun, rest) = rest.split_first_chunk()?;
        let mut links = Vec::new();
        while !bytes.is_empty() {
            let [server, link] = unpack(&mut bytes)?;
            links.push((server, Link::decode(&link)?));
        }
        let (id, begun_unix) = (u128::from_be_bytes(*id), i64::from_be_bytes(*begun));
        Some(Self { id, begun_unix, version: numbered(*rest.first()?)?, capabilities, client, links })
    }
}
