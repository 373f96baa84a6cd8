//! The static types of expressions, and the schema of `ctx`.

use std::fmt;

use octelium_api::{core, descriptor};
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use crate::access::{
    A2aField, Access, CtxNode, GrpcField, HttpField, LlmField, McpField, OpenApiField, SubjectKind, Via,
};

/// The static type of an expression.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Ty {
    /// Any type, known only when it is evaluated.
    Dyn,
    Null,
    Bool,
    Int,
    UInt,
    Double,
    String,
    Bytes,
    Timestamp,
    Duration,
    Type,
    /// A string that is the name of one of the enum's values.
    Enum(EnumDescriptor),
    List(Box<Ty>),
    /// Keys are strings.
    Map(Box<Ty>),
    Message(MessageDescriptor),
    /// An inner node of `ctx`.
    Node(CtxNode),
}

impl Ty {
    pub(crate) fn list(of: Ty) -> Self {
        Self::List(Box::new(of))
    }

    pub(crate) fn map(of: Ty) -> Self {
        Self::Map(Box::new(of))
    }

    pub(crate) fn is_dyn(&self) -> bool {
        matches!(self, Self::Dyn)
    }

    pub(crate) fn is_number(&self) -> bool {
        matches!(self, Self::Int | Self::UInt | Self::Double)
    }

    /// Whether it is a map when evaluated.
    pub(crate) fn is_map(&self) -> bool {
        matches!(self, Self::Map(_) | Self::Message(_) | Self::Node(_))
    }

    /// Whether values of the two types could ever be equal.
    pub(crate) fn comparable(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Dyn, _) | (_, Self::Dyn) => true,
            (Self::Enum(_), other) | (other, Self::Enum(_)) => matches!(other, Self::String | Self::Enum(_)),
            (Self::List(a), Self::List(b)) | (Self::Map(a), Self::Map(b)) => a.comparable(b),
            _ => self == other || self.is_number() && other.is_number() || self.is_map() && other.is_map(),
        }
    }

    /// The type of a value that has one of the two types.
    pub(crate) fn or(self, other: Self) -> Self {
        if self == other { self } else { Self::Dyn }
    }

    /// The type of a field's value.
    pub(crate) fn of_field(field: &FieldDescriptor) -> Self {
        match field.kind() {
            Kind::Message(entry) if field.is_map() => Self::map(Self::of_kind(entry.map_entry_value_field().kind())),
            kind if field.is_list() => Self::list(Self::of_kind(kind)),
            kind => Self::of_kind(kind),
        }
    }

    fn of_kind(kind: Kind) -> Self {
        match kind {
            Kind::Bool => Self::Bool,
            Kind::Double | Kind::Float => Self::Double,
            Kind::String | Kind::Bytes => Self::String,
            Kind::Enum(of) => Self::Enum(of),
            Kind::Message(message) => match message.full_name() {
                "google.protobuf.Timestamp" => Self::String,
                "google.protobuf.Struct" => Self::map(Self::Dyn),
                "google.protobuf.ListValue" => Self::list(Self::Dyn),
                "google.protobuf.Value" => Self::Dyn,
                _ => Self::Message(message),
            },
            _ => Self::Int,
        }
    }
}

impl fmt::Display for Ty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dyn => f.write_str("dyn"),
            Self::Null => f.write_str("null"),
            Self::Bool => f.write_str("bool"),
            Self::Int => f.write_str("int"),
            Self::UInt => f.write_str("uint"),
            Self::Double => f.write_str("double"),
            Self::String | Self::Enum(_) => f.write_str("string"),
            Self::Bytes => f.write_str("bytes"),
            Self::Timestamp => f.write_str("timestamp"),
            Self::Duration => f.write_str("duration"),
            Self::Type => f.write_str("type"),
            Self::List(of) => write!(f, "list({of})"),
            Self::Map(of) => write!(f, "map(string, {of})"),
            Self::Message(message) => f.write_str(message.name()),
            Self::Node(node) => f.write_str(node.name()),
        }
    }
}

/// A child of a [`CtxNode`].
pub(crate) enum Child {
    Node(CtxNode),
    Subject(SubjectKind, Ty),
    Ip,
    Http(Via, HttpField, Ty),
    Grpc(GrpcField),
    Llm(LlmField, Ty),
    Mcp(McpField, Ty),
    A2a(A2aField),
    OpenApi(OpenApiField, Ty),
    /// A member of the API that no supported request has.
    Absent(Ty),
}

impl Child {
    /// How it is read, and its type.
    pub(crate) fn access(self) -> (Access, Ty) {
        match self {
            Self::Node(node) => (Access::Whole(node), Ty::Node(node)),
            Self::Subject(which, ty) => (Access::Subject(which, Vec::new()), ty),
            Self::Ip => (Access::Ip, Ty::String),
            Self::Http(via, field, ty) => (Access::Http(via, field), ty),
            Self::Grpc(field) => (Access::Grpc(field), Ty::String),
            Self::Llm(field, ty) => (Access::Llm(field), ty),
            Self::Mcp(field, ty) => (Access::Mcp(field), ty),
            Self::A2a(field) => (Access::A2a(field), Ty::String),
            Self::OpenApi(field, ty) => (Access::OpenApi(field), ty),
            Self::Absent(ty) => (Access::Absent, ty),
        }
    }
}

/// The child `name` of `node`, if there is one.
pub(crate) fn child(node: CtxNode, name: &str) -> Option<Child> {
    match node {
        CtxNode::Ctx => Some(match name {
            "request" => Child::Node(CtxNode::Request),
            "session" => Child::Subject(SubjectKind::Session, message::<core::Session>()),
            "user" => Child::Subject(SubjectKind::User, message::<core::User>()),
            "groups" => Child::Subject(SubjectKind::Groups, Ty::list(message::<core::Group>())),
            "teams" => Child::Subject(SubjectKind::Teams, Ty::list(Ty::String)),
            "device" => Child::Subject(SubjectKind::Device, message::<core::Device>()),
            "claims" => Child::Subject(SubjectKind::Claims, Ty::map(Ty::Dyn)),
            "service" => Child::Subject(SubjectKind::Service, message::<core::Service>()),
            "namespace" => Child::Subject(SubjectKind::Namespace, message::<core::Namespace>()),
            "upstream" => Child::Subject(SubjectKind::Upstream, message::<core::request_context::Upstream>()),
            "api" => Child::Subject(SubjectKind::Api, message::<core::request_context::Api>()),
            _ => return None,
        }),
        CtxNode::Request => match name {
            "ip" => Some(Child::Ip),
            "http" => Some(Child::Node(CtxNode::Http(Via::Http))),
            "grpc" => Some(Child::Node(CtxNode::Grpc)),
            "llm" => Some(Child::Node(CtxNode::Llm)),
            "mcp" => Some(Child::Node(CtxNode::Mcp)),
            "a2a" => Some(Child::Node(CtxNode::A2a)),
            "openapi" => Some(Child::Node(CtxNode::OpenApi)),
            _ => request_message().get_field_by_name(name).map(|field| Child::Absent(Ty::of_field(&field))),
        },
        CtxNode::Http(via) => HttpField::named(name).map(|field| Child::Http(via, field, http_type(field))),
        CtxNode::Grpc => match name {
            "http" => Some(Child::Node(CtxNode::Http(Via::Grpc))),
            _ => GrpcField::named(name).map(Child::Grpc),
        },
        CtxNode::Mcp => match name {
            "http" => Some(Child::Node(CtxNode::Http(Via::Mcp))),
            _ => Some(Child::Mcp(McpField::named(name)?, Ty::of_field(&mcp_message().get_field_by_name(name)?))),
        },
        CtxNode::A2a => A2aField::named(name).map(Child::A2a),
        CtxNode::OpenApi => {
            let declared = descriptor::message::<core::request_context::request::OpenApi>().get_field_by_name(name)?;
            Some(Child::OpenApi(OpenApiField::named(name)?, Ty::of_field(&declared)))
        }
        CtxNode::Llm => match name {
            "http" => Some(Child::Node(CtxNode::Http(Via::Llm))),
            _ => Some(Child::Llm(LlmField::named(name)?, Ty::of_field(&llm_message().get_field_by_name(name)?))),
        },
    }
}

/// The names of all children of `node`.
pub(crate) fn children(node: CtxNode) -> Vec<String> {
    let names: &[&str] = match node {
        CtxNode::Ctx => &[
            "request",
            "session",
            "user",
            "groups",
            "teams",
            "device",
            "claims",
            "service",
            "namespace",
            "upstream",
            "api",
        ],
        CtxNode::Request => return request_message().fields().map(|field| field.name().to_owned()).collect(),
        CtxNode::Http(_) => return HttpField::ALL.iter().map(|(name, _)| (*name).to_owned()).collect(),
        CtxNode::Llm => return llm_message().fields().map(|field| field.name().to_owned()).collect(),
        CtxNode::Mcp => return mcp_message().fields().map(|field| field.name().to_owned()).collect(),
        CtxNode::OpenApi => return OpenApiField::ALL.iter().map(|(name, _)| (*name).to_owned()).collect(),
        CtxNode::A2a => &["method"],
        CtxNode::Grpc => &["http", "method", "service", "serviceFullName", "package"],
    };
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn http_type(field: HttpField) -> Ty {
    match field {
        HttpField::Size => Ty::Int,
        HttpField::Headers | HttpField::QueryParams => Ty::map(Ty::String),
        HttpField::HeadersAll | HttpField::QueryParamsAll => Ty::map(Ty::list(Ty::String)),
        HttpField::BodyMap => Ty::map(Ty::Dyn),
        _ => Ty::String,
    }
}

fn message<M: prost_reflect::prost::Name>() -> Ty {
    Ty::Message(descriptor::message::<M>())
}

fn llm_message() -> MessageDescriptor {
    descriptor::message::<core::request_context::request::Llm>()
}

fn mcp_message() -> MessageDescriptor {
    descriptor::message::<core::request_context::request::Mcp>()
}

fn request_message() -> MessageDescriptor {
    descriptor::message::<core::request_context::Request>()
}
