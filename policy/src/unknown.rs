//! The parts of `ctx` that aren't known, as of a request of which there is only a record.

use std::cell::RefCell;

use crate::{
    LlmField, McpField, OpenApiField, Request,
    access::{Access, CtxNode, GrpcField, HttpField, SubjectKind, Via},
};

/// Reading one of its parts fails with [`EvalError::Unknown`](crate::EvalError::Unknown), and is noted.
#[derive(Debug, Default)]
pub struct Unknown {
    parts: Vec<&'static str>,
    met: RefCell<Vec<&'static str>>,
}

impl Unknown {
    /// `parts`: `request`, `address`, `transport`, `host`, `path`, `query`, `parameters`, `size`, `body`, `session`, `device`, `claims`,
    /// `others` for the remaining resources, `route` for the method and an operation's path and tags, members of `ctx.request.llm` and
    /// `ctx.request.mcp`, and `headers`, which stands for those that the request doesn't have. `ctx.api` has three parts:
    /// `api.verb` with the kind, `api.name` with the Namespace, and `api.resource` with the old one.
    ///
    /// Wider parts are `http`, `grpc`, `llm`, `mcp`, `a2a` and `openapi` of the request, `grpc.method` for all of a call but its package,
    /// `user` with its Groups, `profile` for what a provider tells of a new User, `service` with its Namespace, `upstream` and `time`.
    /// `marks` is a part of `session`, and `llm.call` is all of `llm` but the model. With `llm.ending` beside `llm`, selectors know how
    /// the model's name begins.
    pub fn new(parts: Vec<&'static str>) -> Self {
        Self { parts, met: RefCell::default() }
    }

    /// The parts that were read since the last call, each once.
    pub fn take_met(&self) -> Vec<&'static str> {
        self.met.take()
    }

    #[cold]
    pub(crate) fn hides(&self, access: &Access, request: Option<&dyn Request>) -> bool {
        let name = match access {
            Access::Ip => Some("address"),
            Access::Header(_, name) => request.and_then(|request| request.header(name)).is_none().then_some("headers"),
            Access::Http(_, HttpField::Uri) if self.parts.contains(&"path") => Some("path"),
            Access::Http(_, HttpField::Headers | HttpField::HeadersAll) => Some("headers"),
            Access::Http(_, HttpField::Uri | HttpField::QueryParams | HttpField::QueryParamsAll)
            | Access::QueryParam(..) => Some("query"),
            Access::Http(_, HttpField::Path) => Some("path"),
            Access::OpenApi(OpenApiField::Parameters) => Some("parameters"),
            Access::Http(_, HttpField::Scheme | HttpField::Protocol) => Some("transport"),
            Access::Http(_, HttpField::Host) => Some("host"),
            Access::Http(_, HttpField::Size) => Some("size"),
            Access::Http(_, HttpField::Body | HttpField::BodyMap) => Some("body"),
            Access::Llm(field) => LlmField::ALL.iter().find(|(_, one)| one == field).map(|(name, _)| *name),
            Access::Mcp(field) => McpField::ALL.iter().find(|(_, one)| one == field).map(|(name, _)| *name),
            Access::Subject(SubjectKind::Session, _) => Some("session"),
            Access::Subject(SubjectKind::Device, _) => Some("device"),
            Access::Subject(SubjectKind::Claims, _) => Some("claims"),
            Access::Subject(SubjectKind::Api, path) => Some(match path.first().map(|member| &**member) {
                Some("verb" | "kind") => "api.verb",
                Some("name" | "namespace") => "api.name",
                _ => "api.resource",
            }),
            Access::Subject(..) => Some("others"),
            Access::Http(_, HttpField::Method) | Access::OpenApi(OpenApiField::Tags | OpenApiField::Route) => {
                Some("route")
            }
            Access::Whole(_) => self.parts.iter().copied().find(|part| !part.starts_with("api.")),
            _ => None,
        };
        let mut names = access.reads().request.then_some("request").into_iter().chain(name);
        names.any(|name| self.meets(name)) || wider_parts(access).iter().any(|name| self.meets(name))
    }

    /// Whether it is unknown if the request has this node.
    #[cold]
    pub(crate) fn hides_presence(&self, node: CtxNode) -> bool {
        match node {
            CtxNode::Ctx | CtxNode::Request => false,
            CtxNode::Grpc | CtxNode::Http(Via::Http | Via::Grpc) => self.meets("grpc"),
            CtxNode::Llm | CtxNode::Http(Via::Llm) => self.meets("llm"),
            CtxNode::Mcp | CtxNode::Http(Via::Mcp) => self.meets("mcp"),
            CtxNode::A2a => self.meets("a2a"),
            CtxNode::OpenApi => self.meets("openapi"),
        }
    }

    pub(crate) fn has(&self, name: &'static str) -> bool {
        self.parts.contains(&name)
    }

    /// Whether this part is unknown. Then it is noted.
    pub(crate) fn meets(&self, name: &'static str) -> bool {
        if !self.has(name) {
            return false;
        }
        let mut met = self.met.borrow_mut();
        if !met.contains(&name) {
            met.push(name);
        }
        true
    }
}

fn wider_parts(access: &Access) -> &'static [&'static str] {
    match access {
        Access::Http(via, _) | Access::Header(via, _) | Access::QueryParam(via, _) => match via {
            Via::Http => &["http"],
            Via::Grpc => &["grpc", "grpc.method"],
            Via::Llm => &["llm", "llm.call"],
            Via::Mcp => &["mcp"],
        },
        Access::Grpc(GrpcField::Package) => &["grpc"],
        Access::Grpc(_) => &["grpc", "grpc.method"],
        Access::Llm(LlmField::Model | LlmField::ProviderModels) => &["llm"],
        Access::Llm(_) => &["llm", "llm.call"],
        Access::Mcp(_) => &["mcp"],
        Access::A2a(_) => &["a2a"],
        Access::OpenApi(_) => &["openapi"],
        Access::Subject(SubjectKind::User, path) => match path.get(1).map(|name| &**name) {
            Some("uid" | "labels" | "tags" | "annotations" | "type" | "groups" | "attrs") => &["user"],
            _ => &["user", "profile"],
        },
        Access::Subject(SubjectKind::Groups | SubjectKind::Teams, _) => &["user"],
        Access::Subject(SubjectKind::Service | SubjectKind::Namespace, _) => &["service"],
        Access::Subject(SubjectKind::Session, path) if crate::marks::is_read_by(path) => &["marks"],
        Access::Subject(SubjectKind::Upstream, _) => &["upstream"],
        _ => &[],
    }
}
