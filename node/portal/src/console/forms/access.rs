//! The fields that give access: who may use a Service, and which Groups a User is in.

use octelium_api::{
    Kind, Object,
    core::{
        condition::Type,
        policy::spec::{Rule, rule::Effect},
    },
};
use serde_json::{Value, json};

use super::{
    field::{Control, Field},
    page::Form,
    place::Place,
};
use crate::console::{Console, text};

const GROUPS_MAX: u32 = 200;
/// With more Groups, they are typed.
const BOXES_MAX: usize = 20;
/// A team's own Users, and whoever its Namespace lists when a request is made. Nodes that don't know `members` can compile these too.
const TEAM: [&str; 3] = [
    "ctx.user.metadata.name.endsWith('.' + ctx.namespace.metadata.name)",
    "['owners', 'members', 'viewers'].exists(role, role in ctx.namespace.spec.team && \
     ctx.user.metadata.name in ctx.namespace.spec.team[role].users)",
    "['owners', 'members', 'viewers'].exists(role, role in ctx.namespace.spec.team && \
     ctx.namespace.spec.team[role].groups.exists(group, group in ctx.user.spec.groups))",
];
const MODEL_STARTS_WITH: &str = "ctx.request.llm.model.startsWith";

/// Who may use something: the names and conditions of ALLOW rules.
pub struct Audience(Vec<(&'static str, Value)>);

impl Audience {
    /// Its inline Policies, for the whole Service or only for the models `PREFIX/*`.
    pub fn policies(self, prefix: Option<&str>) -> Vec<Value> {
        let is_model = prefix.map(|it| json!({ "match": format!("{MODEL_STARTS_WITH}({})", json!(format!("{it}/"))) }));
        let allow = |(name, is_caller): (&str, Value)| {
            let condition = match &is_model {
                Some(is_model) => json!({ "all": { "of": [is_model, is_caller] } }),
                None => is_caller,
            };
            json!({ "spec": { "rules": [{ "name": name, "effect": "ALLOW", "condition": condition }] } })
        };
        self.0.into_iter().map(allow).collect()
    }
}

/// Whether a Service may allow more than [`Audience::policies`] does for single providers.
pub fn has_wider_rules(service: &Object) -> bool {
    let is_for_provider = |rule: &Rule| {
        let Some(Type::All(all)) = rule.condition.as_ref().and_then(|it| it.r#type.as_ref()) else { return false };
        all.of.iter().any(|it| matches!(&it.r#type, Some(Type::Match(text)) if text.starts_with(MODEL_STARTS_WITH)))
    };
    let mut rules = service.inline_policies().iter().flat_map(|inline| &inline.spec).flat_map(|spec| &spec.rules);
    !service.attached_policies().is_empty()
        || rules.any(|rule| rule.effect() == Effect::Allow && !is_for_provider(rule))
}

/// The first Groups. A team's resources are in none.
pub async fn groups(console: &Console, place: &Place) -> Vec<Object> {
    if place.is_team() { Vec::new() } else { console.first(Kind::Group, GROUPS_MAX).await }
}

/// Adds the field `groups`, and returns the chosen ones.
pub fn add_groups(form: &mut Form<'_>, all: &[Object], label: &'static str) -> Vec<String> {
    const HINT: &str = "Groups decide what somebody may use, and which budgets apply.";
    let choice = |group: &Object| match group.metadata().map_or("", |metadata| &metadata.description) {
        "" => (group.name().to_owned(), group.name().to_owned()),
        description => (group.name().to_owned(), format!("{} ({})", group.name(), text::cut(description, 100))),
    };
    match all.len() {
        0 => Vec::new(),
        1..=BOXES_MAX => {
            form.add_boxes(Field::new(Control::Checkboxes, "groups", label).choices(all.iter().map(choice)).hint(HINT))
        }
        _ => {
            let field = Field::text("groups", label).suggest(all.iter().map(Object::name));
            list(&form.add(field.hint(&format!("{HINT} Separate several with commas."))))
        }
    }
}

/// The items of a text that separates them with commas or spaces.
pub fn list(text: &str) -> Vec<String> {
    text.split([',', ' ']).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// Adds the field `access`. A Group's choice lets the visitor in too, who will want to try it.
pub async fn add_audience(form: &mut Form<'_>, place: &Place, hint: &str) -> Audience {
    let console = form.console;
    let groups = groups(console, place).await;
    let mut choices = Vec::new();
    choices.extend(place.is_team().then(|| ("team".to_owned(), "The whole team".to_owned())));
    choices.push(("me".to_owned(), "Me".to_owned()));
    choices.extend(groups.iter().map(|it| (format!("group/{}", it.name()), format!("Me and the Group {}", it.name()))));
    choices.push(("everyone".to_owned(), "Everyone who has a log-in or a key".to_owned()));
    choices.push(("nobody".to_owned(), "Nobody for now".to_owned()));
    let chosen = form.add(Field::select("access", "Who may use it", choices).hint(hint));

    let me =
        ("creator", json!({ "match": is("ctx.user", &console.surroundings.user, &console.surroundings.user_uid) }));
    let group = groups.iter().find(|group| chosen.strip_prefix("group/") == Some(group.name()));
    Audience(match (chosen.as_str(), group) {
        ("team", _) => vec![("team", json!({ "any": { "of": TEAM.map(|text| json!({ "match": text })) } }))],
        ("me", _) => vec![me],
        ("everyone", _) => vec![("everyone", json!({ "matchAny": true }))],
        (_, Some(group)) => {
            let is_in_group = format!("ctx.groups.exists(group, {})", is("group", group.name(), group.uid()));
            vec![me, ("group", json!({ "match": is_in_group }))]
        }
        _ => Vec::new(),
    })
}

/// The name is for those who read the rule, and the uid keeps a namesake out. A text in JSON's quotes is a literal of CEL.
fn is(resource: &str, name: &str, uid: &str) -> String {
    format!("{resource}.metadata.name == {} && {resource}.metadata.uid == {}", json!(name), json!(uid))
}
