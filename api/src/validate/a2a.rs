//! `http.a2a` as it is written, and the fields that can't stand beside it.

use super::{Report, url};
use crate::{
    a2a, config,
    core::service::{
        Spec,
        spec::{
            Config, Mode,
            config::{Type, http::plugin},
        },
    },
    long_form, route, subrequests,
    suggest::did_you_mean,
};

const PATH: &str = "spec.config.http.a2a";
const NAME_CHARS_MAX: usize = 64;

const ONE_AGENT: &str = "the Service serves one agent and nothing else";
const FIXED_PATHS: &str = "the agent's paths are `a2a.endpoint` and `a2a.cardPath`";
const OWN_RESPONSES: &str = "responses are JSON-RPC, and each is for one User";

/// Returns whether it is valid. If not, the long form would repeat its faults in terms that nobody wrote.
pub(super) fn check(spec: &Spec, report: &mut Report) -> bool {
    let Some(block) = a2a::block(spec) else { return true };
    let earlier = report.list.len();

    for member in block.fields.keys() {
        if a2a::MEMBERS.contains(&member.as_str()) {
            let path = a2a::text(block, member).ok_or_else(|| "expected a path, like `/a2a`".to_owned());
            if let Err(message) = path.and_then(url::rewrite_path) {
                report.add(&format!("{PATH}.{member}"), message);
            }
        } else {
            let name: String = member.escape_debug().take(NAME_CHARS_MAX).collect();
            let hint = did_you_mean(&name, a2a::MEMBERS);
            report.add(PATH, format!("takes `endpoint` and `cardPath`, not `{name}`{hint}"));
        }
    }

    // A missing mode is reported elsewhere.
    if !matches!(long_form::mode(spec), Mode::Http | Mode::Unset) {
        report.add(PATH, "needs mode HTTP");
    }
    let of_spec = [
        ("routes", !spec.routes.is_empty(), ONE_AGENT),
        ("egress", !spec.egress.is_empty(), ONE_AGENT),
        ("route", route::is_routed(spec), ONE_AGENT),
        ("replace", !spec.replace.is_empty(), OWN_RESPONSES),
        ("rewriteRedirects", !spec.rewrite_redirects.is_empty(), OWN_RESPONSES),
        ("expires", spec.expires.is_some(), OWN_RESPONSES),
    ];
    refuse("spec", &of_spec, report);
    config::all(spec).for_each(|(path, config)| check_config(&path, config, report));

    report.list.len() == earlier
}

fn check_config(path: &str, config: &Config, report: &mut Report) {
    let has_mirrors = !subrequests::mirrors(config).is_empty();
    refuse(path, &[("upstream.mirrors", has_mirrors, "another agent wouldn't know the tasks")], report);

    let Some(Type::Http(http)) = &config.r#type else { return };
    let of_http = [
        ("llm", http.llm.is_some(), ONE_AGENT),
        ("mcp", http.mcp.is_some(), ONE_AGENT),
        ("openapi", http.openapi.is_some(), ONE_AGENT),
        ("path", http.path.is_some(), FIXED_PATHS),
        ("replace", !http.replace.is_empty(), OWN_RESPONSES),
        ("rewriteRedirects", !http.rewrite_redirects.is_empty(), OWN_RESPONSES),
        ("expires", http.expires.is_some(), OWN_RESPONSES),
        ("errorPages", !http.error_pages.is_empty(), OWN_RESPONSES),
    ];
    refuse(&format!("{path}.http"), &of_http, report);

    for (index, plugin) in http.plugins.iter().enumerate() {
        let types = [
            ("path", matches!(plugin.r#type, Some(plugin::Type::Path(_))), FIXED_PATHS),
            ("cache", matches!(plugin.r#type, Some(plugin::Type::Cache(_))), OWN_RESPONSES),
        ];
        refuse(&format!("{path}.http.plugins[{index}]"), &types, report);
    }
}

/// Each member has its name, whether it is set, and why it must not be.
fn refuse(path: &str, members: &[(&str, bool, &str)], report: &mut Report) {
    for (member, _, reason) in members.iter().filter(|(_, is_set, _)| *is_set) {
        report.add(&format!("{path}.{member}"), format!("can't be combined with `a2a`: {reason}"));
    }
}
