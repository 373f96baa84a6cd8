//! The module `octelium.req`: reads and edits the request and its response.
//!
//! A function returns a string if an argument has the wrong type. An edit that the gateway refuses fails the request:
//! scripts seldom look at the result, and would go on as if it had been made.

use http::{HeaderName, HeaderValue, StatusCode};
use mlua::{Error, FromLua, Lua, LuaString, Result, Table, Value};
use octelium_http::Headers;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use url::form_urlencoded::{byte_serialize, parse};

use super::{Module, Text};
use crate::{
    CheckedHeaders, EditError, final_status,
    lua::{
        failure, meter,
        state::{self, State},
    },
    path::split_target,
};

/// The bytes that are escaped in a path (RFC 3986 §3.3).
const PATH: &AsciiSet = &{
    let set = CONTROLS.add(b' ').add(b'"').add(b'#').add(b'%').add(b'<').add(b'>').add(b'?');
    set.add(b'[').add(b'\\').add(b']').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}')
};

pub fn module(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    add_request(&module)?;
    add_response(&module)?;
    Ok(module.table)
}

fn add_request(module: &Module<'_>) -> Result<()> {
    module.add("getRequestHeader", |lua, name: Text| {
        state::with(|state| first_value(lua, &state.edits.applied(state.snapshot.head().headers), &name))
    })?;
    module.add_fallible("setRequestHeader", |lua, (name, value): (Value, Value)| {
        let name = header_name(lua, name)?;
        match header_value(lua, &name, value) {
            Ok(value) => edit_request(|state| state.edits.set(name, value)),
            // The caller's own header must not pass for the one that the script meant to set.
            Err(error) => edit_request(|state| state.edits.remove(name)).and(Err(error)),
        }
    })?;
    module.add_fallible("deleteRequestHeader", |lua, name: Value| {
        let name = header_name(lua, name)?;
        edit_request(|state| state.edits.remove(name))
    })?;
    module.add_fallible("setRequestBody", |lua, body: Value| {
        let body = body_of(lua, body)?;
        edit_request(|state| {
            state.new_request_body = Some(body);
            Ok(())
        })
    })?;
    module.add("getQueryParam", |lua, name: Value| {
        Ok(Text::from_lua(name, lua).map_or_else(|error| failure::message(&error), |name| query_param(&name)))
    })?;
    module.add_fallible("setQueryParam", |lua, (name, value): (Value, Value)| {
        let value = Text::from_lua(value, lua);
        set_query_param(&Text::from_lua(name, lua)?, value.as_deref().ok()).and(value.map(drop))
    })?;
    module.add_fallible("deleteQueryParam", |lua, name: Value| set_query_param(&Text::from_lua(name, lua)?, None))?;
    module.add_fallible("setPath", |lua, path: Value| {
        let path = Text::from_lua(path, lua)?;
        edit_request(|state| {
            let target = format!("{}{}", percent_encode(&path, PATH), split_target(state.target()).1);
            state.edits.set_target(target)
        })
    })
}

fn add_response(module: &Module<'_>) -> Result<()> {
    module.add("getResponseHeader", |lua, name: Text| {
        state::with(|state| first_value(lua, &state.response_headers, &name))
    })?;
    module.add_fallible("setResponseHeader", |lua, (name, value): (Value, Value)| {
        let name = header_name(lua, name)?;
        let value = header_value(lua, &name, value)?;
        state::with(|state| CheckedHeaders(&mut state.response_headers).set(&name, &value)).map_err(refuse)
    })?;
    module.add_fallible("deleteResponseHeader", |lua, name: Value| {
        let name = header_name(lua, name)?;
        state::with(|state| CheckedHeaders(&mut state.response_headers).remove(&name)).map_err(refuse)
    })?;
    module.add_fallible("setResponseBody", |lua, body: Value| {
        if state::with(|state| state.is_streamed) {
            return Err(Error::runtime("the response is a stream, whose body can't be replaced"));
        }
        let body = body_of(lua, body)?;
        state::with(|state| state.new_response_body = Some(body));
        Ok(())
    })?;
    module.add_quick("getStatusCode", |_, ()| Ok(state::with(|state| state.status.as_u16())))?;
    module.add_fallible("setStatusCode", set_status)?;
    module.add_fallible("exit", |lua, status: Value| {
        // The script wants to stop the request, so it is stopped even if the status is none.
        state::with(|state| (state.has_exited, state.status) = (true, StatusCode::INTERNAL_SERVER_ERROR));
        set_status(lua, status)
    })
}

/// Fails the request when the script next pauses.
fn refuse(reason: impl ToString) -> Error {
    state::with(|state| Error::runtime(state.refused_edit.get_or_insert_with(|| reason.to_string())))
}

fn edit_request(edit: impl FnOnce(&mut State) -> std::result::Result<(), EditError>) -> Result<()> {
    let edited = state::with(|state| (!state.is_responding).then(|| edit(state)));
    edited.ok_or_else(|| Error::runtime("the request was sent already"))?.map_err(refuse)
}

fn header_name(lua: &Lua, name: Value) -> Result<HeaderName> {
    HeaderName::from_bytes(&Text::from_lua(name, lua)?).map_err(|_| refuse("the name of a header isn't a token"))
}

fn header_value(lua: &Lua, name: &HeaderName, value: Value) -> Result<HeaderValue> {
    let value = HeaderValue::from_bytes(Text::from_lua(value, lua)?.trim_ascii());
    value.map_err(|_| refuse(format!("the value of the header `{:.64}` has a control character", name.as_str())))
}

/// A body that isn't a string is refused: after a failed `json.encode` the unedited body would pass.
fn body_of(lua: &Lua, body: Value) -> Result<LuaString> {
    LuaString::from_lua(body, lua).map_err(|error| refuse(format!("the new body: {}", failure::message(&error))))
}

fn first_value(lua: &Lua, headers: &Headers, name: &[u8]) -> Result<Option<LuaString>> {
    let value = HeaderName::from_bytes(name).ok().and_then(|name| headers.get(name));
    value.map(|value| lua.create_string(value)).transpose()
}

fn set_status(lua: &Lua, status: Value) -> Result<()> {
    let status = final_status(u16::from_lua(status, lua).unwrap_or(0)).map_err(Error::runtime)?;
    state::with(|state| state.status = status);
    Ok(())
}

fn query_param(name: &[u8]) -> String {
    state::with(|state| {
        let (_, query) = state.target().split_once('?').unwrap_or_default();
        parse(query.as_bytes()).find(|(key, _)| key.as_bytes() == name).unwrap_or_default().1.into_owned()
    })
}

/// Replaces or removes all parameters of a name, and sorts the query by name.
fn set_query_param(name: &[u8], value: Option<&[u8]>) -> Result<()> {
    let name_of = |pair: &str| parse(pair.as_bytes()).next().unwrap_or_default().0.into_owned();
    edit_request(|state| {
        let (path, query) = state.target().split_once('?').unwrap_or((state.target(), ""));
        let kept = query.split('&').filter(|pair| !pair.is_empty() && name_of(pair).as_bytes() != name);
        // Some upstreams split at semicolons too, and would find the parameter inside another.
        let mut pairs: Vec<String> = kept.map(|pair| pair.replace(';', "%3B")).collect();
        pairs.extend(value.map(|value| byte_serialize(name).chain(["="]).chain(byte_serialize(value)).collect()));
        pairs.sort_by_cached_key(|pair| name_of(pair));
        let target = if pairs.is_empty() { path.to_owned() } else { format!("{path}?{}", pairs.join("&")) };
        state.edits.set_target(target)
    })?;
    meter::charge()
}
