//! The fields that give access: who may use a Service, and which Groups a User is in.

use octelium_api::{Kind, Object, core::namespace::spec::Team};
use serde_json::{Value, json};

use super::{
    field::{Control, Field},
    page::Form,
    place::Place,
};
use crate::console::{Console, api::Failure, text};

const GROUPS_MAX: u32 = 200;
/// With more Groups, they are typed.
const BOXES_MAX: usize = 20;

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

/// Adds the field `access`, and returns the inline Policies that it stands for. Each lets the visitor in too, who will want to try it.
pub async fn add_audience(form: &mut Form<'_>, place: &Place, hint: &str) -> Result<Vec<Value>, Failure> {
    let console = form.console;
    let (team, groups) = (place.settings(console).await?, groups(console, place).await);
    let mut choices = Vec::new();
    choices.extend(team.iter().map(|_| ("team".to_owned(), "The whole team".to_owned())));
    choices.push(("me".to_owned(), "Me".to_owned()));
    choices.extend(groups.iter().map(|it| (format!("group/{}", it.name()), format!("Me and the Group {}", it.name()))));
    choices.push(("everyone".to_owned(), "Everyone who has a log-in or a key".to_owned()));
    choices.push(("nobody".to_owned(), "Nobody for now".to_owned()));
    let chosen = form.add(Field::select("access", "Who may use it", choices).hint(hint));

    // A text in JSON's quotes is a literal of CEL.
    let is_me =
        allow("creator", json!({ "match": format!("ctx.user.metadata.name == {}", json!(console.surroundings.user)) }));
    Ok(match (chosen.as_str(), team) {
        ("team", Some(team)) => vec![allow("team", of_team(&place.team, &team))],
        ("me", _) => vec![is_me],
        ("everyone", _) => vec![allow("everyone", json!({ "matchAny": true }))],
        (other, _) => match other.strip_prefix("group/") {
            Some(group) => vec![is_me, allow("group", in_group(group))],
            None => Vec::new(),
        },
    })
}

fn allow(name: &str, condition: Value) -> Value {
    json!({ "spec": { "rules": [{ "name": name, "effect": "ALLOW", "condition": condition }] } })
}

fn in_group(group: &str) -> Value {
    json!({ "match": format!("{} in ctx.user.spec.groups", json!(group)) })
}

/// The team's own Users, and those who have a role in it.
fn of_team(name: &str, team: &Team) -> Value {
    let members = || team.owners.iter().chain(&team.viewers);
    let mut of = vec![json!({ "match": format!("ctx.user.metadata.name.endsWith({})", json!(format!(".{name}"))) })];
    of.extend(members().flat_map(|members| &members.groups).map(|group| in_group(group)));
    let users: Vec<_> = members().flat_map(|members| &members.users).collect();
    of.extend((!users.is_empty()).then(|| json!({ "match": format!("ctx.user.metadata.name in {}", json!(users)) })));
    json!({ "any": { "of": of } })
}
