//! The selectors and expressions that say which requests a resource's rules, requirements, plugins and shares apply to.

use std::borrow::Cow;

use crate::{
    Object, allow, config,
    core::{
        Condition, Requirement, Selector, condition,
        policy::{
            self,
            spec::{enforcement_rule, rule},
        },
        service::spec::{
            Config,
            config::{Type, http, llm, mcp},
        },
    },
    require,
    selector::Selects,
    team::Team,
};

/// A selector or an expression, with its place.
pub struct Part<'o> {
    /// Such as `spec.require[0]`, or `spec.rules[0].condition.match`.
    pub path: String,
    /// What is written there.
    pub test: Test<'o>,
    /// Whether the requests for which it holds get less than others.
    pub restricts: bool,
    /// Whether a selector in its place must be a requirement's, and not under `select`.
    pub is_of_requirement: bool,
    /// Set if it belongs to the team's share of this Service.
    pub shared_service: Option<&'o str>,
}

/// What a [`Part`] has.
pub enum Test<'o> {
    /// It isn't empty.
    Selector(Cow<'o, Selector>),
    /// CEL.
    Expression(&'o str),
}

/// All that are in effect in a resource as it is written.
pub fn of(object: &Object) -> Vec<Part<'_>> {
    let mut found = Found(Vec::new());
    if let Object::Policy(policy) = object {
        policy.spec.iter().for_each(|spec| found.policy("spec", spec));
    }
    for (index, inline) in object.inline_policies().iter().enumerate() {
        let path = format!("spec.authorization.inlinePolicies[{index}].spec");
        inline.spec.iter().for_each(|spec| found.policy(&path, spec));
    }

    if let Object::Service(service) = object
        && let Some(spec) = &service.spec
    {
        require::fields(spec).for_each(|field| found.requirements(&field.owner, field.requirements));
        config::all(spec).for_each(|(path, config)| found.plugins(&path, config));
    }
    for (index, share) in Team::of(object).into_iter().flat_map(|team| &team.spec.shared_services).enumerate() {
        found.0.extend((!share.selects_all()).then(|| Part {
            path: format!("spec.team.sharedServices[{index}]"),
            test: Test::Selector(Cow::Owned(share.selector())),
            restricts: false,
            is_of_requirement: false,
            shared_service: Some(&share.name),
        }));
    }
    found.0
}

/// Whether it has a selector anywhere.
pub fn has_selector(condition: &Condition) -> bool {
    let mut found = Found(Vec::new());
    found.condition(String::new(), Some(condition), Effect::Neither);
    found.0.iter().any(|part| matches!(part.test, Test::Selector(_)))
}

/// What a condition does to the requests for which it holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// It is a requirement, or an ALLOW rule with a mark or an approval.
    Requires,
    Restricts,
    Admits,
    Neither,
}

impl Effect {
    fn negated(self) -> Self {
        match self {
            Self::Requires | Self::Restricts => Self::Admits,
            Self::Admits => Self::Restricts,
            Self::Neither => Self::Neither,
        }
    }
}

struct Found<'o>(Vec<Part<'o>>);

impl<'o> Found<'o> {
    fn add(&mut self, path: String, test: Test<'o>, effect: Effect) {
        let is_of_requirement = effect == Effect::Requires;
        let restricts = is_of_requirement || effect == Effect::Restricts;
        self.0.push(Part { path, test, restricts, is_of_requirement, shared_service: None });
    }

    fn policy(&mut self, path: &str, spec: &'o policy::Spec) {
        if spec.is_disabled {
            return;
        }
        for (index, rule) in spec.rules.iter().enumerate() {
            let effect = match rule.effect() {
                rule::Effect::Allow if rule.approval.is_none() && rule.mark.is_empty() => Effect::Admits,
                rule::Effect::Allow => Effect::Requires,
                _ => Effect::Restricts,
            };
            self.condition(format!("{path}.rules[{index}].condition"), rule.condition.as_ref(), effect);
        }
        for (index, rule) in spec.enforcement_rules.iter().enumerate() {
            let enforces = rule.effect() == enforcement_rule::Effect::Enforce;
            let effect = if enforces { Effect::Restricts } else { Effect::Admits };
            self.condition(format!("{path}.enforcementRules[{index}].condition"), rule.condition.as_ref(), effect);
        }
        self.requirements(path, &spec.require);
    }

    fn requirements(&mut self, owner: &str, all: &'o [Requirement]) {
        for (index, requirement) in all.iter().enumerate() {
            let path = format!("{owner}.require[{index}]");
            if !requirement.when.is_empty() {
                self.add(format!("{path}.when"), Test::Expression(&requirement.when), Effect::Requires);
            }
            if !requirement.selects_all() {
                self.add(path, Test::Selector(Cow::Owned(requirement.selector())), Effect::Requires);
            }
        }
    }

    fn plugins(&mut self, path: &str, config: &'o Config) {
        let http = if let Some(Type::Http(http)) = &config.r#type { Some(http) } else { None };
        let outer = if http.is_some() { format!("{path}.http") } else { path.to_owned() };
        // The three kinds of plugins have the same members, but no trait in common.
        macro_rules! add {
            ($block:expr, $member:literal, $restricting:pat) => {
                let plugins = $block.into_iter().flat_map(|block| &block.plugins).enumerate();
                for (index, plugin) in plugins.filter(|(_, plugin)| !plugin.is_disabled) {
                    let restricts = matches!(plugin.r#type, Some($restricting));
                    let effect = if restricts { Effect::Restricts } else { Effect::Neither };
                    let path = format!("{outer}{}.plugins[{index}].condition", $member);
                    self.condition(path, plugin.condition.as_ref(), effect);
                }
            };
        }

        use {llm::plugin::Type as OfModels, mcp::plugin::Type as OfTools};
        add!(http, "", http::plugin::Type::RateLimit(_));
        add!(
            allow::llm_block(config),
            ".llm",
            OfModels::Guardrail(_) | OfModels::RateLimit(_) | OfModels::TokenRateLimit(_)
        );
        add!(allow::mcp_block(config), ".mcp", OfTools::Guardrail(_) | OfTools::RateLimit(_));
    }

    fn condition(&mut self, path: String, condition: Option<&'o Condition>, effect: Effect) {
        use condition::Type;
        let (member, parts, effect) = match condition.and_then(|condition| condition.r#type.as_ref()) {
            Some(Type::Match(text)) => return self.add(path + ".match", Test::Expression(text), effect),
            Some(Type::Not(text)) => return self.add(path + ".not", Test::Expression(text), effect.negated()),
            Some(Type::Select(it)) => return self.add(path + ".select", Test::Selector(Cow::Borrowed(&**it)), effect),
            Some(Type::All(all)) => ("all", &all.of, effect),
            Some(Type::Any(any)) => ("any", &any.of, effect),
            Some(Type::None(none)) => ("none", &none.of, effect.negated()),
            Some(Type::MatchAny(_) | Type::Opa(_)) | None => return,
        };
        for (index, part) in parts.iter().enumerate() {
            self.condition(format!("{path}.{member}.of[{index}]"), Some(part), effect);
        }
    }
}
