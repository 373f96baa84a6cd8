//! What helps against each symptom. A remedy that widens access names the condition under which that is safe.

use octelium_actors::{
    router::{Scheme, header_rules::Authorization},
    symptom::{Kind, Symptom},
};
use octelium_api::{
    control::Remedy,
    core::service::spec::Mode,
    long_form::{namespace, routes},
    name,
    origin::Origin,
};
use serde_json::{Value, json};

use super::{Adviser, elsewhere, is_plain_path};

const ALLOW_BASIC: &str = "spec.authentication.allowBasic=true";
const OPEN_ALL: &str = "spec.routes+={path: /, isAnonymous: true}";
const SEND_KEY: &str = "Log in again, or send a valid key as `Authorization: Bearer KEY`.";
const SEND_BOTH: &str =
    "Have the client send its key in the header `X-Octelium-Auth`, beside the upstream's own credential";

pub(in crate::explain) fn sentence(symptom: &Symptom) -> String {
    symptom.kind.sentence().replace("SUBJECT", &symptom.subject)
}

impl Adviser<'_> {
    /// `path` and `origin` are those of the request.
    pub fn against(&self, Symptom { kind, subject }: &Symptom, path: &str, origin: &str) -> Vec<Remedy> {
        let set = |text: &str, assignment: &str| self.set(text, &[assignment.to_owned()]);
        let open_all =
            || set("If the upstream checks every request itself, let anybody reach it without a key:", OPEN_ALL);

        let remedies = match kind {
            Kind::NoCredential => vec![
                elsewhere(SEND_KEY),
                set(
                    "If the client sends a password only when it is asked, as git does, ask for the \
                     key as one:",
                    ALLOW_BASIC,
                ),
                self.open(path),
            ],
            Kind::Webhook => vec![self.open(path), elsewhere("Have the sender add `Authorization: Bearer KEY`.")],
            Kind::Preflight => return self.allow_origin(origin, false),
            Kind::KeyAsPassword => vec![set("Accept keys as passwords:", ALLOW_BASIC)],
            Kind::KeyInHeader
                if let Some(block) = self.spec.authentication.as_ref().filter(|it| !it.key_header.is_empty()) =>
            {
                vec![elsewhere(&format!("Send it as `{}`, which the Service reads now.", block.key_header))]
            }
            Kind::KeyInHeader => {
                vec![set("Read keys from that header:", &format!("spec.authentication.keyHeader={subject}"))]
            }
            Kind::KeyInQuery => {
                vec![set("Read keys from that parameter:", &format!("spec.authentication.keyParameters+={subject}"))]
            }
            Kind::ForeignPassword => vec![
                set("Give the client a key as its password, and accept that:", ALLOW_BASIC)
                    .or_else(|| elsewhere("Give the client a key as its password.")),
                self.pass_authorization(),
                open_all(),
            ],
            Kind::ForeignToken => vec![elsewhere(SEND_KEY), self.pass_authorization(), open_all()],
            Kind::ForeignSignature => vec![
                self.sign("Give the client a key as `AWS_SESSION_TOKEN`, and let the gateway sign for it.")
                    .or_else(|| elsewhere("Give the client a key as `AWS_SESSION_TOKEN`.")),
                self.set(
                    "If the upstream checks every signature itself, let anybody reach it, with the \
                     `Host` that was signed:",
                    &[OPEN_ALL.to_owned(), self.http("header.host.preserve=true")],
                ),
            ],
            Kind::GrpcOverHttp1 => return self.serve_grpc(),
            Kind::NoTls => vec![self.set("If the network to it is safe, use plain HTTP:", &self.with_scheme("http"))],
            Kind::CertificateUntrusted => return self.trust(&[]),
            Kind::CertificateName => vec![
                set(
                    "If this name is the right server's, expect it:",
                    &format!("{}.tls.serverName={subject}", self.config_path()),
                ),
                elsewhere(
                    "Give the upstream a certificate for the host in its URL. For a self-signed one, \
                     `tls.serverName` can be its common name.",
                ),
                self.skip_verification(&[]),
            ],
            Kind::HeadTimeout => vec![
                self.wait("If it may take that long, as a long poll does, wait longer:", "responseHead", subject),
                self.check("See whether it answers at all:", "/"),
            ],
            Kind::IdleTimeout => {
                vec![self.wait("If it may pause that long, as a watch does, wait longer:", "idle", subject)]
            }
            Kind::TotalTimeout => vec![self.wait("If it may take that long, allow more time:", "total", subject)],
            Kind::WantsPassword | Kind::WantsToken | Kind::WantsSignature
                if let Some(remedy) = self.lend_credential(path) =>
            {
                vec![Some(remedy)]
            }
            Kind::WantsPassword => vec![
                self.with_secret(
                    "Let the gateway log in for all callers. Replace USERNAME, and enter the password:",
                    |secret| vec![format!("spec.upstreamAuth={{username: USERNAME, fromSecret: {secret}}}")],
                ),
                self.pass_authorization(),
            ],
            Kind::WantsToken => vec![self.send_token(), self.pass_authorization()],
            Kind::WantsSignature => vec![self.sign("Let the gateway sign for all callers.")],
            Kind::CredentialRefused => {
                vec![elsewhere(
                    "Check the user name or header, and replace the value with `octeliumctl update \
                     secret NAME`.",
                )]
            }
            Kind::SignatureRefused => vec![self.public_host("A signature covers `Host`, so pass on the caller's:")],
            Kind::InternalRedirect => vec![
                self.follow_to_https(subject),
                self.edit("Rewrite such redirects:", "rewriteRedirects", subject, json!({})),
                elsewhere("Set the application's own base URL to that of the Service."),
            ],
            Kind::RedirectLoop => vec![
                self.public_host("If it insists on its public name, send that as `Host`:"),
                elsewhere(
                    "Have the application trust `X-Forwarded-Proto`, or give the Service its \
                     `https://` address.",
                ),
            ],
            Kind::InternalLink => {
                let rule = json!({ "contentTypes": ["text/html", "application/json", "application/xml"] });
                vec![
                    self.edit("Replace it in responses:", "replace", subject, rule),
                    elsewhere("Set the application's own base URL to that of the Service."),
                ]
            }
        };
        remedies.into_iter().flatten().collect()
    }

    /// Adds `rule`, from an internal origin to the caller's, to a list of edits in the form that the Service uses.
    fn edit(&self, text: &str, list: &str, origin: &str, mut rule: Value) -> Option<Remedy> {
        // Or `http://app` would match `http://apple.example`.
        let end = if Origin::parse(origin).is_some_and(|origin| origin.port.is_none()) { "/" } else { "" };
        rule["from"] = json!(format!("{origin}{end}"));
        rule["to"] = json!(format!("$scheme://$http_host{end}"));

        // An upstream that links to its own address ignores the public one, and expects its own in `Referer` too.
        let upstream = self.config.and_then(|config| config.upstream.as_ref());
        let is_own = upstream.is_some_and(|it| origin.as_bytes().ends_with(it.authority.as_bytes()));
        let more = if is_own { self.own_address_only() } else { Vec::new() };
        let set = |assignment: String| self.set(text, &[vec![assignment], more.clone()].concat());

        let short = set(format!("spec.{list}+={rule}")).filter(|_| self.config_path() == "spec.config");
        short.or_else(|| set(self.http(&format!("{list}+={rule}"))))
    }

    /// Any sandboxed frame has the origin `null`, so that gets no command.
    pub fn allow_origin(&self, origin: &str, needs_cookies: bool) -> Vec<Remedy> {
        if Origin::parse(origin).is_none() {
            return Vec::new();
        }
        // A block of the Service's own would replace the inherited origins.
        if self.route.cors.is_some() && !self.route.is_transparent && namespace::own_cors(self.spec).is_none() {
            let text =
                format!("If you trust the pages of `{origin}`, allow them in the Namespace's `spec.defaults.cors`.");
            return Vec::from_iter(elsewhere(&text));
        }
        let block = match self.route.mode {
            Mode::Llm => "llm",
            Mode::Mcp => "mcp",
            _ => "http",
        };
        let both = [
            format!("spec.config.{block}.cors.allowOriginStringMatch+={origin}"),
            format!("spec.config.{block}.cors.allowCredentials=true"),
        ];

        let with_keys = format!("If you trust the pages of `{origin}`, let them call the Service:");
        let with_cookies = format!(
            "If you trust `{origin}` and all listed origins to act for whoever is logged in, \
                     allow cookies:"
        );
        let allows_any = self.route.cors.as_ref().is_some_and(|cors| cors.any_origin || cors.null_origin);
        let remedies = [
            self.set(with_keys, &both[..1]).filter(|_| !needs_cookies),
            self.set(with_cookies, &both).filter(|_| !allows_any),
        ];
        remedies.into_iter().flatten().collect()
    }

    /// Another mode comes second, as it changes what rules see.
    pub fn serve_grpc(&self) -> Vec<Remedy> {
        let is_https =
            self.config.and_then(|config| config.upstream.as_ref()).is_some_and(|it| it.scheme == Scheme::Https);
        let http2 = if is_https { vec![self.http("isUpstreamHTTP2=true")] } else { self.with_scheme("h2c") };
        let remedies = [
            self.set("Speak HTTP/2 to the upstream. Paths that need HTTP/1.1 then need a route of their own:", &http2),
            self.set(
                "Serve only gRPC, with gRPC-Web too. Rules must then read `ctx.request.grpc`:",
                &["spec.mode=GRPC".to_owned()],
            ),
        ];
        remedies.into_iter().flatten().collect()
    }

    /// The ways to accept the upstream's certificate, each after the assignments in `first`.
    pub fn trust(&self, first: &[String]) -> Vec<Remedy> {
        let assignments = [first, &[format!("{}.tls.trustedCAs+=", self.config_path())]].concat();
        // Whoever may not skip the verification may not choose the authorities either.
        let Some((skip, start)) = self.skip_verification(first).zip(self.command("set", &assignments)) else {
            return Vec::new();
        };
        let text = "Save its certificate, or that of its authority, as `upstream.pem`, and trust that:".to_owned();
        vec![Remedy { text, command: format!("{start}\"$(cat upstream.pem)\"") }, skip]
    }

    fn skip_verification(&self, first: &[String]) -> Option<Remedy> {
        let assignments = [first, &[format!("{}.tls.insecureSkipVerify=true", self.config_path())]].concat();
        self.set("Accept any certificate, although anybody on the way could then pose as the upstream:", &assignments)
    }

    fn open(&self, path: &str) -> Option<Remedy> {
        if routes::serving(self.spec, path).is_some_and(|route| route.is_anonymous) {
            return elsewhere(
                "Its route is anonymous now, except for spellings that an upstream could take for \
                     another path.",
            );
        }
        // Whoever has sent the request has chosen the path.
        let mut guarded = self.spec.routes.iter().filter(|route| route.allow.is_some() || !route.require.is_empty());
        if guarded.any(|route| routes::is_under_in_any_case(path, &route.path)) {
            return None;
        }

        let path = Some(path.trim_end_matches('/')).filter(|path| is_plain_path(path))?;
        let text = format!(
            "If the upstream checks such requests itself, as for a webhook, let anybody reach \
                     `{path}` and all below it:"
        );
        self.set(text, &[format!("spec.routes+={{path: {path}, isAnonymous: true}}")])
    }

    fn lend_credential(&self, path: &str) -> Option<Remedy> {
        self.config?.auth.as_ref()?;
        let open = routes::serving(self.spec, path).filter(|route| route.is_anonymous)?;
        let index = self.spec.routes.iter().position(|route| route.path == open.path)?;
        let text = "An anonymous route doesn't send the Service's credential. If anybody may use that there, send it:";
        self.set(text, &[format!("spec.routes[{index}].withUpstreamAuth=true")])
    }

    fn public_host(&self, text: &str) -> Option<Remedy> {
        self.set(text, &[self.other_host().0]).filter(|_| !self.preserves_host())
    }

    fn follow_to_https(&self, origin: &str) -> Option<Remedy> {
        let config = self.config.filter(|config| config.delivery.as_ref().is_none_or(|it| it.endpoints.len() == 1))?;
        let upstream = config.upstream.as_ref().filter(|upstream| upstream.scheme == Scheme::Http)?;
        Origin::parse(origin).filter(|origin| origin.scheme == "https" && *origin.host == *upstream.host)?;
        self.set("Use that address:", &self.with_origins(|_| Some(origin.to_owned())))
    }

    /// `seconds` is the limit that was exceeded.
    fn wait(&self, text: &str, field: &str, seconds: &str) -> Option<Remedy> {
        let longer = if seconds.parse::<u64>().is_ok_and(|seconds| seconds > 1800) { "24h" } else { "1h" };
        self.set(text, &[format!("{}={longer}", self.timeout_path(field))])
    }

    fn pass_authorization(&self) -> Option<Remedy> {
        let config = self.config.filter(|config| config.auth.is_none())?;
        match config.headers.as_ref().is_some_and(|rules| matches!(rules.authorization, Authorization::Pass)) {
            true => elsewhere(&format!("{SEND_BOTH}.")),
            false => self
                .set(format!("{SEND_BOTH}. Pass `Authorization` on:"), &[self.http("header.authorizationMode=PASS")]),
        }
    }

    /// The upstream reads its token where its clients put the gateway's key.
    pub fn send_token(&self) -> Option<Remedy> {
        let header = self.spec.authentication.as_ref().map(|block| &block.key_header).filter(|name| !name.is_empty());
        let place =
            if header.is_some() { "" } else { " Add `spec.upstreamAuth.header=NAME` unless it is a bearer token." };
        self.with_secret(
            &format!("If it needs a token, let the gateway send one for all callers.{place} Enter the token:"),
            |secret| {
                let header = header.map(|name| format!("spec.upstreamAuth.header={name}"));
                [format!("spec.upstreamAuth.fromSecret={secret}")].into_iter().chain(header).collect()
            },
        )
    }

    fn sign(&self, text: &str) -> Option<Remedy> {
        let text = format!("{text} Replace ACCESS_KEY_ID, check the region, and enter the secret key:");
        self.with_secret(&text, |secret| {
            let key = format!("accessKeyID: ACCESS_KEY_ID, secretAccessKey: {{fromSecret: {secret}}}");
            let auth = self.http(&format!("auth.sigv4={{service: s3, region: us-east-1, {key}}}"));
            // Without it, some servers check the signature against `X-Forwarded-Host`.
            [auth].into_iter().chain(self.translation()).collect()
        })
    }

    /// Creates a Secret first, whose name `assignments` gets.
    fn with_secret(&self, text: &str, assignments: impl Fn(&str) -> Vec<String>) -> Option<Remedy> {
        self.config.filter(|config| config.auth.is_none())?;
        let (service, _) = name::split_service(self.service.name());
        let stem = service[..service.floor_char_boundary(30)].trim_end_matches('-');
        let secret = format!("{stem}-upstream{}", self.route.team().map(|team| format!(".{team}")).unwrap_or_default());

        let set = self.set(text, &assignments(&secret))?;
        Some(Remedy { command: format!("octeliumctl create secret {secret} && {}", set.command), ..set })
    }
}
