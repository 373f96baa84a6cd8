//! From the blocks of a configuration to its plugins.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode};
use octelium_api::{
    core::service::{
        Spec,
        spec::config::{
            self, Http,
            http::{Plugin as Block, PluginOrder, plugin},
        },
    },
    long_form,
    validate::Violation,
};
use octelium_http::FixedResponse;
use octelium_policy::Condition;

use crate::{Plugin, Settings, step::Step};

/// The first rank of phase POST_AUTH, above those of all plugins that a configuration can have.
pub(crate) const POST_AUTH_RANK: u16 = 1 << 12;

/// When a plugin runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Before anybody is asked who he is.
    PreAuth,
    /// Once the request is allowed.
    PostAuth,
}

/// Where a block stands.
#[derive(Debug, Clone, Copy)]
pub struct Source<'a> {
    /// The plugin's name.
    pub name: &'a str,
    /// The path of the block in its resource.
    pub path: &'a str,
    /// When the plugin runs.
    pub phase: Phase,
    /// Whether it only records what it would do.
    pub is_shadow: bool,
}

/// The plugins of a phase, in the order in which they run, [shadows](crate::shadow::split) included. `path` is that of their list. Adds to `violations` what is wrong.
pub fn compile(http: &Http, phase: Phase, path: &str, violations: &mut Vec<Violation>) -> Vec<Plugin> {
    let is_as_written = http.plugin_order() == PluginOrder::AsWritten;
    let is_pre_auth = |block: &Block| block.phase() == plugin::Phase::PreAuth;
    let blocks = (0..POST_AUTH_RANK).zip(&http.plugins);
    let blocks = blocks.filter(|(_, block)| !block.is_disabled && is_pre_auth(block) == (phase == Phase::PreAuth));
    let plugins = blocks.filter_map(|(index, block)| {
        let path = format!("{path}[{index}]");
        let plugin = plugin(block, phase, is_as_written.then_some(index), &path)
            .map_err(|errors| violations.extend(errors))
            .ok()?;
        let reads = plugin.reads();
        if phase == Phase::PreAuth && (reads.body || reads.body_map || plugin.step.reads_body()) {
            let message = "reads the body, which isn't read for callers who aren't known yet; use phase POST_AUTH";
            violations.push(Violation { path, message: message.to_owned() });
            return None;
        }
        Some(plugin)
    });
    let mut plugins: Vec<Plugin> = plugins.collect();
    plugins.sort_by_key(|plugin| plugin.settings.rank);
    violations.extend(crate::external_authorization::check_order(http, phase, &plugins, path));
    plugins
}

/// `place`: its place in the list, if plugins run as written.
fn plugin(block: &Block, phase: Phase, place: Option<u16>, path: &str) -> Result<Plugin, Vec<Violation>> {
    let step =
        Step::compile(block.r#type.as_ref(), Source { name: &block.name, path, phase, is_shadow: block.is_shadow })?;
    let settings = Settings {
        rank: place.unwrap_or_else(|| step.rank()) + if phase == Phase::PostAuth { POST_AUTH_RANK } else { 0 },
        sees_edits: place.is_some(),
        allows_errors: block.on_error() == plugin::OnError::Allow,
        is_shadow: block.is_shadow,
    };
    let chooses = matches!(block.r#type, Some(plugin::Type::Path(_) | plugin::Type::Cache(_)));
    let compile = if chooses { Condition::compile_choice } else { Condition::compile };
    let condition = compile(&block.condition.clone().unwrap_or_default(), &format!("{path}.condition"));
    Ok(Plugin { name: block.name.as_str().into(), condition: condition.map_err(violations)?, step, settings })
}

/// Sentences about plugins of a Service that are valid, but may not do what was meant. Each begins with the path of its field.
pub fn warnings(spec: &Spec) -> Vec<String> {
    let spec = &*long_form::expanded(spec);
    let named = spec.dynamic_config.iter().flat_map(|dynamic| dynamic.configs.iter().enumerate());
    let named = named.map(|(index, config)| (format!("spec.dynamicConfig.configs[{index}]"), config));
    let configs = spec.config.iter().map(|config| ("spec.config".to_owned(), config)).chain(named);
    configs
        .flat_map(|(path, config)| {
            let blocks = match &config.r#type {
                Some(config::Type::Http(http)) => http.plugins.as_slice(),
                _ => &[],
            };
            blocks.iter().enumerate().filter(|(_, block)| !block.is_disabled).flat_map(move |(index, block)| {
                let warnings: Vec<String> = match &block.r#type {
                    #[cfg(feature = "lua")]
                    Some(plugin::Type::Lua(plugin::Lua { r#type: Some(plugin::lua::Type::Inline(text)), .. })) => {
                        crate::lua::warnings(text)
                    }
                    _ => Vec::new(),
                };
                let path = long_form::written_path(spec.mode(), &format!("{path}.http.plugins[{index}].lua.inline"));
                warnings.into_iter().map(move |warning| format!("{path}: {warning}"))
            })
        })
        .collect()
}

/// Errors of expressions.
pub(crate) fn violations(errors: Vec<octelium_policy::Error>) -> Vec<Violation> {
    errors.into_iter().map(Violation::from).collect()
}

/// The response that a block writes down as `statusCode`, `body` and `headers`; `$module` has the types of its members.
macro_rules! fixed_response {
    ($block:expr, $module:ident, $default:expr, $path:expr) => {{
        let body = $block.body.as_ref().and_then(|body| body.r#type.as_ref()).map(|body| match body {
            $module::body::Type::Inline(text) => bytes::Bytes::from(text.clone()),
            $module::body::Type::InlineBytes(bytes) => bytes::Bytes::from(bytes.to_vec()),
        });
        let headers = $block.headers.iter().map(|header| (header.key.as_str(), header.value.as_str()));
        $crate::compile::response($block.status_code, $default, headers, body, $path)
    }};
}
pub(crate) use fixed_response;

/// A response that a block writes down. A `code` of 0 stands for `default`.
///
/// # Errors
/// If the status or a header can't be one.
pub fn response<'h>(
    code: i32,
    default: StatusCode,
    headers: impl Iterator<Item = (&'h str, &'h str)>,
    body: Option<Bytes>,
    path: &str,
) -> Result<FixedResponse, Vec<Violation>> {
    let status = u16::try_from(code).ok().filter(|code| (200..=599).contains(code));
    let status = if code == 0 { Some(default) } else { status.and_then(|code| StatusCode::from_u16(code).ok()) };
    let violation = |member: String, message: &str| {
        vec![Violation { path: format!("{path}.{member}"), message: message.to_owned() }]
    };
    let headers = headers.enumerate().map(|(index, (name, value))| {
        let (name, value) = (HeaderName::from_bytes(name.as_bytes()).ok(), HeaderValue::from_str(value).ok());
        name.zip(value).ok_or_else(|| violation(format!("headers[{index}]"), "can't be a header"))
    });
    Ok(FixedResponse {
        status: status.ok_or_else(|| violation("statusCode".to_owned(), "not the status of an answer"))?,
        headers: headers.collect::<Result<_, _>>()?,
        body: body.unwrap_or_default(),
    })
}
