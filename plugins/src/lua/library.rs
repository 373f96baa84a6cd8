//! The functions of scripts that are written in Rust. `prelude.luau` adds the others.

pub mod cache;
mod crypto;
mod regexp;
mod req;
mod strings;
mod target;

use std::{
    borrow::Cow,
    cell::RefCell,
    ops::Deref,
    rc::Rc,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use mlua::{BorrowedBytes, Error, FromLua, FromLuaMulti, IntoLua, IntoLuaMulti, Lua, Result, Table, Value};
use octelium_api::json::well_formed;
use octelium_openapi::Schema;
use octelium_policy::BoundedMap;

use super::{
    ctx::Ctx,
    failure, fetch, json,
    meter::{self, Limit},
    state,
};

/// The longest string that a library function takes or builds. The VM's limit doesn't cover their buffers.
pub const TEXT_BYTES_MAX: usize = 8 << 20;
const LOG_LINES_MAX: usize = 100;
const LOG_LINE_BYTES_MAX: usize = 1024;
const SCHEMA_BYTES_MAX: usize = 256 << 10;
/// The longest document that is compared with a schema.
const DOCUMENT_BYTES_MAX: usize = 2 << 20;
/// Compiled schemas, and compiled regular expressions, that one worker keeps.
const COMPILED_MAX: usize = 128;

/// The modules of scripts.
pub fn globals(lua: &Lua, ctx: &Rc<Ctx>) -> Result<Table> {
    lua.create_table_from([
        ("base64", crypto::base64(lua)?),
        ("cache", cache::module(lua)?),
        ("crypto", crypto::crypto(lua)?),
        ("hex", crypto::hex(lua)?),
        ("json", json_module(lua, ctx)?),
        ("octelium", lua.create_table_from([("req", req::module(lua)?)])?),
        ("strings", strings::module(lua)?),
        ("time", time(lua)?),
        ("uuid", crypto::uuid(lua)?),
    ])
}

/// What only the prelude sees.
pub fn host(lua: &Lua, ctx: &Rc<Ctx>) -> Result<Table> {
    let module = Module::new(lua)?;
    let [for_json, for_expand, for_index] = [ctx; 3].map(Rc::clone);
    module.add_quick("expandJson", move |lua, table: Table| for_json.json.expand(lua, &table))?;
    module.add_quick("expandCtx", move |lua, table: Table| for_expand.expand(lua, &table))?;
    module.add_quick("indexCtx", move |lua, (table, key): (Table, Value)| for_index.index(lua, &table, key))?;
    module.add("caught", caught)?;
    module.add("log", log)?;
    module.add_fallible("prepareFetch", fetch::prepare)?;
    let host = module.table;
    host.raw_set("jsonMetatable", &ctx.json.lazy)?;
    host.raw_set("literalsKey", json::LITERALS)?;
    host.raw_set("ctxMetatable", &ctx.lazy)?;
    host.raw_set("regexp", regexp::module(lua)?)?;
    host.raw_set("seed", uuid::Uuid::new_v4().as_fields().0.cast_signed())?;
    Ok(host)
}

/// A table of functions.
struct Module<'l> {
    lua: &'l Lua,
    table: Table,
}

impl<'l> Module<'l> {
    fn new(lua: &'l Lua) -> Result<Self> {
        Ok(Self { lua, table: lua.create_table()? })
    }

    /// Adds a function whose time is charged when it returns.
    fn add<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        function: impl Fn(&Lua, A) -> Result<R> + 'static,
    ) -> Result<()> {
        self.add_quick(name, move |lua, arguments| {
            let result = function(lua, arguments);
            meter::charge().and(result)
        })
    }

    /// Adds a function that costs little, or counts its own steps.
    fn add_quick<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        function: impl Fn(&Lua, A) -> Result<R> + 'static,
    ) -> Result<()> {
        self.table.raw_set(name, self.lua.create_function(function)?)
    }

    /// Adds a quick function that returns its error as a string and doesn't raise it.
    fn add_fallible<A: FromLuaMulti>(
        &self,
        name: &str,
        function: impl Fn(&Lua, A) -> Result<()> + 'static,
    ) -> Result<()> {
        self.add_quick(name, move |lua, arguments| Ok(function(lua, arguments).err().as_ref().map(failure::message)))
    }
}

/// An argument that is a string of at most [`TEXT_BYTES_MAX`], or a number.
pub struct Text(BorrowedBytes);

impl Text {
    pub fn lossy(&self) -> Cow<'_, str> {
        std::str::from_utf8(self).map_or_else(|_| String::from_utf8_lossy(self), Cow::Borrowed)
    }
}

impl Deref for Text {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl FromLua for Text {
    fn from_lua(value: Value, lua: &Lua) -> Result<Self> {
        let bytes = match &value {
            Value::String(text) => text.as_bytes(),
            _ => BorrowedBytes::from_lua(value, lua)?,
        };
        check_length(bytes.len()).map(|()| Self(bytes))
    }
}

pub fn check_length(bytes: usize) -> Result<()> {
    if bytes > TEXT_BYTES_MAX {
        return Err(Error::runtime(format!("a string is longer than {TEXT_BYTES_MAX} bytes")));
    }
    Ok(())
}

fn append(out: &mut Vec<u8>, bytes: &[u8]) -> Result<()> {
    check_length(out.len() + bytes.len()).map(|()| out.extend_from_slice(bytes))
}

/// What a worker has compiled, by source text.
type Compiled<T> = RefCell<BoundedMap<String, T, COMPILED_MAX>>;

fn compile_once<T: Clone>(known: &Compiled<T>, source: &str, compile: impl FnOnce(&str) -> T) -> T {
    let mut known = known.borrow_mut();
    if let Some(compiled) = known.get(source) {
        return compiled.clone();
    }
    let compiled = compile(source);
    known.insert(source.to_owned(), compiled.clone());
    compiled
}

/// The error that `pcall` returns: a string in place of mlua's userdata. Lack of memory ends the call all the same.
fn caught(lua: &Lua, error: Value) -> Result<Value> {
    let error = match error {
        Value::Error(error) => failure::message(&error).into_lua(lua)?,
        other => other,
    };
    match &error {
        Value::String(text) if *text == failure::OUT_OF_MEMORY => Err(meter::exceed(Limit::Memory)),
        _ => Ok(error),
    }
}

fn json_module(lua: &Lua, ctx: &Rc<Ctx>) -> Result<Table> {
    let module = Module::new(lua)?;
    let [for_decode, for_encode] = [ctx; 2].map(Rc::clone);
    module.add("decode", move |lua, text: Value| match text {
        Value::String(text) => for_decode.json.decode(lua, &text),
        other => Ok(Err(format!("expected a string, got {}", other.type_name()))),
    })?;
    module.add("encode", move |lua, value: Value| {
        match for_encode.json.encode(lua, &value, &|table| for_encode.expand(lua, table)) {
            Ok(text) => lua.create_string(text).map(Ok),
            Err(error) => Ok(Err(failure::message(&error))),
        }
    })?;
    let array = ctx.json.array.clone();
    module.add_quick("array", move |lua, ()| {
        let table = lua.create_table()?;
        table.set_metatable(Some(array.clone())).map(|()| table)
    })?;
    module.add("number", |lua, digits: Value| json::number(lua, &digits))?;
    module.add("isSchemaValid", |_, (schema, document): (Text, Text)| Ok(fits(&schema, &document).is_some()))?;
    module.table.raw_set("null", Value::NULL)?;
    Ok(module.table)
}

fn fits(schema: &Text, document: &[u8]) -> Option<()> {
    thread_local!(static SCHEMAS: Compiled<Option<Arc<Schema>>> = Compiled::default());
    if schema.len() > SCHEMA_BYTES_MAX || document.len() > DOCUMENT_BYTES_MAX {
        return None;
    }
    let schema = SCHEMAS.with(|known| compile_once(known, &schema.lossy(), |text| Schema::of(text).ok()))?;
    schema.check_json(&well_formed(document)).ok()
}

fn time(lua: &Lua) -> Result<Table> {
    #[allow(clippy::disallowed_methods, reason = "scripts ask for the clock itself")]
    fn now() -> Duration {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }
    let module = Module::new(lua)?;
    module.add_quick("now", |_, ()| Ok(now().as_secs_f64()))?;
    module.add_quick("unix", |_, ()| Ok(now().as_secs()))?;
    module.add_quick("unixMilli", |_, ()| Ok(now().as_millis()))?;
    Ok(module.table)
}

fn log(_: &Lua, (level, line): (Text, BorrowedBytes)) -> Result<()> {
    let text = &*String::from_utf8_lossy(&line[..line.len().min(LOG_LINE_BYTES_MAX)]);
    state::with(|state| {
        state.log_lines += 1;
        let plugin = &*state.plugin.name;
        match &*level {
            _ if state.log_lines > LOG_LINES_MAX => {}
            b"error" => tracing::error!(plugin, text, "a script logs"),
            b"warn" => tracing::warn!(plugin, text, "a script logs"),
            b"info" => tracing::info!(plugin, text, "a script logs"),
            _ => tracing::debug!(plugin, text, "a script logs"),
        }
    });
    Ok(())
}
