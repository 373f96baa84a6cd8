//! Reads a provider's claims as its IdentityProvider says: the person's address, identifier and groups.

use octelium_api::{
    core::{
        Condition,
        condition::Type as Test,
        identity_provider::{
            Spec,
            spec::{Oidc, Type, group_rule},
        },
    },
    validate,
};
use serde_json::Value;

use crate::{github::VERIFIED_EMAILS, jwt::Claims};

const ALIASES_MAX: usize = 16;
const ALIAS_BYTES_MAX: usize = 256;

/// What a provider says about a person.
pub struct Person<'a> {
    pub spec: &'a Spec,
    pub claims: &'a Claims,
}

/// An address in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub text: String,
    pub is_verified: bool,
}

impl<'a> Person<'a> {
    fn oidc(&self) -> Option<&'a Oidc> {
        if let Some(Type::Oidc(oidc)) = &self.spec.r#type { Some(oidc) } else { None }
    }

    fn claim_name(&self, configured: impl FnOnce(&'a Oidc) -> &'a String, default: &'a str) -> &'a str {
        self.oidc().map(configured).filter(|name| !name.is_empty()).map_or(default, String::as_str)
    }

    fn email_claim(&self) -> &'a str {
        self.claim_name(|oidc| &oidc.email_claim, "email")
    }

    fn groups_claim(&self) -> &'a str {
        self.claim_name(|oidc| &oidc.groups_claim, "groups")
    }

    fn identifier_claim(&self) -> &'a str {
        self.claim_name(|oidc| &oidc.identifier_claim, if self.oidc().is_some() { self.email_claim() } else { "login" })
    }

    /// A claim that is a text.
    pub fn text(&self, claim: &str) -> Option<&'a str> {
        self.claims.get(claim)?.as_str().filter(|text| !text.is_empty())
    }

    pub fn address(&self) -> Option<Address> {
        self.address_in(self.email_claim())
    }

    fn address_in(&self, claim: &str) -> Option<Address> {
        // Azure AD B2C's `emails` is a list.
        let text = self.text(claim).or_else(|| self.claims.get(claim).filter(|_| claim != "email")?[0].as_str());
        // Not `to_lowercase`: it turns the Kelvin sign into `k`.
        let text = text.map(str::to_ascii_lowercase).filter(|text| validate::is_email(text))?;
        let (_, domain) = text.split_once('@')?;
        let is_verified = match self.claims.get("email_verified").filter(|_| claim == "email") {
            // Cognito sends a text.
            Some(said) if !said.is_null() => said == true || said == "true",
            _ => self.spec.trusted_email_domains.iter().any(|trusted| trusted.eq_ignore_ascii_case(domain)),
        };
        Some(Address { text, is_verified })
    }

    /// The main one comes first. Only GitHub tells of others.
    pub fn verified_addresses(&self) -> Vec<String> {
        let main = self.address().filter(|address| address.is_verified).map(|address| address.text);
        let listed = self.claims.get(VERIFIED_EMAILS).filter(|_| self.oidc().is_none()).and_then(Value::as_array);
        let others = listed.into_iter().flatten().filter_map(Value::as_str).filter(|text| validate::is_email(text));
        main.iter().cloned().chain(others.filter(|text| main.as_deref() != Some(*text)).map(str::to_owned)).collect()
    }

    /// Entra's ID of the person. Unlike its `sub`, that is the same in all applications.
    pub fn object_id(&self) -> Option<&'a str> {
        self.text("tid").and(self.text("oid")).filter(|id| is_alias(id))
    }

    /// The person's user names and addresses, in lower case and without spaces or colons. They may have chosen these freely.
    pub fn aliases(&self) -> Vec<String> {
        let claims = [self.email_claim(), self.identifier_claim(), "email", "preferred_username", "upn"];
        let named = claims.into_iter().filter_map(|claim| self.text(claim)).map(str::to_ascii_lowercase);
        let mut all: Vec<String> =
            named.chain(self.verified_addresses()).filter(|text| is_alias(text)).take(ALIASES_MAX).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Whether `checkEmailVerified` refuses the log-in.
    pub fn fails_email_check(&self) -> bool {
        self.oidc().is_some_and(|oidc| oidc.check_email_verified)
            && !self.address().is_some_and(|address| address.is_verified)
    }

    /// What a User's `identities` must have. An address counts only if it is verified.
    pub fn identifier(&self) -> Option<String> {
        match self.identifier_claim() {
            claim if self.is_found_by_address() => {
                self.address_in(claim).filter(|address| address.is_verified).map(|address| address.text)
            }
            claim => self.text(claim).filter(|text| text.len() <= 256).map(str::to_owned),
        }
    }

    /// Whether the identifier is an address or a login at GitHub, whose case doesn't count.
    pub fn ignores_case(&self) -> bool {
        self.oidc().is_none() || self.is_found_by_address()
    }

    fn is_found_by_address(&self) -> bool {
        ["email", self.email_claim()].contains(&self.identifier_claim())
    }

    /// Whether the provider lists the person in this group. Some send a single group as a text.
    pub fn is_in(&self, group: &str) -> bool {
        let is_it = |one: &Value| match self.oidc() {
            Some(_) => one == group,
            None => one.as_str().is_some_and(|one| one.eq_ignore_ascii_case(group)),
        };
        match self.claims.get(self.groups_claim()) {
            Some(Value::Array(all)) => all.iter().any(is_it),
            one => one.is_some_and(is_it),
        }
    }

    /// Whether rules need the groups, and the provider has left them out because there are too many. Entra does that above 200.
    pub fn has_too_many_groups(&self) -> bool {
        let claim = self.groups_claim();
        let is_elsewhere = self.claims.get("_claim_names").is_some_and(|names| names.get(claim).is_some())
            || self.claims.get("hasgroups").is_some_and(|said| said == true || said == "true");
        is_elsewhere && !self.claims.contains_key(claim) && self.read_by_rules().contains(&claim)
    }

    /// Whether rules read a claim that isn't there.
    pub fn lacks_claims_for_rules(&self) -> bool {
        self.missing_claim().is_some()
    }

    /// The first such claim.
    pub fn missing_claim(&self) -> Option<&'a str> {
        self.read_by_rules().into_iter().find(|claim| !self.claims.contains_key(*claim))
    }

    /// Whether nothing can be decided without UserInfo: it is configured, or a claim that the log-in reads is missing.
    pub fn needs_user_info(&self) -> bool {
        self.oidc().is_some_and(|oidc| oidc.use_user_info_endpoint)
            || self.lacks_claims_for_rules()
            || [self.email_claim(), self.identifier_claim()].into_iter().any(|claim| !self.claims.contains_key(claim))
    }

    /// Whether only UserInfo could say that the address is verified, as at Okta.
    pub fn is_address_in_doubt(&self) -> bool {
        self.email_claim() == "email"
            && !self.claims.contains_key("email_verified")
            && self.address().is_some_and(|address| !address.is_verified)
    }

    /// The claims as conditions see them. The groups are a list, also if there is one or none.
    pub fn assertion_map(&self) -> Claims {
        let mut claims = self.claims.clone();
        let groups = claims.entry(self.groups_claim()).or_insert(Value::Null);
        *groups = match groups.take() {
            Value::Null => Value::Array(Vec::new()),
            one @ Value::String(_) => Value::Array(vec![one]),
            all => all,
        };
        claims
    }

    /// The names of the claims that the provider's rules read.
    fn read_by_rules(&self) -> Vec<&'a str> {
        let mut names = Vec::new();
        let mut conditions: Vec<&Condition> = self.spec.admission.iter().collect();
        conditions.extend(self.spec.aal_rules.iter().filter_map(|rule| rule.condition.as_ref()));
        conditions.extend(self.spec.post_authentication_rules.iter().filter_map(|rule| rule.condition.as_ref()));
        for rule in self.spec.group_rules.iter().filter_map(|rule| rule.r#type.as_ref()) {
            match rule {
                group_rule::Type::From(_) => names.push(self.groups_claim()),
                group_rule::Type::Condition(condition) => conditions.push(condition),
            }
        }
        while let Some(condition) = conditions.pop() {
            match &condition.r#type {
                Some(Test::Match(text) | Test::Not(text)) => {
                    names.extend(text.split("assertionMap").skip(1).filter_map(selected));
                    // However the expression gets to them.
                    names.extend(Some(self.groups_claim()).filter(|claim| text.contains(claim)));
                }
                Some(Test::All(all)) => conditions.extend(&all.of),
                Some(Test::Any(any)) => conditions.extend(&any.of),
                Some(Test::None(none)) => conditions.extend(&none.of),
                Some(Test::MatchAny(_) | Test::Opa(_) | Test::Select(_)) | None => {}
            }
        }
        names
    }
}

fn is_alias(text: &str) -> bool {
    text.len() <= ALIAS_BYTES_MAX && !text.contains(|sign: char| sign.is_control() || matches!(sign, ' ' | ':'))
}

/// The name in `.name` or `["name"]` at the start of `text`.
fn selected(text: &str) -> Option<&str> {
    match text.strip_prefix('.') {
        Some(rest) => rest.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '_').next(),
        None => text.strip_prefix('[')?.split(['"', '\'']).nth(1),
    }
}
