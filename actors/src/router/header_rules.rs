//! Edits of headers, compiled: names and fixed values are made once, expressions are ready to run.

use std::sync::Arc;

use http::{HeaderName, HeaderValue};
use octelium_api::{
    core::service::spec::config::http::{Header, header},
    login::IDENTITY_HEADER,
    validate::Violation,
};
use octelium_policy::{Expression, Reads};
use smallvec::SmallVec;

/// The `header` block of a configuration. Laid out as [`super::Route`] is.
#[derive(Debug, Default)]
#[repr(C)]
pub struct HeaderRules {
    /// On responses to the caller.
    pub response: HeaderEdits,
    /// On requests to the upstream.
    pub request: HeaderEdits,
    /// The `Host` that the upstream gets.
    pub host: Host,
    /// What the upstream learns about where the request came from.
    pub forwarded: Forwarded,
    /// What happens to the caller's own `Authorization`.
    pub authorization: Authorization,
    /// Whether the upstream's own address stays in responses.
    pub keeps_addresses: bool,
    /// See [`super::EffectiveConfig::translates_requests`].
    pub translates_requests: Option<bool>,
    /// Whether a trusted proxy tells the host and port that the caller used.
    pub uses_forwarded_host: bool,
    /// Whether there are expressions, or an identity token: the headers differ between callers.
    pub has_evals: bool,
    /// What the expressions read.
    pub reads: Reads,
    /// The token that names the caller to the upstream.
    pub identity_token: Option<Arc<IdentityToken>>,
}

impl super::EffectiveConfig {
    /// Whether its upstream gets its own address in place of the Service's, in `Origin` and similar headers.
    #[inline]
    pub fn translates_requests(&self, route: &super::Route) -> bool {
        self.headers.as_ref().and_then(|rules| rules.translates_requests).unwrap_or_else(|| {
            let is_plain = route.llm.is_none() && route.mcp.is_none() && route.a2a.is_none();
            route.edition.translates_requests() && !route.is_transparent && is_plain
        })
    }
}

/// The `identityToken` block.
#[derive(Debug)]
pub struct IdentityToken {
    /// Where the token goes.
    pub header: HeaderName,
    /// The Groups that it may name.
    pub groups: Vec<String>,
}

/// Additions come first, then removals.
#[derive(Debug, Default)]
pub struct HeaderEdits {
    /// Set or appended, in this order.
    pub add: SmallVec<AddHeader, 1>,
    /// Headers that are removed.
    pub remove: Box<[HeaderName]>,
}

/// A header that is set or appended.
#[derive(Debug)]
pub struct AddHeader {
    /// The line as it is sent: name, colon, one space, value, line end. Without a value where an expression makes it.
    line: Box<str>,
    name_length: usize,
    /// The expression that makes the value; `None`: the value is fixed.
    pub eval: Option<Box<Expression>>,
    /// Whether it is added to existing headers of this name instead of replacing them.
    pub append: bool,
    /// Whether the value is the request's ID.
    pub is_request_id: bool,
    /// Whether an empty result of the expression adds nothing.
    pub omits_empty: bool,
    /// Whether it then removes nothing either.
    pub keeps_if_empty: bool,
    /// The statuses of the responses that get it. Empty for all.
    pub statuses: Box<[i32]>,
}

impl AddHeader {
    /// A header that is set to `value` as it is, which can stand in one.
    fn fixed(name: &HeaderName, value: &str, rule: &header::KeyValue) -> Self {
        Self {
            line: format!("{name}: {value}\r\n").into(),
            name_length: name.as_str().len(),
            eval: None,
            append: rule.append,
            is_request_id: false,
            omits_empty: rule.omit_if_empty || rule.keep_if_empty,
            keeps_if_empty: rule.keep_if_empty,
            statuses: rule.status_codes.as_slice().into(),
        }
    }

    /// Its name, in lower case.
    pub fn name(&self) -> &str {
        self.line.get(..self.name_length).unwrap_or_default()
    }

    /// The whole line as it is sent.
    pub fn line(&self) -> &str {
        &self.line
    }
}

/// A text that is fixed, or made for each request.
#[derive(Debug)]
pub enum Text {
    /// As written.
    Fixed(HeaderValue),
    /// By an expression.
    Eval(Box<Expression>),
}

/// The `Host` that the upstream gets.
#[derive(Debug, Default)]
pub enum Host {
    /// Host and port of its URL.
    #[default]
    Upstream,
    /// The Service's public host name.
    Public,
    /// This text.
    Text(Box<Text>),
}

/// What happens to `Forwarded`, `X-Forwarded-*` and `X-Real-IP`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Forwarded {
    /// All are removed.
    #[default]
    Drop,
    /// All are replaced by ones that name nobody.
    Obfuscate,
    /// All stay as they came.
    Transparent,
    /// All are replaced by what is true.
    Set,
}

/// What happens to the caller's own `Authorization`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Authorization {
    /// Kept where the Service is anonymous.
    #[default]
    Default,
    /// Kept, unless it is a token of the gateway.
    Pass,
    /// Removed.
    Delete,
}

impl HeaderRules {
    /// Compiles a block that stands at `path`; adds to `violations` what is wrong with it.
    pub fn compile(block: &Header, path: &str, violations: &mut Vec<Violation>) -> Self {
        use header::{AuthorizationMode, ForwardedMode};
        let mut compiler = Compiler { reads: Reads::default(), has_evals: false, violations };
        let request = compiler.edits(path, "Request", &block.add_request_headers, &block.remove_request_headers);
        let response = compiler.edits(path, "Response", &block.add_response_headers, &block.remove_response_headers);
        let host = match block.host.as_ref().and_then(|host| host.r#type.as_ref()) {
            None | Some(header::host::Type::Preserve(false)) => Host::Upstream,
            Some(header::host::Type::Preserve(true)) => Host::Public,
            Some(header::host::Type::Value(text)) => {
                let value = compiler.fixed(&format!("{path}.host.value"), text);
                value.map_or(Host::Upstream, |value| Host::Text(Box::new(Text::Fixed(value))))
            }
            Some(header::host::Type::Eval(text)) => {
                let eval = compiler.eval(Expression::compile_text(text, &format!("{path}.host.eval")));
                eval.map_or(Host::Upstream, |eval| Host::Text(Box::new(Text::Eval(eval))))
            }
            Some(header::host::Type::Opa(text)) => {
                let eval = compiler.eval(Expression::compile_rego(text, &format!("{path}.host.opa")));
                eval.map_or(Host::Upstream, |eval| Host::Text(Box::new(Text::Eval(eval))))
            }
        };
        let identity_token = block.identity_token.as_ref().and_then(|token| {
            let name = if token.header.is_empty() { IDENTITY_HEADER } else { &token.header };
            let header = compiler.name(&format!("{path}.identityToken.header"), name)?;
            Some(Arc::new(IdentityToken { header, groups: token.groups.clone() }))
        });
        Self {
            request,
            response,
            forwarded: match block.forwarded_mode() {
                ForwardedMode::Unset | ForwardedMode::Drop => Forwarded::Drop,
                ForwardedMode::Obfuscate => Forwarded::Obfuscate,
                ForwardedMode::Transparent => Forwarded::Transparent,
                ForwardedMode::Set => Forwarded::Set,
            },
            authorization: match block.authorization_mode() {
                AuthorizationMode::Unset => Authorization::Default,
                AuthorizationMode::Pass => Authorization::Pass,
                AuthorizationMode::Delete => Authorization::Delete,
            },
            host,
            keeps_addresses: block.keep_upstream_addresses,
            translates_requests: block.translate_requests.or(block.keep_upstream_addresses.then_some(false)),
            uses_forwarded_host: block.use_forwarded_host,
            reads: compiler.reads,
            has_evals: compiler.has_evals || identity_token.is_some(),
            identity_token,
        }
    }
}

struct Compiler<'p> {
    reads: Reads,
    has_evals: bool,
    violations: &'p mut Vec<Violation>,
}

impl Compiler<'_> {
    fn edits(&mut self, path: &str, side: &str, add: &[header::KeyValue], remove: &[String]) -> HeaderEdits {
        let add = add.iter().enumerate().filter_map(|(index, rule)| {
            let path = format!("{path}.add{side}Headers[{index}]");
            let name = self.name(&format!("{path}.key"), &rule.key)?;
            match &rule.r#type {
                Some(header::key_value::Type::Value(text)) => {
                    self.fixed(&format!("{path}.value"), text)?;
                    Some(AddHeader::fixed(&name, text, rule))
                }
                Some(header::key_value::Type::Eval(text)) => {
                    let eval = self.eval(Expression::compile_text(text, &format!("{path}.eval")))?;
                    Some(AddHeader { eval: Some(eval), ..AddHeader::fixed(&name, "", rule) })
                }
                Some(header::key_value::Type::Opa(text)) => {
                    let eval = self.eval(Expression::compile_rego(text, &format!("{path}.opa")))?;
                    Some(AddHeader { eval: Some(eval), ..AddHeader::fixed(&name, "", rule) })
                }
                Some(header::key_value::Type::RequestId(_)) => {
                    Some(AddHeader { is_request_id: true, ..AddHeader::fixed(&name, "", rule) })
                }
                None => {
                    self.problem(path, "needs `value`, `eval` or `opa`");
                    None
                }
            }
        });
        let add = add.collect();
        let remove = remove.iter().enumerate();
        let remove =
            remove.filter_map(|(index, name)| self.name(&format!("{path}.remove{side}Headers[{index}]"), name));
        HeaderEdits { add, remove: remove.collect() }
    }

    fn name(&mut self, path: &str, name: &str) -> Option<HeaderName> {
        let made = HeaderName::from_bytes(name.as_bytes()).ok();
        if made.is_none() {
            self.problem(path.to_owned(), "not the name of a header");
        }
        made
    }

    fn fixed(&mut self, path: &str, text: &str) -> Option<HeaderValue> {
        let made = HeaderValue::from_str(text).ok();
        if made.is_none() {
            self.problem(path.to_owned(), "isn't valid in a header");
        }
        made
    }

    fn eval(&mut self, compiled: Result<Expression, Vec<octelium_policy::Error>>) -> Option<Box<Expression>> {
        match compiled {
            Ok(expression) => {
                self.reads |= expression.reads();
                self.has_evals = true;
                Some(Box::new(expression))
            }
            Err(errors) => {
                self.violations.extend(errors.into_iter().map(Violation::from));
                None
            }
        }
    }

    fn problem(&mut self, path: String, message: &str) {
        self.violations.push(Violation { path, message: message.to_owned() });
    }
}
