//! Mirrors, error pages and the plugin `externalAuthorization`, with the configurations that they name.

use std::{collections::HashSet, time::Duration};

use super::{Report, direct, guard, headers, url::Url};
use crate::{
    config::{self, DEFAULT},
    core::service::{
        Spec,
        spec::{
            Config,
            config::{
                Type,
                http::{
                    auth,
                    plugin::{ExternalAuthorization, external_authorization::Protocol},
                },
            },
        },
    },
    duration, llm, mcp,
    subrequests::{self, METHODS, Variables, authorizations, error_pages, mirrors},
};

const MIRRORS_MAX: usize = 8;
const PAGES_MAX: usize = 16;
const STATUSES_MAX: usize = 300;
const HEADERS_MAX: usize = 64;
const PATH_BYTES_MAX: usize = 1024;
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Checks a Service in the [long form](crate::long_form).
pub(super) fn check(spec: &Spec, report: &mut Report) {
    pages(spec, report);
    let mut servers = HashSet::new();
    for (path, config) in config::all(spec) {
        for (index, _, block) in authorizations(config) {
            let path = format!("{path}.http.plugins[{index}].externalAuthorization.config");
            recipient(&path, &block.config, spec, report);
            servers.insert(&*block.config);
        }
    }
    for (path, config) in config::all(spec).filter(|(_, config)| !mirrors(config).is_empty()) {
        let (is_named, path, name) = (path != "spec.config", format!("{path}.upstream.mirrors"), &*config.name);
        let is_asked_only = is_named
            && (servers.contains(name) || guard::is_service(spec, name))
            && !llm::is_chosen(spec, name)
            && !super::llm::targets(spec).contains(name);
        if mcp::is_served(spec) {
            report.add(
                &path,
                "a Service that serves MCP has no mirrors: a copy would lack its session, and run tools twice",
            );
        } else if is_asked_only {
            report.add(&path, "requests to an authorization server or a moderation service aren't mirrored");
        } else if report.count(&path, mirrors(config).len(), MIRRORS_MAX) {
            of_config(&path, config, spec, report);
        }
    }
}

fn pages(spec: &Spec, report: &mut Report) {
    let (path, pages) = ("spec.config.http.errorPages", error_pages(spec));
    if !report.count(path, pages.len(), PAGES_MAX) {
        return;
    }
    for (index, page) in pages.iter().enumerate() {
        let (path, codes) = (format!("{path}[{index}]"), &page.status_codes);
        if !(1..=STATUSES_MAX).contains(&codes.len()) || !codes.iter().all(|code| (300..=599).contains(code)) {
            report
                .add(&format!("{path}.statusCodes"), format!("expected 1 to {STATUSES_MAX} statuses from 300 to 599"));
        }
        direct::check_content_type(&path, &page.content_type, report);
        direct::check_body(&path, 0, &direct::Body::Inline(&page.inline), report);
        if !page.config.is_empty() {
            recipient(&format!("{path}.config"), &page.config, spec, report);
        } else if page.keep_path || page.use_page_status {
            report.add(&format!("{path}.config"), "missing: `keepPath` and `usePageStatus` are about its server");
        }
    }
}

fn of_config(path: &str, config: &Config, spec: &Spec, report: &mut Report) {
    let mut seen = HashSet::new();
    for (index, mirror) in mirrors(config).iter().enumerate() {
        if mirror.percent.is_some_and(|percent| !(0.0..=100.0).contains(&percent)) {
            report.add(&format!("{path}[{index}].percent"), "must be from 0 to 100");
        }
        let (at, name) = (format!("{path}[{index}].config"), &*mirror.config);
        let Some(named) = recipient(&at, name, spec, report) else { continue };
        if !seen.insert(name) {
            report.add(&at, "is given twice");
        } else if !mirrors(named).is_empty() {
            report.add(&at, format!("`{name}` has `mirrors` itself; a mirror has none"));
        } else if is_capped(spec, name) {
            report.add(&at, format!("`{name}` is a target with `maxConcurrent`, which copies would get around"));
        }
    }
}

fn is_capped(spec: &Spec, name: &str) -> bool {
    let models = config::all(spec).filter_map(|(_, config)| llm::block(config)).flat_map(|block| &block.models);
    models.flat_map(|model| &model.targets).any(|target| target.config == name && target.max_concurrent > 0)
}

/// The configuration of this name, if it can get requests of the gateway's own.
fn recipient<'s>(path: &str, name: &str, spec: &'s Spec, report: &mut Report) -> Option<&'s Config> {
    report.plain_name(path, name);
    if !crate::name::is_plain(name) {
        return None;
    }
    let has_path = |config: &Config| {
        let urls = config::upstream_urls(config, "");
        urls.iter().filter_map(|one| Url::parse(one.url).ok()).any(|url| url.path().len() > 1 || url.query().is_some())
    };
    let acts_as_user = |config: &Config| {
        let Some(Type::Http(http)) = &config.r#type else { return false };
        matches!(http.auth.as_ref().and_then(|auth| auth.r#type.as_ref()), Some(auth::Type::UserToken(_)))
    };
    let message = match config::find(spec, name).filter(|_| name != DEFAULT) {
        Some(config) if !config.parent.is_empty() => {
            format!("`{name}` has a `parent`, whose credentials it would inherit; give it settings of its own")
        }
        Some(config) if has_path(config) => format!("the URL of `{name}` has a path; use its `path.addPrefix`"),
        Some(config) if acts_as_user(config) => {
            format!("`{name}` has `auth.userToken`, which only an upstream can have")
        }
        Some(config) if config.upstream.is_some() => return Some(config),
        _ => format!("`dynamicConfig.configs` has no configuration `{name}` with an `upstream`"),
    };
    report.add(path, message);
    None
}

/// The members of a plugin that need no other configuration.
pub(super) fn authorization(path: &str, block: &ExternalAuthorization, report: &mut Report) {
    target(path, block, report);
    if !block.method.is_empty() && !METHODS.contains(&block.method.as_str()) {
        report.add(&format!("{path}.method"), format!("expected one of {}", METHODS.join(", ")));
    }
    if let Some(basic) = &block.or_basic_auth {
        super::plugins::basic_auth(&format!("{path}.orBasicAuth"), basic, report);
    }
    if report.count(&format!("{path}.renamedHeaders"), block.renamed_headers.len(), HEADERS_MAX) {
        for (index, header) in block.renamed_headers.iter().enumerate() {
            headers::is_name(&format!("{path}.renamedHeaders[{index}].from"), &header.from, report);
            headers::passed_name(&format!("{path}.renamedHeaders[{index}].to"), &header.to, report);
        }
    }
    for (member, names) in [("requestHeaders", &block.request_headers), ("upstreamHeaders", &block.upstream_headers)] {
        if report.count(&format!("{path}.{member}"), names.len(), HEADERS_MAX) {
            for (index, name) in names.iter().enumerate() {
                headers::passed_name(&format!("{path}.{member}[{index}]"), name, report);
            }
        }
    }
    if !block.sign_in_url.is_empty() {
        super::rewrite::sign_in(&format!("{path}.signInURL"), &block.sign_in_url, report);
    }
    if !subrequests::is_parameter(&block.sign_in_parameter) {
        report.add(&format!("{path}.signInParameter"), "expected at most 64 letters, digits, `-`, `_` and `.`");
    } else if !block.sign_in_parameter.is_empty() && block.sign_in_url.is_empty() {
        report.add(&format!("{path}.signInParameter"), "needs `signInURL`");
    }
    let timeout = block.timeout.as_ref().map(duration::to_std);
    if timeout.is_some_and(|time| time.is_none_or(|time| time.is_zero() || time > TIMEOUT_MAX)) {
        report.add(&format!("{path}.timeout"), "must be from 1 millisecond to 1 minute");
    }
}

fn target(path: &str, block: &ExternalAuthorization, report: &mut Report) {
    let is_target =
        |text: &str| text.starts_with('/') && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
    let (at, template) = (format!("{path}.path"), &block.path_template);
    report.length(&at, &block.path, PATH_BYTES_MAX);
    if !block.path.is_empty() && !is_target(&block.path) {
        report.add(&at, "expected an escaped path that begins with `/`, and perhaps a query");
    }
    if template.is_empty() {
        return;
    }
    let at = format!("{path}.pathTemplate");
    report.length(&at, template, PATH_BYTES_MAX);
    if !block.path.is_empty() || block.protocol() == Protocol::EnvoyHttp {
        report.add(&at, "can't be combined with `path` or `protocol: ENVOY_HTTP`");
    } else if !Variables::SAMPLE.target(template).is_some_and(|sample| is_target(&sample)) {
        report.add(&at, format!("expected an escaped path that begins with `/`; {}", Variables::KNOWN));
    }
}
