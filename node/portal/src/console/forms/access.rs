//! The fields that give access: who may use a Service, and which Groups a User is in.

use octelium_api::{Kind, Object};
use octelium_nouns::Draft;

use super::{
    field::{Control, Field},
    guided::Guided,
    page::{BOXES_MAX, Form},
    picker::Source,
    place::Place,
};
use crate::console::{Console, text};

const GROUPS_MAX: u32 = 200;
pub const EVERYONE: &str = "everyone";
pub const EVERYONE_LABEL: &str = "Everyone who has a log-in or a key";

/// Who may use what a form adds.
pub struct Audience {
    /// The noun's fields that name them, each with its value.
    callers: Vec<(&'static str, String)>,
    /// Whether a part of a Service that exists has that Service's callers instead.
    pub is_inherited: bool,
}

impl Audience {
    pub fn is_everyone(&self) -> bool {
        self.callers.iter().any(|(setting, _)| *setting == "allow-everyone")
    }

    /// Admits them, and nobody else.
    pub fn admit(&self, guided: &mut Guided, draft: &mut Draft) {
        draft.close();
        for (setting, value) in &self.callers {
            guided.begin(setting, "access", [value]);
        }
    }
}

/// The first Groups. A team's resources are in none.
pub(crate) async fn groups(console: &Console, place: &Place) -> Vec<Object> {
    if place.is_team() { Vec::new() } else { console.first(Kind::Group, GROUPS_MAX).await }
}

/// Adds a field for Groups, and returns the chosen ones.
pub fn add_groups(form: &mut Form<'_>, all: &[Object], field: Field) -> Vec<String> {
    const HINT: &str = "Groups decide what somebody may use, and which budgets apply.";
    let choice = |group: &Object| match group.metadata().map_or("", |metadata| &metadata.description) {
        "" => (group.name().to_owned(), group.name().to_owned()),
        description => (group.name().to_owned(), format!("{} ({})", group.name(), text::cut(description, 100))),
    };
    match all.len() {
        0 => Vec::new(),
        1..=BOXES_MAX => {
            form.add_boxes(Field { control: Control::Checkboxes, ..field }.choices(all.iter().map(choice)).hint(HINT))
        }
        _ => form.add_list(field.suggest(all.iter().map(Object::name)).hint(HINT), &[]),
    }
}

/// The items of a text that separates them with commas or spaces.
pub fn list(text: &str) -> Vec<String> {
    text.split([',', ' ']).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// Appends what `all` lacks. So it comes out the same when a form is sent again.
pub fn extend<T: PartialEq>(all: &mut Vec<T>, more: Vec<T>) {
    for item in more {
        if !all.contains(&item) {
            all.push(item);
        }
    }
}

/// The names of the first Groups that the visitor may list.
pub(crate) async fn group_names(console: &Console) -> Vec<String> {
    console.first(Kind::Group, GROUPS_MAX).await.iter().map(|group| group.name().to_owned()).collect()
}

/// A field for [`Form::add_users`].
pub(crate) async fn users_field(console: &Console, name: &str, label: &str) -> Field {
    Field::text(name, label).hint("Names or email addresses.").picks(console, &[Source::Resources(Kind::User)]).await
}

/// The field `groups`.
pub fn groups_field(label: &str) -> Field {
    Field::text("groups", label).searches(&[Source::Resources(Kind::Group)])
}

/// Adds the field `access`. A Group's choice lets the visitor in too, who will want to try it. `can_inherit`: whether there are Services to add to.
pub(crate) async fn add_audience(form: &mut Form<'_>, place: &Place, can_inherit: bool, hint: &str) -> Audience {
    let console = form.console;
    let groups = groups(console, place).await;
    let mut choices = Vec::new();
    choices.extend(can_inherit.then(|| ("service".to_owned(), "Whoever may use the Service".to_owned())));
    choices.extend(place.is_team().then(|| ("team".to_owned(), "The whole team".to_owned())));
    choices.push(("me".to_owned(), "Me".to_owned()));
    choices.extend(groups.iter().map(|it| (format!("group/{}", it.name()), format!("Me and the Group {}", it.name()))));
    if !place.is_team() {
        choices.extend(place.all.teams.iter().map(|it| (format!("team/{it}"), format!("Me and the team {it}"))));
    }
    choices.push((EVERYONE.to_owned(), EVERYONE_LABEL.to_owned()));
    choices.push(("nobody".to_owned(), "Nobody for now".to_owned()));
    let chosen = form.add(Field::select("access", "Who may use it", choices).hint(hint));
    let has_list = ["allow-group", "allow-user", "allow-team"].iter().any(|list| !console.field(list).is_empty());
    if chosen == EVERYONE && has_list {
        form.refuse("access", "choose everyone, or name callers under More options, but not both");
    }

    let me = ("allow-user", console.surroundings.user.clone());
    let own_team = ("allow-team", place.team.clone());
    let callers = match chosen.split_once('/').unwrap_or((&chosen, "")) {
        ("service", _) if place.is_team() => vec![own_team],
        ("service" | "me", _) => vec![me],
        ("team", "") => vec![own_team],
        ("team", team) => vec![("allow-team", team.to_owned()), me],
        ("group", group) => vec![("allow-group", group.to_owned()), me],
        (EVERYONE, _) => vec![("allow-everyone", "true".to_owned())],
        _ => Vec::new(),
    };
    Audience { callers, is_inherited: chosen == "service" }
}
