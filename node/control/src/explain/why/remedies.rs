//! Replaces general advice by commands, for whoever may read the Service. The record tells what went wrong, and the present state
//! what is left to change.

use std::time::{Duration, UNIX_EPOCH};

use octelium_actors::{
    router::{EffectiveConfig, Route},
    symptom::{Kind as Noticed, Symptom},
};
use octelium_api::{
    Kind,
    control::{
        Explanation, Remedy,
        explanation::{Cause, Verdict},
    },
    core::service::spec::Mode,
    name::API_SERVICE,
    source::Source,
};
use octelium_http::Code;

use super::{Case, Recorded, Rights, explanation::named_config, recorded::text, words};
use crate::explain::advice::{self, Adviser, elsewhere};

impl Case {
    pub(super) fn add_remedies(&self, all: &mut Explanation, sources: &[Source], rights: &Rights) {
        let is_adjustable = |route: &&Route| route.reference.name == all.service && !route.is_transparent;
        let Some(route) = self.route.as_deref().filter(is_adjustable) else { return };
        let may_read = rights.allows("GetService") || rights.may_get(&self.state, Kind::Service, &all.service);
        let is_of_tool = self.record.as_ref().and_then(Recorded::refused_request).is_some();
        if !may_read || is_of_tool || all.service == API_SERVICE {
            return;
        }

        let Some(stored) = self.state.get(Kind::Service, &route.uid) else { return };
        let config = named_config(route, &all.config).or(route.config.as_ref()).map(AsRef::as_ref);
        let now = UNIX_EPOCH + Duration::from_nanos(self.now_unix_nanos.unsigned_abs());
        let Some(adviser) = Adviser::new(&stored.object, route, config, now) else { return };

        let remedies = match &self.record {
            _ if all.cause() == Cause::Policy => Vec::from_iter(self.admit(all, sources, route, &adviser)),
            Some(record) => Failure { record, route, config, adviser }.remedies(all),
            None => return,
        };
        if !remedies.is_empty() {
            all.advice = octelium_api::why::advice(&remedies);
            all.remedies = remedies;
        }
    }

    /// Adds the caller to the `allow` that leaves it out now.
    fn admit(&self, all: &Explanation, sources: &[Source], route: &Route, adviser: &Adviser<'_>) -> Option<Remedy> {
        // Another team's User needs a share first.
        let is_within_team =
            self.session.as_ref()?.user.team().is_none() || octelium_api::name::suffix(&all.user) == route.team();
        if all.verdict() != Verdict::Denied || all.present() != Verdict::Denied || !is_within_team {
            return None;
        }
        let rule = match all.rules.iter().zip(sources).find(|(rule, _)| rule.is_deciding) {
            Some((rule, source)) => source.is_allow().then_some(rule)?,
            None => words::unmatched_allow(all, sources)?,
        };
        let field = rule.error.is_empty().then_some(&rule.name)?;

        let text = format!("If it should pass, add the User or one of its Groups to `{field}`:");
        adviser.set(text, &[format!("{field}.users+={}", all.user)])
    }
}

/// A recorded request that no rule has denied.
struct Failure<'a> {
    record: &'a Recorded,
    route: &'a Route,
    config: Option<&'a EffectiveConfig>,
    adviser: Adviser<'a>,
}

impl Failure<'_> {
    fn remedies(&self, all: &mut Explanation) -> Vec<Remedy> {
        let adviser = &self.adviser;
        let origin = text(&self.record.http()["request"]["origin"]);
        if let Some(symptom) = self.symptom().filter(|_| all.plugin.is_empty()) {
            match all.verdict() {
                Verdict::Allowed => all.summary = format!("{} {}", all.summary, advice::sentence(&symptom)),
                _ => all.summary = advice::sentence(&symptom),
            }
            return adviser.against(&symptom, &all.path, origin);
        }

        // A check sends a GET, which says little about the path of another method.
        let check = |text| adviser.check(text, if all.method == "GET" { &all.path } else { "/" });
        let remedies = match Code::ALL.iter().find(|code| code.text() == all.code) {
            Some(Code::OriginDenied) => {
                return adviser.allow_origin(origin, all.method != "OPTIONS" && !all.user.is_empty());
            }
            _ if !self.is_application() || !all.plugin.is_empty() => Vec::new(),
            Some(Code::BodyTooLarge) => vec![self.allow_body()],
            Some(Code::NotFound) if self.route.mode == Mode::Grpc => {
                vec![elsewhere(
                    "A Service of mode GRPC serves only calls. Publish the upstream again without \
                     `mode` for the rest.",
                )]
            }
            Some(Code::UpstreamUnreachable | Code::UpstreamTimeout) => {
                vec![check("Check that the upstream runs, and that the nodes reach it at this address:")]
            }
            Some(Code::UpstreamClosed | Code::UpstreamMalformed) if self.record.at("/isAborted") != true => {
                vec![check(
                    "It may expect another scheme, such as `https://` or `h2c://`. Let a node find \
                     the line to add:",
                )]
            }
            None if all.cause() == Cause::Upstream => {
                let (other_host, name) = adviser.other_host();
                let send_host = |when: &str| {
                    adviser.set(format!("{when}, send {name} as `Host`:"), std::slice::from_ref(&other_host))
                };
                let search =
                    check("It may refuse the scheme, `Host` or `X-Forwarded-For`. Let a node find the line to add:");
                let translate = || {
                    adviser.set(
                        "If it expects its own address in `Origin` or `Destination`, send that:",
                        &[adviser.translation()?],
                    )
                };
                let log = elsewhere(&all.advice);
                match all.status {
                    400 | 401 | 403 | 422
                        if !origin.is_empty() || self.record.http()["request"]["referer"].is_string() =>
                    {
                        vec![
                            translate().filter(|_| !adviser.preserves_host()),
                            send_host("If it refuses the page's `Origin` or `Referer`"),
                            adviser.set(
                                "If it knows only its own address, hide the public one:",
                                &adviser.own_address_only(),
                            ),
                            search,
                            log,
                        ]
                    }
                    400 | 502 if matches!(all.method.as_str(), "MOVE" | "COPY") => vec![translate(), log],
                    400 => vec![search, log],
                    403 => vec![search, adviser.send_token(), log],
                    404 => vec![log, check("If it serves several sites, let a node try another `Host`:")],
                    411 => vec![adviser.set(
                        "It needs `Content-Length`, so read each body before it is sent:",
                        &["spec.config.http.enableRequestBuffering=true".to_owned()],
                    )],
                    421 => vec![send_host("As it doesn't serve this host"), search],
                    _ => Vec::new(),
                }
            }
            _ => Vec::new(),
        };
        remedies.into_iter().flatten().collect()
    }

    /// Models, tools and agents have their own clients, settings and checks.
    fn is_application(&self) -> bool {
        self.route.llm.is_none() && self.route.mcp.is_none() && self.route.a2a.is_none()
    }

    fn symptom(&self) -> Option<Symptom> {
        let symptom = Noticed::named(self.record.text("/symptom/type"))?.about(self.record.text("/symptom/subject"));
        let applies = self.is_application() || matches!(symptom.kind, Noticed::Preflight | Noticed::KeyAsPassword);
        applies.then_some(symptom)
    }

    fn allow_body(&self) -> Option<Remedy> {
        // 0 if the length wasn't declared.
        let bytes = self.record.http()["request"]["bodyBytes"].as_u64().unwrap_or_default();
        let is_exceeded = |limit: u64| limit > 0 && (bytes == 0 || bytes > limit);
        let larger = |limit: u64| bytes.max(limit.saturating_mul(2)).checked_next_power_of_two();

        let streamed = self.config.map_or(0, |config| config.body_bytes_max);
        let buffered = self.route.body.bytes_max as u64;
        if is_exceeded(streamed) {
            return self
                .adviser
                .set("Accept larger bodies:", &[self.adviser.http(&format!("maxBodySize={}", larger(streamed)?))]);
        }
        let assignment =
            format!("spec.config.http.body.maxRequestSize={}", larger(buffered).filter(|_| is_exceeded(buffered))?);
        self.adviser.set("The Service reads each body whole. Accept larger ones:", &[assignment])
    }
}
