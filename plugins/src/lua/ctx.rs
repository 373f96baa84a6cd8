//! `ctx` as lazy tables.
//!
//! Reading a member converts that member alone. Anything else, such as an assignment or `pairs`, first expands one
//! level into an ordinary table. The tables belong to one call, so nobody else sees what a script changes.

use std::{ffi::c_void, sync::Arc};

use base64::{Engine, prelude::BASE64_STANDARD};
use hashbrown::HashMap;
use mlua::{Error, Function, IntoLua, Lua, LuaString, Nil, Result, Table, Value};
use octelium_policy::{self as policy, Context, Request};

use super::{
    json::Json,
    meter,
    state::{self, State},
};

/// What a lazy table stands for.
#[derive(Clone)]
enum Node {
    Root,
    Request,
    Grpc,
    Llm,
    Mcp,
    A2a,
    Http,
    /// Apart from other maps, as one header is found without building the map.
    Headers,
    Map(Arc<policy::Map>),
    List(Arc<[policy::Value]>),
}

/// The lazy tables of one call. Tables and keys are found by their addresses, and held so that those stay theirs.
#[derive(Default)]
pub struct Tables {
    nodes: HashMap<*const c_void, (Node, Table)>,
    /// Members that are tables, by parent and key: a script gets the same table each time.
    children: HashMap<[*const c_void; 2], (Table, LuaString)>,
    outer: Option<Outer>,
    /// Whether the script has read the decoded path.
    pub has_shown_path: bool,
}

/// The tables on the way to `http`, which nearly every script takes. They hold nothing of a request until one of them is
/// expanded, so they serve the thread's next request too. `prelude.luau` goes from one to the next without a call.
struct Outer {
    is_grpc: bool,
    is_expanded: bool,
    /// From `ctx` downwards, each with its key in the one before.
    tables: Vec<(&'static str, Node, Table, *const c_void)>,
}

impl Tables {
    pub fn clear(&mut self) {
        self.nodes.clear();
        self.children.clear();
        self.has_shown_path = false;
        self.outer.take_if(|outer| outer.is_expanded);
    }

    fn node(&self, table: &Table) -> Option<Node> {
        let address = table.to_pointer();
        let outer = self.outer.iter().flat_map(|outer| &outer.tables).find(|(.., known)| *known == address);
        outer.map(|(_, node, ..)| node).or_else(|| self.nodes.get(&address).map(|(node, _)| node)).cloned()
    }

    fn outer(&self, key: &str) -> Value {
        let found = self.outer.iter().flat_map(|outer| &outer.tables).find(|(known, ..)| *known == key);
        found.map_or(Nil, |(_, _, table, _)| Value::Table(table.clone()))
    }
}

/// Makes the lazy tables of one VM.
pub struct Ctx {
    /// Their metatable.
    pub lazy: Table,
    pub json: Json,
}

impl Ctx {
    pub fn new(lua: &Lua) -> Result<Self> {
        Ok(Self { lazy: lua.create_table()?, json: Json::new(lua)? })
    }

    /// The argument of the hooks.
    pub fn root(&self, lua: &Lua, tables: &mut Tables, is_grpc: bool) -> Result<Value> {
        if tables.outer.as_ref().is_none_or(|outer| outer.is_grpc != is_grpc) {
            let mut outer = Outer { is_grpc, is_expanded: false, tables: Vec::new() };
            let way = [("ctx", Node::Root), ("request", Node::Request), ("grpc", Node::Grpc), ("http", Node::Http)];
            for (key, node) in way.into_iter().filter(|(key, _)| is_grpc || *key != "grpc") {
                let table = self.lazy_table(lua)?;
                if let Some((_, _, parent, _)) = outer.tables.last() {
                    self.lazy.raw_get::<Function>("link")?.call::<()>((parent, key, &table))?;
                }
                outer.tables.push((key, node, table.clone(), table.to_pointer()));
            }
            tables.outer = Some(outer);
        }
        Ok(tables.outer("ctx"))
    }

    fn lazy_table(&self, lua: &Lua) -> Result<Table> {
        let table = lua.create_table()?;
        table.set_metatable(Some(self.lazy.clone())).map(|()| table)
    }

    /// The `__index` of lazy tables.
    pub fn index(&self, lua: &Lua, table: &Table, key: Value) -> Result<Value> {
        // Luau calls a metamethod without an interrupt.
        meter::step(lua)?;
        match key {
            Value::String(key) => {
                self.build(lua, table, |builder, node, context| builder.child(table, node, key, context))
            }
            key => self.expand(lua, table).and_then(|()| table.raw_get(key)),
        }
    }

    /// Turns a lazy table into an ordinary one. Other tables stay as they are.
    pub fn expand(&self, lua: &Lua, table: &Table) -> Result<()> {
        let Some(metatable) = table.metatable() else { return Ok(()) };
        if metatable != self.lazy && metatable.raw_get::<Value>("__metatable")?.as_table() != Some(&self.lazy) {
            return Ok(());
        }
        self.build(lua, table, |builder, node, context| {
            if let (Node::Root | Node::Request | Node::Grpc | Node::Http, Some(outer)) =
                (node, &mut builder.tables.outer)
            {
                outer.is_expanded = true;
            }
            if let Node::List(items) = node {
                for item in items.iter() {
                    meter::step(lua)?;
                    table.raw_push(if matches!(item, policy::Value::Null) {
                        Value::NULL
                    } else {
                        builder.value(item)?
                    })?;
                }
                return table.set_metatable(Some(self.json.array.clone()));
            }
            for key in keys(node, context) {
                meter::step(lua)?;
                let key = lua.create_string(key)?;
                table.raw_set(key.clone(), builder.child(table, node, key, context)?)?;
            }
            table.set_metatable(None)
        })
    }

    fn build<T>(
        &self,
        lua: &Lua,
        table: &Table,
        work: impl FnOnce(&mut Builder<'_>, &Node, &Context<'_>) -> Result<T>,
    ) -> Result<T> {
        state::with(|State { snapshot, tables, .. }| {
            let node = tables.node(table).ok_or_else(|| Error::runtime("this table belongs to another request"))?;
            let builder = &mut Builder { lua, ctx: self, tables };
            meter::building(lua, || snapshot.with_script_context(|context| work(builder, &node, context)))
        })
    }
}

/// The keys that a node may have.
fn keys<'a>(node: &'a Node, context: &Context<'a>) -> Vec<&'a str> {
    let of_map = |map: &'a policy::Map| map.iter().map(|(key, _)| &**key).collect();
    match node {
        Node::Root => vec!["request", "session", "user", "groups", "device", "claims", "service", "namespace"],
        Node::Request => vec!["ip", "http", "grpc", "llm", "mcp", "a2a"],
        Node::A2a => vec!["method"],
        Node::Mcp => ["http"].into_iter().chain(policy::McpField::ALL.iter().map(|(name, _)| *name)).collect(),
        Node::Llm => ["http"].into_iter().chain(policy::LlmField::ALL.iter().map(|(name, _)| *name)).collect(),
        Node::Grpc => vec!["http", "service", "serviceFullName", "method", "package"],
        Node::Http => {
            let mut keys = vec!["method", "path", "uri", "host", "scheme", "protocol", "size"];
            keys.extend(["headers", "headersAll", "queryParams", "queryParamsAll"]);
            if context.request.is_some_and(Request::shows_body) {
                keys.extend(["body", "bodyMap"]);
            }
            keys
        }
        Node::Headers => match context.request.map(Request::headers) {
            Some(policy::Value::Map(map)) => of_map(map),
            _ => Vec::new(),
        },
        Node::Map(map) => of_map(map),
        Node::List(_) => Vec::new(),
    }
}

struct Builder<'a> {
    lua: &'a Lua,
    ctx: &'a Ctx,
    tables: &'a mut Tables,
}

impl Builder<'_> {
    fn table(&mut self, node: Node) -> Result<Value> {
        let table = self.ctx.lazy_table(self.lua)?;
        self.tables.nodes.insert(table.to_pointer(), (node, table.clone()));
        Ok(Value::Table(table))
    }

    fn child(&mut self, parent: &Table, node: &Node, key: LuaString, context: &Context<'_>) -> Result<Value> {
        let place = [parent.to_pointer(), key.to_pointer()];
        if let Some((table, _)) = self.tables.children.get(&place) {
            return Ok(Value::Table(table.clone()));
        }
        let value = key.to_str().map_or(Ok(Nil), |key| self.member(node, &key, context))?;
        if let Value::Table(table) = &value {
            self.tables.children.insert(place, (table.clone(), key));
        }
        Ok(value)
    }

    fn member(&mut self, node: &Node, key: &str, context: &Context<'_>) -> Result<Value> {
        let Some(request) = context.request else { return Ok(Nil) };
        let lua = self.lua;
        match (node, key, request.grpc()) {
            (Node::Root, "request", _) => Ok(self.tables.outer(key)),
            (Node::Root, ..) => self.subject(key, context),
            (Node::Request, "ip", _) => request.ip().into_lua(lua),
            (Node::Request, "grpc", Some(_)) => Ok(self.tables.outer(key)),
            (Node::Request, "llm", _) if request.llm(policy::LlmField::Protocol).is_ok() => self.table(Node::Llm),
            (Node::Request, "mcp", _) if request.mcp(policy::McpField::IsNotification).is_ok() => self.table(Node::Mcp),
            (Node::Request, "a2a", _) if request.a2a(policy::A2aField::Method).is_ok() => self.table(Node::A2a),
            (Node::Request, "http", None) | (Node::Grpc | Node::Llm | Node::Mcp, "http", _) => {
                Ok(self.tables.outer(key))
            }
            (Node::Mcp, ..) => {
                let value = policy::McpField::named(key).and_then(|field| request.mcp(field).ok());
                value.map_or(Ok(Nil), |value| self.value(&value))
            }
            (Node::A2a, "method", _) => {
                request.a2a(policy::A2aField::Method).map_or(Ok(Nil), |value| self.value(&value))
            }
            (Node::Llm, ..) => {
                let value = policy::LlmField::named(key).and_then(|field| request.llm(field).ok());
                value.map_or(Ok(Nil), |value| self.value(&value))
            }
            (Node::Grpc, "service", Some(grpc)) => grpc.service.into_lua(lua),
            (Node::Grpc, "serviceFullName", Some(grpc)) => grpc.service_full_name.into_lua(lua),
            (Node::Grpc, "method", Some(grpc)) => grpc.method.into_lua(lua),
            (Node::Grpc, "package", Some(grpc)) => grpc.package.into_lua(lua),
            (Node::Http, ..) => self.http(key, request),
            (Node::Headers, ..) if !key.bytes().any(|byte| byte.is_ascii_uppercase()) => {
                request.header(key).into_lua(lua)
            }
            (Node::Map(map), ..) => map.get(key).map_or(Ok(Nil), |value| self.value(value)),
            _ => Ok(Nil),
        }
    }

    fn subject(&mut self, key: &str, context: &Context<'_>) -> Result<Value> {
        let subject = match key {
            "session" => context.session,
            "user" => context.user,
            "groups" => context.groups,
            "device" => context.device,
            "claims" => context.claims,
            "service" => context.service,
            "namespace" => context.namespace,
            _ => None,
        };
        subject.map_or(Ok(Nil), |subject| self.value(context.value_of(subject)))
    }

    fn http(&mut self, key: &str, request: &dyn Request) -> Result<Value> {
        let lua = self.lua;
        match key {
            "method" => request.method().into_lua(lua),
            "path" => {
                self.tables.has_shown_path = true;
                request.path().into_lua(lua)
            }
            "uri" => request.uri().into_lua(lua),
            "host" => request.host().into_lua(lua),
            "scheme" => request.scheme().into_lua(lua),
            "protocol" => request.protocol().into_lua(lua),
            "size" => request.size().into_lua(lua),
            "headers" => self.table(Node::Headers),
            "headersAll" => self.value(request.headers_all()),
            "queryParams" => self.value(request.query_params()),
            "queryParamsAll" => self.value(request.query_params_all()),
            // A body that wasn't read must not pass for none.
            "body" | "bodyMap" if !request.shows_body() => {
                Err(Error::runtime("the body isn't in `ctx`; use octelium.req.getRequestBody()"))
            }
            "body" => request.body().map(|body| BASE64_STANDARD.encode(body)).into_lua(lua),
            "bodyMap" => match (request.body_map(), request.body()) {
                // Large prompts and forms come parsed.
                (Some(map), _) => self.value(map),
                (None, Some(body)) if body.trim_ascii_start().starts_with(b"{") => {
                    Ok(self.ctx.json.decode(lua, &lua.create_string(body)?)?.unwrap_or(Nil))
                }
                _ => Ok(Nil),
            },
            _ => Ok(Nil),
        }
    }

    fn value(&mut self, value: &policy::Value) -> Result<Value> {
        match value {
            policy::Value::Bool(value) => Ok(Value::Boolean(*value)),
            policy::Value::Int(number) => number.into_lua(self.lua),
            policy::Value::UInt(number) => number.into_lua(self.lua),
            policy::Value::Double(number) => Ok(Value::Number(*number)),
            policy::Value::String(text) => (&**text).into_lua(self.lua),
            policy::Value::List(items) => self.table(Node::List(items.clone())),
            policy::Value::Map(map) => self.table(Node::Map(map.clone())),
            other => other.to_json().as_str().into_lua(self.lua),
        }
    }
}
