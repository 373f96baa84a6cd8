//! What `apply` refuses in an issuer's settings, beyond their form: keys that can't be used, rules that don't compile, and rules
//! that let in strangers.

use octelium_actors::issuers::{Authority, certificate_settings, settings};
use octelium_api::{
    Object,
    core::{
        Condition,
        condition::Type as Test,
        identity_provider::{
            Spec,
            spec::{oidc_identity_token::Type, user_rule},
        },
        login_context::Assertion,
    },
    validate::Violation,
};
use octelium_login::jwt::Keys;
use octelium_policy::{LoginCondition, LoginText, Value};

/// The most strings of a rule that strangers try as their names.
const LITERALS_MAX: usize = 32;
const NUMBER: &str = "31415926535897";

/// An issuer that signs a token with any audience for anyone with an account.
struct Shared {
    issuer: &'static str,
    /// The claims that tell whose repository it is, as a stranger's token has them. `{}` is what the stranger may choose.
    claims: &'static [(&'static str, &'static str)],
    remedy: &'static str,
}

const SHARED: [Shared; 2] = [
    Shared {
        issuer: "https://token.actions.githubusercontent.com",
        // Not `job_workflow_ref`: anyone can call a public workflow. Nor `actor`, who may comment on a stranger's issue.
        claims: &[
            ("sub", "repo:some-stranger/x{}:ref:refs/heads/{}"),
            ("repository", "some-stranger/x{}"),
            ("repository_id", NUMBER),
            ("repository_owner", "some-stranger"),
            ("repository_owner_id", NUMBER),
            ("workflow_ref", "some-stranger/x{}/.github/workflows/x.yml@refs/heads/{}"),
            ("enterprise", "some-stranger"),
            ("enterprise_id", NUMBER),
        ],
        remedy: "`repository_id` or `repository_owner_id`",
    },
    Shared {
        issuer: "https://gitlab.com",
        claims: &[
            ("sub", "project_path:some-stranger/x{}:ref_type:branch:ref:{}"),
            ("project_path", "some-stranger/x{}"),
            ("project_id", NUMBER),
            ("namespace_path", "some-stranger"),
            ("namespace_id", NUMBER),
            ("job_project_path", "some-stranger/x{}"),
            ("job_project_id", NUMBER),
            ("job_namespace_path", "some-stranger"),
            ("job_namespace_id", NUMBER),
        ],
        remedy: "`project_id` or `namespace_id`",
    },
];

pub(super) fn check(object: &Object) -> Vec<Violation> {
    let mut found = Vec::new();
    if let Some((spec, block, _)) = certificate_settings(object) {
        for (index, pem) in block.trusted_c_as.iter().enumerate() {
            let path = format!("spec.clientCertificate.trustedCAs[{index}]");
            let error = Authority::read_all(pem).find_map(Result::err);
            found.extend(error.map(|error| Violation { path, message: error.to_string() }));
        }
        check_rules(spec, None, &mut found);
    }
    let Some((spec, block, _)) = settings(object) else { return found };
    if let Some(Type::JwksContent(text)) = &block.r#type
        && let Err(error) = Keys::parse(text.as_bytes())
    {
        found.push(Violation { path: "spec.oidcIdentityToken.jwksContent".to_owned(), message: error.to_string() });
    }
    let name = if let Some(Type::IssuerUrl(url)) = &block.r#type { url } else { &block.issuer };
    let shared = SHARED.iter().find(|shared| shared.issuer.eq_ignore_ascii_case(name.trim_end_matches('/')));
    let shared = shared.filter(|shared| {
        let Some(admission) = &spec.admission else { return true };
        LoginCondition::compile::<Assertion>(admission, "").is_ok_and(|it| shared.admits_strangers(admission, &it))
    });
    check_rules(spec, shared, &mut found);
    found
}

fn check_rules(spec: &Spec, shared: Option<&Shared>, found: &mut Vec<Violation>) {
    for (index, rule) in spec.user_rules.iter().enumerate() {
        if let Some(user_rule::Type::EmailEval(text)) = &rule.r#type
            && let Err(errors) = LoginText::compile::<Assertion>(text, &format!("spec.userRules[{index}].emailEval"))
        {
            found.extend(errors.into_iter().map(Violation::from));
        }
        let (Some(condition), path) = (&rule.condition, format!("spec.userRules[{index}].condition")) else { continue };
        match (LoginCondition::compile::<Assertion>(condition, &path), shared) {
            (Err(errors), _) => found.extend(errors.into_iter().map(Violation::from)),
            (Ok(compiled), Some(shared)) if shared.admits_strangers(condition, &compiled) => {
                let Shared { issuer, remedy, .. } = shared;
                let message = format!(
                    "could admit anybody's repository, since {issuer} signs tokens for all of them; compare {remedy}, here or in `admission`"
                );
                found.push(Violation { path, message });
            }
            _ => {}
        }
    }
}

impl Shared {
    /// Whether the condition could hold for a stranger who knows it, whatever the other claims are.
    fn admits_strangers(&self, condition: &Condition, compiled: &LoginCondition) -> bool {
        let mut texts = Vec::new();
        expressions(condition, &mut texts);
        let mut words = texts.iter().flat_map(|text| text.split(|sign: char| !sign.is_alphanumeric() && sign != '_'));
        let literals = texts.iter().flat_map(|text| text.split(['"', '\'']).skip(1).step_by(2));
        // `has()` of any other claim is false below, whatever a stranger's token has.
        !words.any(|word| self.claims.iter().any(|(name, _)| *name == word))
            || ["main"].into_iter().chain(literals.take(LITERALS_MAX)).any(|chosen| {
                let claims = self.claims.iter().map(|(name, text)| (*name, Value::string(text.replace("{}", chosen))));
                compiled.could_hold(&Value::map([("assertionMap", Value::map(claims))]), 0)
            })
    }
}

/// Its depth was checked when it was compiled.
fn expressions<'c>(condition: &'c Condition, found: &mut Vec<&'c str>) {
    let children = match &condition.r#type {
        Some(Test::Match(text) | Test::Not(text)) => return found.push(text),
        Some(Test::All(all)) => &all.of,
        Some(Test::Any(any)) => &any.of,
        Some(Test::None(none)) => &none.of,
        Some(Test::MatchAny(_) | Test::Opa(_) | Test::Select(_)) | None => return,
    };
    children.iter().for_each(|child| expressions(child, found));
}
