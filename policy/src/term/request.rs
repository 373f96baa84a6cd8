//! Which requests a requirement binds.

use std::sync::LazyLock;

use octelium_api::name::API_SERVICE;

use crate::{
    A2aField, Budget, EvalError, Grpc, LlmField, McpField, Value,
    access::{Access, CtxNode, GrpcField, HttpField, Input, SubjectKind, Via},
    condition,
    eval::Interpreter,
    expr::Expr,
    value::View,
};

/// The methods of MCP that change nothing at a server. A message without one is a response, or opens or ends a session.
const MCP_READS: [&str; 15] = [
    "",
    "initialize",
    "ping",
    "server/discover",
    "tools/list",
    "prompts/list",
    "prompts/get",
    "resources/list",
    "resources/templates/list",
    "resources/read",
    "resources/subscribe",
    "resources/unsubscribe",
    "subscriptions/listen",
    "completion/complete",
    "logging/setLevel",
];

/// The methods of A2A that change nothing at an agent, although they are sent with `POST`.
const A2A_READS: [&str; 4] = ["GetTask", "ListTasks", "SubscribeToTask", "GetExtendedAgentCard"];

/// The members of a request to the batch API of Git LFS. A server in Go would also take `Operation` for the first.
const LFS_MEMBERS: [&str; 5] = ["operation", "objects", "transfers", "ref", "hash_algo"];

static SERVICE_NAME: LazyLock<Access> =
    LazyLock::new(|| Access::Subject(SubjectKind::Service, vec!["metadata".into(), "name".into()]));

/// With it, a `GET` opens a connection for any message.
static WEBSOCKET: LazyLock<Access> = LazyLock::new(|| Access::Header(Via::Http, "sec-websocket-version".into()));
static OVERRIDES: LazyLock<Vec<Access>> = LazyLock::new(|| {
    let headers = ["x-http-method-override", "x-http-method", "x-method-override"];
    let headers = headers.into_iter().map(|name| Access::Header(Via::Http, name.into()));
    headers.chain([Access::QueryParam(Via::Http, "_method".into())]).collect()
});
static CONTENT_TYPE: LazyLock<Access> = LazyLock::new(|| Access::Header(Via::Http, "content-type".into()));
static UPGRADE: LazyLock<Access> = LazyLock::new(|| Access::Header(Via::Http, "upgrade".into()));

/// Whether the text is there, and passes the test.
fn is(access: &Access, input: Input<'_>, budget: &mut Budget, test: fn(&str) -> bool) -> Result<bool, EvalError> {
    match input.read(access, budget) {
        Ok(value) => Ok(matches!(value.view(), View::Str(text) if test(text))),
        Err(EvalError::Missing) => Ok(false),
        Err(error) => Err(error),
    }
}

pub(super) fn is_to_api(input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
    is(&SERVICE_NAME, input, budget, |name| name == API_SERVICE)
}

pub(super) fn writes(input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
    if input.has(&Access::Whole(CtxNode::Mcp), budget)? {
        return mcp_writes(input, budget);
    }
    if is_to_api(input, budget)? {
        let changes = |method: &str| {
            // A task has its parent's requirements.
            let is_about_task = matches!(method, "CreateTask" | "EndTask");
            !is_about_task && !["Get", "List", "Wait"].iter().any(|verb| method.starts_with(verb))
        };
        return Ok(is(&Access::Grpc(GrpcField::Package), input, budget, |it| Grpc::ADMINISTRATIVE.contains(&it))?
            && is(&Access::Grpc(GrpcField::Method), input, budget, changes)?);
    }
    let is_inference = |operation: &str| !operation.starts_with("MANAGE_") && operation != "OPERATION_UNSET";
    // Creating these counts as generation, but has the provider keep something for a fee.
    let is_storage = |route: &str| matches!(route, "CACHES" | "CONTAINERS");
    if is(&Access::Llm(LlmField::Operation), input, budget, is_inference)?
        && !is(&Access::Llm(LlmField::Route), input, budget, is_storage)?
    {
        return Ok(false);
    }
    if is(&Access::A2a(A2aField::Method), input, budget, |method| A2A_READS.contains(&method))? {
        return Ok(false);
    }

    // A gRPC call has no such method, and nothing tells whether it only reads.
    let is_safe = |method: &str| matches!(method, "GET" | "HEAD" | "OPTIONS");
    Ok(!is(&Access::Http(Via::Http, HttpField::Method), input, budget, is_safe)? || is_disguised(input, budget)?)
}

pub(super) fn is_git_fetch(input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
    Ok(is(&Access::Http(Via::Http, HttpField::Method), input, budget, |method| method == "POST")?
        && (is_upload_pack(input, budget)? || is_lfs_download(input, budget)?)
        && !is_disguised(input, budget)?)
}

fn is_upload_pack(input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
    let is_endpoint = |uri: &str| uri.ends_with("/git-upload-pack") && !uri.contains(['?', ';']);
    Ok(is(&Access::Http(Via::Http, HttpField::Uri), input, budget, is_endpoint)?
        && is(&CONTENT_TYPE, input, budget, |name| name == "application/x-git-upload-pack-request")?)
}

/// Only the body tells a download from an upload: <https://github.com/git-lfs/git-lfs/blob/main/docs/api/batch.md>.
fn is_lfs_download(input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
    let is_endpoint = |uri: &str| uri.ends_with("/info/lfs/objects/batch") && !uri.contains(['?', ';']);
    let is_lfs = |name: &str| name.strip_suffix("; charset=utf-8").unwrap_or(name) == "application/vnd.git-lfs+json";
    if !is(&Access::Http(Via::Http, HttpField::Uri), input, budget, is_endpoint)?
        || !is(&CONTENT_TYPE, input, budget, is_lfs)?
    {
        return Ok(false);
    }

    let body = match input.read(&Access::Http(Via::Http, HttpField::BodyMap), budget) {
        Err(EvalError::Missing | EvalError::Unread) => return Ok(false),
        body => body?,
    };
    let View::Map(members) = body.view() else { return Ok(false) };
    let is_download = matches!(members.get("operation"), Some(Value::String(name)) if &**name == "download");
    Ok(is_download && members.iter().all(|(name, _)| LFS_MEMBERS.contains(&&**name)))
}

/// Whether some servers take it for another method than its own.
pub(super) fn overrides_method(input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
    condition::find(OVERRIDES.iter(), true, budget, |access, budget| input.has(access, budget))
}

pub(super) fn is_disguised(input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
    // Java's client offers `h2c` with each request, and the gateway never accepts it.
    Ok(is(&UPGRADE, input, budget, |protocol| protocol != "h2c")?
        || input.has(&WEBSOCKET, budget)?
        || overrides_method(input, budget)?)
}

fn mcp_writes(input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
    let method = Access::Mcp(McpField::Method);
    if is(&method, input, budget, |method| method == "tools/call")? {
        let hints = input.read(&Access::Mcp(McpField::Annotations), budget)?;
        return Ok(!matches!(hints.view(), View::Map(hints) if hints.get("readOnlyHint") == Some(&Value::Bool(true))));
    }
    // A task of MCP follows from a call that was allowed.
    is(&method, input, budget, |it| {
        !(MCP_READS.contains(&it) || it.starts_with("notifications/") || it.starts_with("tasks/"))
    })
}

/// Whether `expr` may have the result `wanted`. A term that fails may, unless it is about another kind of request.
pub(super) fn applies<'a>(
    expr: &'a Expr,
    wanted: bool,
    input: Input<'a>,
    budget: &mut Budget,
) -> Result<bool, EvalError> {
    match expr {
        Expr::Not(inner) => applies(inner, !wanted, input, budget),
        Expr::And(terms) | Expr::Or(terms) => {
            let one_suffices = matches!(expr, Expr::Or(_)) == wanted;
            let found =
                condition::find(terms.iter(), one_suffices, budget, |it, budget| applies(it, wanted, input, budget))?;
            Ok(found == one_suffices)
        }
        _ => {
            let result = Interpreter::new(input, budget).test(expr);
            match result {
                Ok(holds) => Ok(holds == wanted),
                Err(error @ (EvalError::Budget | EvalError::Unknown)) => Err(error),
                Err(EvalError::Missing) if matches!(expr, Expr::Has(_)) => Ok(!wanted),
                // `!(ctx.request.mcp.tool == "find")` is an exception for one tool, and other requests aren't that tool.
                Err(EvalError::Missing) if expr.needs(&|access| is_of_other_kind(access, input)) => Ok(!wanted),
                Err(_) => Ok(true),
            }
        }
    }
}

/// Whether no request of this kind has the value, so that its caller hasn't left it out.
fn is_of_other_kind(access: &Access, input: Input<'_>) -> bool {
    let lacks = |node| input.has(&Access::Whole(node), &mut Budget::new()) == Ok(false);
    let lacks_method = |test| is(&Access::Mcp(McpField::Method), input, &mut Budget::new(), test) == Ok(false);
    match access {
        Access::Mcp(McpField::Arguments) => lacks_method(|method| matches!(method, "tools/call" | "prompts/get")),
        Access::Mcp(McpField::Annotations) => lacks_method(|method| method == "tools/call"),
        Access::Mcp(_) => lacks(CtxNode::Mcp),
        Access::Llm(_) => lacks(CtxNode::Llm),
        Access::Grpc(_) => lacks(CtxNode::Grpc),
        Access::A2a(_) => lacks(CtxNode::A2a),
        Access::OpenApi(_) => lacks(CtxNode::OpenApi),
        Access::Http(via, _) | Access::Header(via, _) | Access::QueryParam(via, _) => match via {
            // A gRPC call has a path and headers too, which the requirement may have meant.
            Via::Http => is_to_api(input, &mut Budget::new()) == Ok(true),
            _ => lacks(CtxNode::Http(*via)),
        },
        Access::Whole(node) => lacks(*node),
        Access::Ip | Access::Subject(..) | Access::Attrs(_) | Access::Absent => false,
    }
}
