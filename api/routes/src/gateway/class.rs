//! GatewayClasses: whether one is ours, and what it demands of its routes.

use serde_json::{Value, json};

use crate::{
    Key, Kind, Object, Output,
    context::Context,
    filter::Filter,
    object::{Spec, parse, text},
    reference::Reference,
    status::{Condition, Problem, conditions},
};

/// The standard's names of what is served, sorted as `status.supportedFeatures` must be.
pub const FEATURES: &[&str] = &[
    "BackendTLSPolicy",
    "BackendTLSPolicySANValidation",
    "GRPCRoute",
    "GRPCRouteNamedRouteRule",
    "GRPCRouteRequestHeaderModifier",
    "Gateway",
    "GatewayAddressEmpty",
    "GatewayBackendClientCertificate",
    "GatewayFrontendClientCertificateValidation",
    "GatewayFrontendClientCertificateValidationInsecureFallback",
    "GatewayHTTPListenerIsolation",
    "GatewayHTTPSListenerDetectMisdirectedRequests",
    "GatewayInfrastructure",
    "GatewayPort8080",
    "GatewayRouteHostnameIntersectionPrecedence",
    "GatewayStaticAddresses",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteBackendURLRewrite",
    "HTTPRouteCORS",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteRetryCodes",
    "HTTPRouteRetryConnectionError",
    "HTTPRouteSchemeRedirect",
    "ListenerSet",
    "ReferenceGrant",
];

#[derive(Debug)]
pub(crate) struct Class {
    controller: String,
    parameters: Result<Option<Reference>, String>,
}

impl Class {
    pub(crate) fn read(spec: &Value) -> Self {
        Self { controller: text(&spec["controllerName"]).to_owned(), parameters: parse(&spec["parametersRef"]) }
    }

    /// The class of this name, if it is ours.
    pub(crate) fn ours<'w>(cx: &Context<'w>, name: &str) -> Option<&'w Self> {
        match &cx.get(&Key::new(Kind::GatewayClass, "", name))?.spec {
            Spec::GatewayClass(class) if class.controller == cx.cluster.controller => Some(class),
            _ => None,
        }
    }

    /// What it demands of all its routes.
    pub(crate) fn filter(&self, cx: &Context<'_>) -> Result<Filter, Problem> {
        let release = &cx.cluster.release_namespace;
        let filter = match &self.parameters {
            Ok(None) => Ok(Filter::default()),
            Ok(Some(reference)) => match reference.key(Kind::RouteFilter, release) {
                Some(key) if *key.namespace == **release => cx.class_filter(&key.name),
                _ => Err(format!("it must name a RouteFilter of the group `octelium.com` in `{release}`")),
            },
            Err(why) => Err(why.clone()),
        };
        let filter = filter.and_then(|filter| Filter::default().under(&filter));
        filter.map_err(|why| Problem::new("InvalidParameters", format!("the class's `parametersRef`: {why}")))
    }
}

pub(crate) fn translate(cx: &Context<'_>, object: &Object, class: &Class) -> Output {
    if class.controller != cx.cluster.controller {
        return Output::default();
    }
    let accepted = Condition::unless("Accepted", class.filter(cx).err().as_ref());
    let status = json!({
        "conditions": conditions(cx, object, &object.status()["conditions"], &[accepted]),
        "supportedFeatures": FEATURES.iter().map(|name| json!({"name": name})).collect::<Value>(),
    });
    Output { status: Some(status), ..Output::default() }
}
