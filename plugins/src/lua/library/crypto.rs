//! The modules `crypto`, `base64`, `hex` and `uuid`.

use aws_lc_rs::{constant_time, digest, hmac, rand};
use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use mlua::{BString, Error, Lua, Result, Table};
use uuid::Uuid;

use super::{Module, Text};

const RANDOM_BYTES_MAX: usize = 1024;

static ALGORITHMS: [(&str, &hmac::Algorithm); 4] = [
    ("sha1", &hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
    ("sha256", &hmac::HMAC_SHA256),
    ("sha384", &hmac::HMAC_SHA384),
    ("sha512", &hmac::HMAC_SHA512),
];

pub fn crypto(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    for (name, algorithm) in ALGORITHMS {
        module
            .add(name, move |lua, data: Text| lua.create_string(digest::digest(algorithm.digest_algorithm(), &data)))?;
    }
    module.add("hmac", |lua, (hash, key, data): (Text, Text, Text)| {
        let known = ALGORITHMS.into_iter().find(|(name, _)| *name.as_bytes() == *hash);
        let (_, algorithm) = known.ok_or_else(|| Error::runtime("the hash must be sha1, sha256, sha384 or sha512"))?;
        lua.create_string(hmac::sign(&hmac::Key::new(*algorithm, &key), &data))
    })?;
    module.add("equal", |_, (a, b): (Text, Text)| Ok(constant_time::verify_slices_are_equal(&a, &b).is_ok()))?;
    module.add("randomBytes", |lua, count: usize| {
        let mut bytes = [0; RANDOM_BYTES_MAX];
        let bytes =
            bytes.get_mut(..count).ok_or_else(|| Error::runtime(format!("at most {RANDOM_BYTES_MAX} bytes")))?;
        rand::fill(bytes).map_err(Error::runtime)?;
        lua.create_string(bytes)
    })?;
    Ok(module.table)
}

pub fn base64(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    let config = GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    for (encode, decode, alphabet) in
        [("encode", "decode", alphabet::STANDARD), ("encodeURL", "decodeURL", alphabet::URL_SAFE)]
    {
        let encoder = GeneralPurpose::new(&alphabet, config);
        let decoder = encoder.clone();
        module.add(encode, move |_, data: Text| Ok(encoder.encode(&*data)))?;
        module.add(decode, move |lua, text: Text| {
            let text: Vec<u8> = text.iter().copied().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect();
            lua.create_string(decoder.decode(text).unwrap_or_default())
        })?;
    }
    Ok(module.table)
}

pub fn hex(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    module.add("encode", |_, data: Text| {
        let nibbles = data.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        Ok(nibbles.map(|nibble| b"0123456789abcdef"[usize::from(nibble)]).collect::<BString>())
    })?;
    module.add("decode", |_, text: Text| {
        let nibble = |digit: &u8| char::from(*digit).to_digit(16);
        let bytes = text.chunks(2).map(|pair| u8::try_from(nibble(&pair[0])? << 4 | nibble(pair.get(1)?)?).ok());
        Ok(bytes.collect::<Option<BString>>().ok_or("not pairs of hexadecimal digits"))
    })?;
    Ok(module.table)
}

pub fn uuid(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    module.add("v4", |_, ()| Ok(Uuid::new_v4().to_string()))?;
    module.add("v7", |_, ()| Ok(Uuid::now_v7().to_string()))?;
    Ok(module.table)
}
