//! Services: listener, exposure, configurations and how one is chosen.

use std::collections::HashSet;

use rustls_pki_types::{CertificateDer, DnsName, pem::PemObject};

use super::{
    Report, access, container, cors, direct, endpoints, headers, kubernetes_service, llm, mcp, plugins, retry,
    timeouts, upstream_auth, url, values,
};
use crate::{
    config,
    core::service::{
        Spec,
        spec::{
            Config, DynamicConfig, Mode,
            config::{Http, Tls, Type as Protocol, client_certificate, http, tls, upstream},
            dynamic_config::rule,
        },
    },
};

/// Reserved for health checks.
const RESERVED_PORTS: [u32; 2] = [49_094, 49_095];
const CONFIGS_MAX: usize = 1000;
const TRUSTED_CAS_MAX: usize = 32;
const ALT_NAMES_MAX: usize = 16;
const ALT_NAME_BYTES_MAX: usize = 256;
/// What a buffered body may have at most.
const BODY_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// `spec` is the long form of `written`.
pub(super) fn check(spec: &Spec, written: &Spec, report: &mut Report) {
    let mode = Mode::try_from(spec.mode).unwrap_or_default();
    if spec.mode == Mode::Unset as i32 {
        report.add("spec.mode", "missing: HTTP or WEB");
    }
    if spec.port > 65_535 {
        report.add("spec.port", format!("{} is out of range; 1 to 65535", spec.port));
    } else if RESERVED_PORTS.contains(&spec.port) {
        report.add("spec.port", format!("{} is reserved for health checks", spec.port));
    }
    exposure(spec, written, mode, report);
    values::attrs("spec.attrs", spec.attrs.as_ref(), report);
    if spec.config.is_none() && spec.dynamic_config.is_none() && !crate::route::is_routed(spec) {
        report.add("spec", "needs `upstream`, `routes`, `config` or `dynamicConfig`");
    }
    if let Some(config) = &spec.config {
        if !matches!(config.name.as_str(), "" | config::DEFAULT) {
            report.add("spec.config.name", "the default configuration is called `default`");
        }
        if !config.parent.is_empty() {
            report.add("spec.config.parent", "the default configuration can't have a parent");
        }
        check_config("spec.config", config, mode, spec, report);
    }
    if let Some(dynamic) = &spec.dynamic_config {
        check_dynamic(dynamic, mode, spec, report);
    }
    plugins::agree(spec, report);
}

fn exposure(spec: &Spec, written: &Spec, mode: Mode, report: &mut Report) {
    use Mode::{Grpc, Http, Kubernetes, Llm, Mcp, RdpWeb, Unset, Web};
    let enable_anonymous = spec.authorization.as_ref().is_some_and(|authorization| authorization.enable_anonymous);
    // A missing mode is reported elsewhere.
    if spec.is_public && !matches!(mode, Http | Web | Grpc | Kubernetes | RdpWeb | Mcp | Llm | Unset) {
        report.add("spec.isPublic", format!("a Service of mode {} can't be public", mode.as_str_name()));
    }
    if spec.is_anonymous {
        if !spec.is_public {
            report.add("spec.isAnonymous", "needs `isPublic: true`");
        }
        if !matches!(mode, Http | Web | Grpc | Mcp | Llm | Unset) {
            report.add("spec.isAnonymous", format!("a Service of mode {} can't be anonymous", mode.as_str_name()));
        }
        let is_written = written.authorization.as_ref().is_some_and(|list| {
            let has_policies = !list.policies.is_empty() || !list.inline_policies.is_empty();
            has_policies || crate::require::fields(written).next().is_none()
        });
        if is_written && !enable_anonymous {
            report.add(
                "spec.authorization",
                "an anonymous Service evaluates no Policies; set `enableAnonymous: true` or leave it out",
            );
        }
    } else if enable_anonymous {
        report.add("spec.authorization.enableAnonymous", "needs `isAnonymous: true`");
    }
    if let Some(list) = &written.authorization {
        access::authorization("spec.authorization", &list.policies, &list.inline_policies, report);
    }
}

fn check_dynamic(dynamic: &DynamicConfig, mode: Mode, spec: &Spec, report: &mut Report) {
    let generated =
        dynamic.rules.iter().any(|rule| matches!(rule.r#type, Some(rule::Type::Eval(_) | rule::Type::Opa(_))));
    if dynamic.configs.is_empty() && !generated {
        report.add("spec.dynamicConfig.configs", "missing: at least one configuration to choose");
    }
    if report.count("spec.dynamicConfig.configs", dynamic.configs.len(), CONFIGS_MAX) {
        let mut seen = HashSet::new();
        for (index, config) in dynamic.configs.iter().enumerate() {
            let path = format!("spec.dynamicConfig.configs[{index}]");
            let name = config.name.as_str();
            report.plain_name(&format!("{path}.name"), name);
            if name == config::DEFAULT {
                report.add(&format!("{path}.name"), "`default` is the name of `spec.config`");
            } else if !name.is_empty() && !seen.insert(name) {
                report.add(&format!("{path}.name"), format!("`{name}` is given twice"));
            }
            if let Some(Protocol::Http(http)) = &config.r#type {
                of_default(&format!("{path}.http"), http, report);
            }
            match parent(config, spec) {
                Ok(None) => check_config(&path, config, mode, spec, report),
                Ok(Some(parent)) => check_config(&path, &config::merge(parent, config), mode, spec, report),
                Err(message) => report.add(&format!("{path}.parent"), message),
            }
        }
    }
    if report.count("spec.dynamicConfig.rules", dynamic.rules.len(), CONFIGS_MAX) {
        for (index, rule) in dynamic.rules.iter().enumerate() {
            let path = format!("spec.dynamicConfig.rules[{index}]");
            access::choice(&format!("{path}.condition"), rule.condition.as_ref(), report);
            match &rule.r#type {
                Some(rule::Type::ConfigName(name)) if config::find(spec, name).is_none() || name.is_empty() => {
                    report.add(&format!("{path}.configName"), format!("there is no configuration `{}`", shown(name)));
                }
                Some(rule::Type::Eval(text)) => {
                    access::expression(&format!("{path}.eval"), text, access::EXPRESSION_BYTES_MAX, report);
                }
                Some(rule::Type::Opa(text)) => {
                    access::expression(&format!("{path}.opa"), text, access::OPA_BYTES_MAX, report);
                }
                Some(_) => {}
                None => report.add(&path, "needs `configName`, `eval` or `opa`"),
            }
        }
    }
}

/// Checks that a named configuration sets nothing that takes effect before a configuration is chosen.
fn of_default(path: &str, http: &Http, report: &mut Report) {
    for (member, is_set, when) in [
        ("enableRequestBuffering", http.enable_request_buffering, "bodies are read"),
        ("body", http.body.as_ref().is_some_and(config::says_how_to_read), "bodies are read"),
        ("cors", http.cors.is_some(), "browsers' questions are answered"),
        ("openapi", http.openapi.is_some(), "the operation is found"),
        ("a2a", http.a2a.is_some(), "calls are read"),
        ("redirectToHTTPS", http.redirect_to_https, "callers are redirected"),
        ("httpsRedirectCode", http.https_redirect_code != 0, "callers are redirected"),
        ("errorPages", !http.error_pages.is_empty(), "requests can be refused"),
    ] {
        if is_set {
            let message = format!("only `spec.config` can set this: {when} before a configuration is chosen");
            report.add(&format!("{path}.{member}"), message);
        }
    }
    plugins::of_named(&format!("{path}.plugins"), &http.plugins, report);
}

/// The parent of a named configuration.
fn parent<'s>(config: &Config, spec: &'s Spec) -> Result<Option<&'s Config>, String> {
    let name = config.parent.as_str();
    if name.is_empty() {
        return Ok(None);
    }
    if name == config.name {
        return Err("a configuration can't be its own parent".to_owned());
    }
    let Some(parent) = config::find(spec, name) else {
        return Err(format!("there is no configuration `{}`", shown(name)));
    };
    if name != config::DEFAULT && !parent.parent.is_empty() {
        return Err(format!(
            "`{name}` has a parent itself; a configuration is laid over one other, not over a chain or in a circle"
        ));
    }
    Ok(Some(parent))
}

fn shown(name: &str) -> &str {
    // A valid name is short. A longer one isn't repeated in the message.
    if name.len() <= 128 { name } else { "…" }
}

fn check_config(path: &str, config: &Config, mode: Mode, spec: &Spec, report: &mut Report) {
    super::require::not_after(path, config, spec, report);
    if let Some(upstream) = &config.upstream {
        // A plain request would ignore the URL's path.
        let is_target = || {
            path != "spec.config"
                && !crate::llm::is_chosen(spec, &config.name)
                && (crate::llm::is_served(spec) && llm::targets(spec).contains(&*config.name)
                    || crate::mcp::is_served(spec) && mcp::servers(spec).contains(&*config.name)
                    || super::guard::is_service(spec, &config.name))
        };
        let has_path = matches!(mode, Mode::Llm | Mode::Mcp) || is_target();
        let is_mcp_server = || {
            (mode == Mode::Mcp || mcp::servers(spec).contains(&*config.name))
                && !super::guard::is_service(spec, &config.name)
        };
        let parse: url::Parse = match has_path {
            true if crate::mcp::is_served(spec) && is_mcp_server() => url::mcp_server,
            true => url::provider,
            false => url::upstream,
        };
        match &upstream.r#type {
            Some(upstream::Type::Url(text)) => {
                if let Err(message) = parse(text) {
                    report.add(&format!("{path}.upstream.url"), message);
                }
            }
            Some(upstream::Type::Loadbalance(balance)) => {
                endpoints::check(&format!("{path}.upstream.loadbalance.endpoints"), &balance.endpoints, parse, report);
                if let Some(check) = &balance.grpc_health_check {
                    endpoints::health_check(
                        &format!("{path}.upstream.loadbalance.grpcHealthCheck"),
                        check,
                        mode,
                        report,
                    );
                    if balance.endpoints.iter().any(|endpoint| !endpoint.user.is_empty()) {
                        report.add(
                            &format!("{path}.upstream.loadbalance.grpcHealthCheck"),
                            "endpoints with a `user` can't be checked; leave out one or the other",
                        );
                    }
                }
            }
            Some(upstream::Type::Container(block)) => {
                container::check(&format!("{path}.upstream.container"), block, report)
            }
            Some(upstream::Type::KubernetesService(service)) => {
                kubernetes_service::check(&format!("{path}.upstream.kubernetesService"), service, report)
            }
            None => report
                .add(&format!("{path}.upstream"), "needs `url`, `loadbalance`, `container` or `kubernetesService`"),
        }
        super::affinity::check(&format!("{path}.upstream.affinity"), config, spec, report);
        endpoints::http_health_check(&format!("{path}.upstream.healthCheck"), upstream, report);
        if let Some(breaker) = &upstream.circuit_breaker {
            endpoints::circuit_breaker(&format!("{path}.upstream.circuitBreaker"), breaker, report);
        }
        if let Some((member, text)) = config::sticky_to(config) {
            access::expression(&format!("{path}.{member}"), text, access::EXPRESSION_BYTES_MAX, report);
        }
        if !upstream.user.is_empty() {
            report.owned_name(&format!("{path}.upstream.user"), &upstream.user);
        }
        if !upstream.user.is_empty() && !matches!(upstream.r#type, None | Some(upstream::Type::Url(_))) {
            report.add(
                &format!("{path}.upstream.user"),
                "needs `url`; with `loadbalance`, each endpoint has its own `user`",
            );
        }
    }
    for (member, is_set) in [("tls", config.tls.is_some()), ("clientCertificate", config.client_certificate.is_some())]
    {
        if is_set && crate::container::of_upstream(config).is_some() {
            report.add(
                &format!("{path}.{member}"),
                "a managed container is reached without TLS; a parent's settings count, too",
            );
        }
    }
    if let Some(tls) = &config.tls {
        certificates(&format!("{path}.tls"), tls, report);
        server_names(&format!("{path}.tls"), tls, report);
    }
    if let Some(shown) = &config.client_certificate {
        trusted_cas(&format!("{path}.clientCertificate.trustedCAs"), &shown.trusted_c_as, report);
        let secret = shown.r#type.as_ref().map(|client_certificate::Type::FromSecret(name)| name.as_str());
        report.owned_name(&format!("{path}.clientCertificate.fromSecret"), secret.unwrap_or_default());
    }
    if let Some(Protocol::Http(http)) = &config.r#type {
        if !matches!(mode, Mode::Http | Mode::Web | Mode::Grpc | Mode::Llm | Mode::Mcp | Mode::Unset) {
            report.add(&format!("{path}.http"), format!("doesn't fit mode {}", mode.as_str_name()));
        }
        check_http(&format!("{path}.http"), http, spec, report);
        if http.https_redirect_code != 0 {
            let at = format!("{path}.http.httpsRedirectCode");
            super::rewrite::https_code(&at, http.https_redirect_code, http.redirect_to_https, report);
        }
        upstream_auth::check_upstream(path, config, spec, report);
    }
}

/// A `tls` block for another server than a configuration's upstream.
pub(super) fn check_tls(path: &str, tls: &Tls, report: &mut Report) {
    certificates(path, tls, report);
    for (member, is_unset) in
        [("serverName", tls.server_name.is_empty()), ("subjectAltNames", tls.subject_alt_names.is_empty())]
    {
        if !is_unset {
            report.add(&format!("{path}.{member}"), "only the `tls` of a Service's configuration can set this");
        }
    }
}

fn server_names(path: &str, tls: &Tls, report: &mut Report) {
    if !tls.server_name.is_empty() && DnsName::try_from(tls.server_name.as_str()).is_err() {
        report.add(&format!("{path}.serverName"), "not a DNS name, like `api.example.com`");
    }
    let (path, names) = (format!("{path}.subjectAltNames"), &tls.subject_alt_names);
    if tls.insecure_skip_verify && !names.is_empty() {
        report.add(&path, "nothing is verified with `insecureSkipVerify`; leave out one or the other");
    }
    if report.count(&path, names.len(), ALT_NAMES_MAX) {
        for (index, name) in names.iter().enumerate() {
            let path = format!("{path}[{index}]");
            report.length(&path, name, ALT_NAME_BYTES_MAX);
            let is_uri = name.contains("://") && name.bytes().all(|byte| byte.is_ascii_graphic());
            if !is_uri && DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_err() {
                report.add(&path, "neither a DNS name nor a URI, like `spiffe://example.com/api`");
            }
        }
    }
}

fn certificates(path: &str, tls: &Tls, report: &mut Report) {
    trusted_cas(&format!("{path}.trustedCAs"), &tls.trusted_c_as, report);
    if let Some(shown) = &tls.client_certificate {
        let secret = shown.r#type.as_ref().map(|tls::client_certificate::Type::FromSecret(name)| name.as_str());
        report.owned_name(&format!("{path}.clientCertificate.fromSecret"), secret.unwrap_or_default());
    }
}

pub(super) fn trusted_cas(path: &str, bundles: &[String], report: &mut Report) {
    if report.count(path, bundles.len(), TRUSTED_CAS_MAX) {
        for (index, pem) in bundles.iter().enumerate() {
            let pem = crate::text::pem(pem);
            let mut certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).peekable();
            if certificates.peek().is_none() || certificates.any(|certificate| certificate.is_err()) {
                report.add(
                    &format!("{path}[{index}]"),
                    "not a certificate in PEM form (`-----BEGIN CERTIFICATE-----` …)",
                );
            }
        }
    }
}

fn check_exception(path: &str, exception: &http::open_api::Exception, report: &mut Report) {
    let at = format!("{path}.operation");
    report.length(&at, &exception.operation, 4096);
    if exception.operation.is_empty() {
        report.add(&at, "must be the ID of an operation, or `*` for all");
    }
    let at = format!("{path}.fields");
    report.count(&at, exception.fields.len(), crate::openapi::EXCEPTION_FIELDS_MAX);
    if exception.fields.is_empty() || !exception.fields.iter().all(|field| crate::openapi::is_field(field)) {
        report.add(&at, "must list fields such as `query.limit`, `header.*`, `body.items[].price` or `body`");
    }
}

fn check_openapi(path: &str, block: &http::OpenApi, spec: &Spec, report: &mut Report) {
    if spec.mode() == Mode::Grpc {
        report.add(path, "doesn't fit mode GRPC");
    }
    if block.is_public && (!crate::long_form::is_public(spec) || crate::route::is_routed(spec)) {
        report.add(&format!("{path}.isPublic"), "needs a public URL: set `spec.isPublic`, and leave out `spec.route`");
    }
    report.owned_name(&format!("{path}.fromConfig"), &block.from_config);
    report.count(&format!("{path}.exceptions"), block.exceptions.len(), crate::openapi::EXCEPTIONS_MAX);
    let mut operations = std::collections::HashSet::new();
    for (index, exception) in block.exceptions.iter().enumerate() {
        let at = format!("{path}.exceptions[{index}]");
        check_exception(&at, exception, report);
        if !operations.insert(&exception.operation) {
            report.add(&format!("{at}.operation"), "is listed twice; put all its fields into one entry");
        }
    }
    let at = format!("{path}.multiSegmentParameters");
    report.count(&at, block.multi_segment_parameters.len(), 32);
    for (index, name) in block.multi_segment_parameters.iter().enumerate() {
        report.length(&format!("{at}[{index}]"), name, 256);
    }
    let at = format!("{path}.basePath");
    match block.base_path.trim_end_matches('/') {
        "" => {}
        base if base.contains(['%', ';']) => report.add(&at, "can't have `%` or `;`"),
        base => url::rewrite_path(base).unwrap_or_else(|message| report.add(&at, message)),
    }
}

fn check_http(path: &str, http: &Http, spec: &Spec, report: &mut Report) {
    if let Some(auth) = &http.auth {
        upstream_auth::check(&format!("{path}.auth"), auth, report);
    }
    if let Some(rewrite) = &http.path {
        super::rewrite::path(&format!("{path}.path"), rewrite, report);
    }
    if let Some(block) = &http.visibility {
        super::telemetry::visibility(&format!("{path}.visibility"), block, report);
    }
    super::responses::check(path, http, report);
    if let Some(block) = &http.compression {
        super::compression::check(&format!("{path}.compression"), block, report);
    }
    if let Some(body) = &http.body {
        let buffering = spec.config.as_ref().is_some_and(
            |config| matches!(&config.r#type, Some(Protocol::Http(http)) if http.enable_request_buffering),
        );
        if !buffering && (body.validation.is_none() || config::says_how_to_read(body)) {
            report.add(&format!("{path}.body"), "needs `spec.config.http.enableRequestBuffering: true`");
        }
        if let Some(validation) = &body.validation {
            plugins::of_bodies(&format!("{path}.body.validation"), validation, report);
        }
        if body.max_request_size > BODY_BYTES_MAX {
            report.add(
                &format!("{path}.body.maxRequestSize"),
                format!("{} is too large; at most {BODY_BYTES_MAX}", body.max_request_size),
            );
        }
    }
    if let Some(header) = &http.header {
        headers::check(&format!("{path}.header"), header, spec.route.is_some(), report);
    }
    if let Some(cors) = &http.cors {
        cors::check(&format!("{path}.cors"), cors, report);
    }
    if let Some(block) = &http.openapi {
        check_openapi(&format!("{path}.openapi"), block, spec, report);
    }
    plugins::check(&format!("{path}.plugins"), &http.plugins, report);
    if let Some(retry) = &http.retry {
        retry::check(&format!("{path}.retry"), retry, spec.route.is_some(), report);
    }
    if let Some(block) = &http.timeouts {
        timeouts::check(&format!("{path}.timeouts"), block, report);
    }
    if let Some(response) = &http.response {
        match &response.r#type {
            Some(http::response::Type::Direct(direct)) => {
                direct::check(&format!("{path}.response.direct"), direct, report);
            }
            Some(http::response::Type::Redirect(redirect)) => {
                super::rewrite::redirect(&format!("{path}.response.redirect"), redirect, http.path.is_some(), report);
            }
            None => report.add(&format!("{path}.response"), "needs `direct` or `redirect`"),
        }
    }
}
