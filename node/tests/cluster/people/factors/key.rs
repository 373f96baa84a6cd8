//! A passkey in software, which can get each thing wrong that a gateway must check.

use aws_lc_rs::{
    digest::{SHA256, digest},
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};
use serde_json::{Value, json};

use super::between;
use crate::{
    fixtures::people::support::{
        PORTAL,
        browser::{Browser, Page},
        provider::encode,
    },
    support::{cluster::DOMAIN, llm::with},
};

pub const PRESENT: u8 = 1;
pub const VERIFIED: u8 = 4;
const HAS_KEY: u8 = 64;

pub struct Key {
    pair: EcdsaKeyPair,
    id: Vec<u8>,
    /// In base64url.
    user: String,
}

/// The options of the page's ceremony.
fn options(page: &Page) -> Value {
    let text = between(page, "data-options=\"", "\"").pop().unwrap_or_else(|| panic!("no ceremony: {page:?}"));
    serde_json::from_str(&text.replace("&#34;", "\"")).unwrap()
}

/// The client's data and the authenticator's. `lie` is laid over `client`, `domain`, `flags` and `counter`.
fn data(page: &Page, kind: &str, more_flags: u8, lie: &Value) -> (Vec<u8>, Vec<u8>) {
    let client = json!({ "type": kind, "challenge": options(page)["challenge"], "origin": PORTAL });
    let all =
        with(json!({ "client": client, "domain": DOMAIN, "flags": PRESENT | VERIFIED, "counter": 0 }), lie.clone());
    let [flags, counter] = ["flags", "counter"].map(|name| u8::try_from(all[name].as_u64().unwrap()).unwrap());
    let domain = digest(&SHA256, all["domain"].as_str().unwrap().as_bytes());
    (all["client"].to_string().into_bytes(), [domain.as_ref(), &[flags | more_flags, 0, 0, 0, counter]].concat())
}

impl Key {
    /// For the User whose registration the page offers.
    pub fn new(page: &Page) -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        let user = options(page)["user"]["id"].as_str().unwrap().to_owned();
        Self { id: pair.public_key().as_ref()[1..17].to_vec(), pair, user }
    }

    /// One that claims to be this one.
    pub fn imitation(&self) -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        Self { pair, id: self.id.clone(), user: self.user.clone() }
    }

    /// The same key, with the other's user handle.
    pub fn claiming(self, other: &Self) -> Self {
        Self { user: other.user.clone(), ..self }
    }

    fn credential(&self, response: Value) -> String {
        json!({ "id": encode(&self.id), "rawId": encode(&self.id), "type": "public-key", "response": response })
            .to_string()
    }

    /// Its response to a registration, in CBOR written by hand.
    pub fn create(&self, page: &Page, lie: &Value) -> String {
        let (client, head) = data(page, "webauthn.create", HAS_KEY, lie);
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let key: [&[u8]; 4] = [b"\xa5\x01\x02\x03\x26\x20\x01\x21\x58\x20", x, b"\x22\x58\x20", y];
        let data = [head, vec![0; 16], vec![0, 16], self.id.clone(), key.concat()].concat();
        let length = [u8::try_from(data.len()).unwrap()];
        let object: [&[u8]; 3] = [b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData\x58", &length, &data];
        self.credential(json!({ "clientDataJSON": encode(client), "attestationObject": encode(object.concat()) }))
    }

    /// Its response to a log-in.
    pub fn sign(&self, page: &Page, lie: &Value) -> String {
        let (client, data) = data(page, "webauthn.get", 0, lie);
        let signed = [data.as_slice(), digest(&SHA256, &client).as_ref()].concat();
        self.credential(json!({
            "clientDataJSON": encode(client),
            "authenticatorData": encode(data),
            "signature": encode(self.pair.sign(&SystemRandom::new(), &signed).unwrap()),
            "userHandle": self.user,
        }))
    }

    pub async fn register(&self, browser: &Browser, page: &Page, path: &str, label: &str) -> Page {
        browser.submit(page, path, &[("response", &self.create(page, &json!({}))), ("label", label)]).await
    }

    pub async fn show(&self, browser: &Browser, page: &Page, path: &str) -> Page {
        browser.submit(page, path, &[("response", &self.sign(page, &json!({})))]).await
    }
}
