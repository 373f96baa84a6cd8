//! The module `cache`: values that the requests of one plugin share on one node.

use std::{
    sync::OnceLock,
    time::{Duration, Instant},
};

use bytes::Bytes;
use mlua::{Lua, Nil, Result, Table, Value};
use moka::policy::EvictionPolicy;

use super::{Module, Text};
use crate::lua::state;

/// The size of one plugin's cache. The least recently used entries make room.
const BYTES_MAX: u64 = 4 << 20;
/// Key and value of one entry.
const ENTRY_BYTES_MAX: usize = 64 << 10;
/// What the store needs for an entry beside key and value.
const ENTRY_OVERHEAD_BYTES: usize = 256;
const TTL_DEFAULT_SECONDS: f64 = 60.0;
const TTL_MAX_SECONDS: f64 = 86_400.0;

/// The cache of one plugin. The store is made at its first use.
#[derive(Default)]
pub struct Cache(OnceLock<Store>);

type Store = moka::sync::Cache<Vec<u8>, (Stored, Instant)>;

#[derive(Clone)]
enum Stored {
    Boolean(bool),
    Number(f64),
    String(Bytes),
}

fn size(key: &[u8], value: &Stored) -> usize {
    key.len() + if let Stored::String(bytes) = value { bytes.len() } else { 0 }
}

fn with_store<T>(work: impl FnOnce(&Store) -> T) -> T {
    let new = || {
        let builder = Store::builder().max_capacity(BYTES_MAX).eviction_policy(EvictionPolicy::lru());
        builder.weigher(|key, (value, _)| (size(key, value) + ENTRY_OVERHEAD_BYTES) as u32).build()
    };
    state::with(|state| work(state.plugin.cache.0.get_or_init(new)))
}

pub fn module(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    module.add("get", |lua, key: Text| {
        Ok(match with_store(|store| store.get(&*key)).filter(|(_, expires_at)| Instant::now() < *expires_at) {
            Some((Stored::Boolean(value), _)) => Value::Boolean(value),
            Some((Stored::Number(number), _)) => Value::Number(number),
            Some((Stored::String(bytes), _)) => Value::String(lua.create_string(bytes)?),
            None => Nil,
        })
    })?;
    module.add("set", |_, (key, value, seconds): (Text, Value, Option<f64>)| {
        let result = set(&key, &value, seconds.unwrap_or(TTL_DEFAULT_SECONDS));
        // The old value must not outlive an attempt to replace it.
        Ok(result.inspect_err(|_| with_store(|store| store.invalidate(&*key))).err())
    })?;
    module.add("delete", |_, key: Text| {
        with_store(|store| store.invalidate(&*key));
        Ok(())
    })?;
    Ok(module.table)
}

fn set(key: &[u8], value: &Value, seconds: f64) -> std::result::Result<(), String> {
    let value = match value {
        Value::Boolean(value) => Stored::Boolean(*value),
        Value::Integer(number) => Stored::Number(*number as f64),
        Value::Number(number) => Stored::Number(*number),
        Value::String(text) => Stored::String(Bytes::copy_from_slice(&text.as_bytes())),
        _ => return Err("the value must be a string, a number or a boolean".to_owned()),
    };
    if size(key, &value) > ENTRY_BYTES_MAX {
        return Err(format!("key and value have more than {ENTRY_BYTES_MAX} bytes"));
    }
    if !(0.0..=TTL_MAX_SECONDS).contains(&seconds) {
        return Err(format!("the lifetime must be 0 to {TTL_MAX_SECONDS} seconds"));
    }
    with_store(|store| store.insert(key.to_vec(), (value, Instant::now() + Duration::from_secs_f64(seconds))));
    Ok(())
}
