//! The module `octelium.req`: reads and edits the request and its response.
//!
//! A function returns a string if an argument has the wrong type. An edit that the gateway refuses fails the request:
//! scripts seldom look at the result, and would go on as if it had been made.

use http::{HeaderName, HeaderValue, StatusCode};
use mlua::{Error, FromLua, Lua, LuaString, Result, Table, Value};
use octelium_http::Headers;

use super::{Module, Text, target};
use crate::{
    CheckedHeaders, EditError,
    edits::EDITED_BYTES_MAX,
    final_status,
    lua::{
        failure, meter,
        state::{self, State},
    },
    path::split_target,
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
    module.add("getRequestHeaderValues", |lua, name: Text| {
        state::with(|state| all_values(lua, &state.edits.applied(state.snapshot.head().headers), &name))
    })?;
    module.add_fallible("addRequestHeader", |lua, (name, value): (Value, Value)| {
        let name = header_name(lua, name)?;
        let value = header_value(lua, &name, value)?;
        edit_request(|state| state.edits.append(name, value))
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
        let value = |name: Text| state::with(|state| target::query_param(state.target(), &name));
        Ok(Text::from_lua(name, lua).map_or_else(|error| failure::message(&error), value))
    })?;
    module.add_fallible("setQueryParam", |lua, (name, value): (Value, Value)| {
        let value = Text::from_lua(value, lua);
        set_query_param(&Text::from_lua(name, lua)?, value.as_deref().ok()).and(value.map(drop))
    })?;
    module.add_fallible("deleteQueryParam", |lua, name: Value| set_query_param(&Text::from_lua(name, lua)?, None))?;
    module.add_fallible("setPath", |lua, path: Value| {
        let path = Text::from_lua(path, lua)?;
        edit_request(|state| {
            if path.len() > EDITED_BYTES_MAX {
                return Err(EditError::TooMuch);
            }
            // The caller has no say in the spelling of a path that can't have been made from its own.
            let original = if state.tables.has_shown_path { split_target(state.snapshot.head().target).0 } else { "" };
            let path = target::escape_path(&path, original);
            set_raw_path(state, &path)
        })?;
        meter::charge()
    })?;
    module.add("getRawPath", |lua, ()| state::with(|state| lua.create_string(split_target(state.target()).0)))?;
    module.add_fallible("setRawPath", |lua, path: Value| {
        let path = Text::from_lua(path, lua)?;
        edit_request(|state| set_raw_path(state, &path.lossy()))
    })
}

fn add_response(module: &Module<'_>) -> Result<()> {
    module.add("getResponseHeader", |lua, name: Text| {
        state::with(|state| first_value(lua, &state.response_headers, &name))
    })?;
    module.add("getResponseHeaderValues", |lua, name: Text| {
        state::with(|state| all_values(lua, &state.response_headers, &name))
    })?;
    module.add_fallible("addResponseHeader", |lua, (name, value): (Value, Value)| {
        let name = header_name(lua, name)?;
        let value = header_value(lua, &name, value)?;
        state::with(|state| CheckedHeaders(&mut state.response_headers).append(&name, &value)).map_err(refuse)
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

fn all_values(lua: &Lua, headers: &Headers, name: &[u8]) -> Result<Table> {
    let values = lua.create_table()?;
    for (_, value) in headers.iter().filter(|(found, _)| found.eq_ignore_ascii_case(name)) {
        values.raw_push(lua.create_string(value)?)?;
    }
    Ok(values)
}

fn set_status(lua: &Lua, status: Value) -> Result<()> {
    let status = final_status(u16::from_lua(status, lua).unwrap_or(0)).map_err(Error::runtime)?;
    state::with(|state| state.status = status);
    Ok(())
}

fn set_raw_path(state: &mut State, path: &str) -> std::result::Result<(), EditError> {
    if path.contains('?') {
        return Err(EditError::Target);
    }
    let target = format!("{path}{}", split_target(state.target()).1);
    state.edits.set_target(target)
}

fn set_query_param(name: &[u8], value: Option<&[u8]>) -> Result<()> {
    edit_request(|state| {
        let target = target::with_query_param(state.target(), name, value);
        state.edits.set_target(target)
    })?;
    meter::charge()
}
