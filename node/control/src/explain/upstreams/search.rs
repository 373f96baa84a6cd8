//! Judges one endpoint's response, and searches for the setting with which it answers better.

use std::time::Duration;

use octelium_actors::{
    router::{Scheme, Upstream},
    symptom::{Kind, Probe, Probed},
};
use octelium_api::control::{Remedy, UpstreamCheck, upstream_check::State};
use octelium_http::Code;
use tokio::time::timeout;

use super::Check;
use crate::{
    events::plain,
    explain::advice::{self, Adviser, elsewhere},
};

/// For all requests after the first.
const SEARCH_WITHIN: Duration = Duration::from_secs(15);
/// A plain server may take a handshake for the beginning of a request, and wait for the rest.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(8);
const PROBLEM_BYTES_MAX: usize = 700;
/// What WebSocket handshakes offer, in turn. libwebsockets refuses a subprotocol that it doesn't know, and brokers of MQTT may
/// insist on theirs.
const SUBPROTOCOLS: [&str; 2] = ["", "mqtt"];

pub(super) async fn run(check: &Check<'_>, probe: Probe) -> UpstreamCheck {
    let config = &probe.config;
    let endpoints = config.delivery.as_ref().map_or(config.upstream.as_slice(), |delivery| &delivery.endpoints);
    let upstream = &*endpoints[probe.endpoint];
    let scheme = match upstream.scheme {
        Scheme::Https => "https",
        Scheme::Http if upstream.is_http2 => "h2c",
        Scheme::Http => "http",
    };
    let subject = UpstreamCheck {
        config: config.name.to_string(),
        url: format!("{scheme}://{}", upstream.authority.to_str().unwrap_or_default()),
        path: probe.target.clone(),
        ..UpstreamCheck::default()
    };

    let adviser = Adviser::new(check.service, check.route, Some(config), check.inner.store.now().system_time());
    // Policies decide for each caller which Session may serve it.
    let Some(adviser) = adviser.filter(|_| upstream.user.is_none()) else {
        return UpstreamCheck { problem: "It runs at a connected client.".to_owned(), ..subject };
    };
    if probe.is_bare && upstream.client_certificate.is_some() {
        return UpstreamCheck { problem: "Its credential is lent, or depends on the caller.".to_owned(), ..subject };
    }
    let first = check.send(check.route, probe.clone()).await;

    let search = Search { check, adviser, upstream, probe: &probe, first };
    let found = timeout(SEARCH_WITHIN, Box::pin(search.with_changes())).await.ok().flatten();
    let Finding { state, problem, remedies } = found.unwrap_or_else(|| search.as_it_is());
    let problem = plain(&problem, PROBLEM_BYTES_MAX);
    UpstreamCheck { state: state.into(), status: search.first.status.into(), problem, remedies, ..subject }
}

struct Finding {
    state: State,
    problem: String,
    remedies: Vec<Remedy>,
}

impl Finding {
    fn new(state: State, problem: impl Into<String>, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        Self { state, problem: problem.into(), remedies: remedies.into_iter().collect() }
    }
}

/// A change of headers that is worth a try.
struct Candidate {
    assignment: String,
    /// What was wrong if it helps.
    problem: &'static str,
    /// What it does.
    action: String,
}

struct Search<'a> {
    check: &'a Check<'a>,
    adviser: Adviser<'a>,
    upstream: &'a Upstream,
    probe: &'a Probe,
    /// The result with the Service as it is.
    first: Probed,
}

impl Search<'_> {
    /// What the first request alone tells.
    fn as_it_is(&self) -> Finding {
        let Probed { status, failure, symptom, is_grpc, .. } = &self.first;
        if let Some(symptom) = symptom {
            let is_failure = failure.is_some() || matches!(symptom.kind, Kind::CredentialRefused | Kind::RedirectLoop);
            let state = if is_failure { State::Failed } else { State::Warning };
            return Finding::new(state, advice::sentence(symptom), self.adviser.against(symptom, "", ""));
        }
        if let Some(failure) = failure {
            let is_away = matches!(failure.code, Code::UpstreamUnreachable | Code::UpstreamTimeout);
            let remedy = elsewhere("Check that it runs, and that it listens at an address which the nodes reach.");
            let problem = format!("{} Cause: {}.", failure.code.sentence(), failure.cause);
            return Finding::new(State::Failed, problem, remedy.filter(|_| is_away));
        }

        let state = match status {
            _ if self.upstream.is_grpc && !is_grpc => {
                return Finding::new(State::Warning, "It doesn't answer with gRPC.", None);
            }
            300..400 | 404 if let Some(agent) = &self.check.route.a2a => {
                let remedy = elsewhere("Correct the upstream's URL, or name the card's path with `--a2a-card`.");
                return Finding::new(State::Failed, format!("It has no agent card at `{}`.", agent.card_path), remedy);
            }
            500.. | 421 => State::Failed,
            400 | 403 => State::Warning,
            _ => return Finding::new(State::Passed, "", None),
        };
        let remedy = elsewhere("Look for the request in the upstream's own log, or check another path.");
        let token = (*status == 403).then(|| self.adviser.send_token()).flatten();
        Finding::new(state, format!("It answers with the status {status}."), token.into_iter().chain(remedy))
    }

    async fn with_changes(&self) -> Option<Finding> {
        if let Some(found) = self.other_headers().await {
            return Some(found);
        }
        if self.serves_only_websocket().await {
            return Some(Finding::new(
                State::Passed,
                "It refuses a plain GET, but accepts a WebSocket handshake.",
                None,
            ));
        }

        // Go and nginx answer a plain request at a port for TLS with 400.
        let first = &self.first;
        let is_suspect = is_garbled(first)
            || matches!(first.status, 400 | 426 | 505)
            || first.failure.is_some() && self.upstream.is_http2;
        if is_suspect && self.upstream.scheme == Scheme::Http { self.other_scheme().await } else { None }
    }

    async fn other_headers(&self) -> Option<Finding> {
        let first = &self.first;
        // nginx's 444 closes the connection for a host that it doesn't know.
        if is_garbled(first) {
            return self.first_that(self.probe, vec![self.other_host()], is_accepted).await;
        }
        if first.failure.is_some() || self.upstream.is_grpc {
            return None;
        }

        if let Some(symptom) = first.symptom.as_ref().filter(|_| has_wrong_address(first)) {
            let is_better = |probed: &Probed| (200..400).contains(&probed.status) && !has_wrong_address(probed);
            let found = self.first_that(self.probe, vec![self.other_host(), self.forwarded()], is_better).await?;
            return Some(Finding { problem: advice::sentence(symptom), ..found });
        }
        if is_refusal(first) {
            // A server's default site may know no path at all.
            let is_better = |probed: &Probed| is_accepted(probed) && (probed.status != 404 || first.status != 403);
            return self
                .first_that(self.probe, vec![self.other_host(), self.localhost(), self.not_forwarded()], is_better)
                .await;
        }
        if first.status == 404 {
            let is_better = |probed: &Probed| matches!(probed.status, 200..=399 | 401);
            if let Some(found) = self.first_that(self.probe, vec![self.other_host()], is_better).await {
                return Some(found);
            }
        }
        self.with_origin().await
    }

    /// Mosquitto closes the connection for any other request, and other such servers answer 400, 403 or 426.
    async fn serves_only_websocket(&self) -> bool {
        let is_refused = is_garbled(&self.first) || matches!(self.first.status, 400 | 403 | 426);
        // A handshake would use HTTP/1.1, and hide a wrong scheme.
        if !is_refused || self.upstream.is_http2 || self.check.route.a2a.is_some() {
            return false;
        }

        for subprotocol in SUBPROTOCOLS {
            let probe = Probe { websocket: Some(subprotocol), ..self.probe.clone() };
            if self.check.send(self.check.route, probe).await.status == 101 {
                return true;
            }
        }
        false
    }

    async fn other_scheme(&self) -> Option<Finding> {
        let adviser = &self.adviser;
        let https = adviser.with_scheme("https");
        if let Ok(Some(probed)) = timeout(HANDSHAKE_WITHIN, self.check.send_changed(adviser, &https, self.probe)).await
        {
            let expects_tls = |remedies| Some(Finding::new(State::Failed, "The upstream expects TLS.", remedies));
            match probed.symptom.map(|symptom| symptom.kind) {
                Some(Kind::CertificateUntrusted) => return expects_tls(adviser.trust(&https)),
                kind if probed.failure.is_none() || kind == Some(Kind::CertificateName) => {
                    return expects_tls(Vec::from_iter(adviser.set("Use HTTPS:", &https)));
                }
                _ => {}
            }
        }

        // Some servers reset whatever isn't a call.
        let call = self.check.send_changed(adviser, &["spec.mode=GRPC".to_owned()], self.probe).await;
        if self.first.failure.is_some() && call.is_some_and(|probed| probed.is_grpc) {
            return Some(match self.upstream.is_http2 {
                true => Finding::new(
                    State::Warning,
                    "Over HTTP/2, it answers only gRPC.",
                    elsewhere("If it has other paths, give them a route with its `http://` address."),
                ),
                false => Finding::new(State::Failed, "The upstream speaks gRPC.", adviser.serve_grpc()),
            });
        }

        let (scheme, version) = if self.upstream.is_http2 { ("http", "HTTP/1.1") } else { ("h2c", "HTTP/2") };
        let mut other = adviser.with_scheme(scheme);
        other.extend(self.upstream.is_grpc.then(|| "spec.mode=HTTP".to_owned()));
        let probed = self.check.send_changed(adviser, &other, self.probe).await?;
        let is_better = probed.failure.is_none() && probed.status != self.first.status;
        is_better.then(|| {
            Finding::new(State::Failed, format!("The upstream expects {version}."), adviser.set("Use that:", &other))
        })
    }

    /// Asks as a script of the Service's own pages does.
    async fn with_origin(&self) -> Option<Finding> {
        const PROBLEM: &str = "The upstream refuses the `Origin` of the Service's own pages.";
        let probe = Probe { has_origin: true, ..self.probe.clone() };
        let is_refused = |probed: &Probed| is_refusal(probed) || probed.status == 401 && self.first.status != 401;
        if probe.is_bare || !is_refused(&self.check.send(self.check.route, probe.clone()).await) {
            return None;
        }

        let action = "Send its own address as `Origin`".to_owned();
        let translation =
            self.adviser.translation().map(|assignment| Candidate { assignment, problem: PROBLEM, action });
        let candidates = translation.into_iter().chain([self.other_host(), self.localhost(), self.not_forwarded()]);
        let found = self.first_that(&probe, candidates.collect(), |it| is_accepted(it) && !is_refused(it)).await;
        let own_setting = elsewhere("Add the Service's URL to the origins that the application allows.");
        Some(Finding::new(
            State::Failed,
            PROBLEM,
            found.into_iter().flat_map(|found| found.remedies).chain(own_setting),
        ))
    }

    async fn first_that(
        &self,
        probe: &Probe,
        candidates: Vec<Candidate>,
        is_better: impl Fn(&Probed) -> bool,
    ) -> Option<Finding> {
        for Candidate { assignment, problem, action } in candidates {
            let assignments = [assignment];
            if let Some(probed) = self.check.send_changed(&self.adviser, &assignments, probe).await.filter(&is_better) {
                let text = format!("{action}. The node has tried that, and got the status {}:", probed.status);
                return Some(Finding::new(State::Failed, problem, self.adviser.set(text, &assignments)));
            }
        }
        None
    }

    fn other_host(&self) -> Candidate {
        let (assignment, name) = self.adviser.other_host();
        Candidate {
            assignment,
            problem: "The upstream doesn't serve the `Host` that it gets.",
            action: format!("Send {name} as `Host`"),
        }
    }

    /// Programs for one machine defend themselves against DNS rebinding.
    fn localhost(&self) -> Candidate {
        let assignment = self.adviser.http(&format!("header.host.value=localhost:{}", self.upstream.port));
        Candidate { assignment, action: "Send `localhost` as `Host`".to_owned(), ..self.other_host() }
    }

    fn forwarded(&self) -> Candidate {
        Candidate {
            assignment: self.adviser.http("header.forwardedMode=SET"),
            problem: "The upstream doesn't know its public address.",
            action: "Send `X-Forwarded-Host` and `X-Forwarded-Proto`".to_owned(),
        }
    }

    fn not_forwarded(&self) -> Candidate {
        Candidate {
            assignment: self.adviser.http("header.forwardedMode=DROP"),
            problem: "The upstream refuses `X-Forwarded-*` from a proxy that it doesn't know.",
            action: "Leave those headers out, so that it takes every caller for the node".to_owned(),
        }
    }
}

fn is_garbled(probed: &Probed) -> bool {
    probed.failure.as_ref().is_some_and(|it| matches!(it.code, Code::UpstreamClosed | Code::UpstreamMalformed))
}

/// Whether it has one of the statuses with which servers refuse a header.
fn is_refusal(probed: &Probed) -> bool {
    matches!(probed.status, 400 | 403 | 421)
}

fn is_accepted(probed: &Probed) -> bool {
    (200..500).contains(&probed.status) && !is_refusal(probed)
}

fn has_wrong_address(probed: &Probed) -> bool {
    probed
        .symptom
        .as_ref()
        .is_some_and(|it| matches!(it.kind, Kind::InternalRedirect | Kind::InternalLink | Kind::RedirectLoop))
}
