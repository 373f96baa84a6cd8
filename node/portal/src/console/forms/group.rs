//! Creates Groups, and changes who is in them. Membership is a field of each User.

use octelium_api::{Kind, core::User, portable, role::Role};
use octelium_nouns::{Draft, GROUP};

use super::{
    access,
    done::Done,
    field::{Control, Field},
    guided::Guided,
    page::{Form, Paths, Step},
    place::Place,
    role,
};
use crate::console::{Console, Outcome, apply, profile::group::Members, url};

pub(crate) async fn create(console: &Console) -> Outcome {
    console.require_write("create", Kind::Group, "").await?;
    let lead = "Services, teams and budgets can name a Group in place of each of its members.";
    let mut form = Form::new(console, "Create a Group", "Create the Group", lead);
    let name = form.add(Place::default().name_field("Name", "developers"));
    let mut guided = Guided::new(&GROUP);
    guided.ask(&mut form, "description", Field::text("description", "Description"));
    let mut members = Vec::new();
    if console.may_write("update", Kind::User, "").await {
        members = form.add_list(access::users_field(console, "add", "Members").await, &[]);
    }
    if role::is_offered(console).await {
        let policy = form.add(role::menu("rights", Role::policy).hint("What its members may administer."));
        guided.begin("policy", "rights", [policy]);
    }
    guided.omit(&["role"]);
    guided.create(&mut form, Draft::new(&GROUP, &name), &[("", "name")]).await;
    set_membership(&mut form, &name, members, true).await;
    finish(form, &name, &format!("the Group `{name}` is created")).await
}

/// The page at `?name=`. It offers to remove the members that follow the one in `after`.
pub(crate) async fn members(console: &Console) -> Outcome {
    let name = console.parameter("name");
    console.get(Kind::Group, &name).await?;
    console.require_write("update", Kind::User, "").await?;
    let lead = format!(
        "Members get what `{name}` may use at once. Those whom single sign-on has added are changed at the provider."
    );
    let mut form = Form::new(console, "Change members", "Save", &lead);
    let added = form.add_list(access::users_field(console, "add", "Add").await, &[]);
    let Members { page, next, .. } = Members::read(console, &name).await.unwrap_or_default();
    if let Some(next) = next {
        form.link("Further members".to_owned(), next);
    }
    let direct: Vec<_> = page.iter().filter(|it| it.is_direct).map(|it| (it.user.clone(), it.user.clone())).collect();
    let mut removed = Vec::new();
    if !direct.is_empty() || !console.field("remove").is_empty() {
        removed = form.add_list(Field::new(Control::Checkboxes, "remove", "Remove").choices(direct), &[]);
    }
    if added.is_empty() && removed.is_empty() {
        form.refuse("add", "name somebody to add, or tick somebody to remove");
    }
    for kept in page.iter().filter(|it| it.is_from_provider && removed.contains(&it.user)) {
        console.warn(format!("`{}` stays a member, because single sign-on gives them the Group too", kept.user));
    }
    set_membership(&mut form, &name, added, true).await;
    set_membership(&mut form, &name, removed, false).await;
    finish(form, &name, &format!("the members of `{name}` are changed")).await
}

/// The Groups of the User at `?name=`.
pub(crate) async fn of_person(console: &Console) -> Outcome {
    let stored = console.get_to_update(Kind::User, &console.parameter("name")).await?;
    let name = stored.name();
    let lead = format!("`{name}` is in these Groups, besides those that single sign-on gives.");
    let (mut form, version) = Form::editing(console, "Change Groups", &lead, &stored);
    let offered = access::group_names(console).await;
    if offered.is_empty() && console.may_write("create", Kind::Group, "").await {
        form.link("Create a Group".to_owned(), "/console/new-group".to_owned());
    }
    let mut wanted = User::try_from(portable::object(&stored)).unwrap_or_default();
    let spec = wanted.spec.get_or_insert_default();
    spec.groups = form.add_choice(access::groups_field("Groups"), offered, &spec.groups);
    form.update(&stored, wanted.into(), &version, &[("spec.groups", "groups")]);
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }
    let done = Done { next: vec![("Show the User", url("/console/person", &[("name", name)]))], ..Done::default() };
    Ok(done.show(&form, "Groups", &format!("the Groups of `{name}` are changed")))
}

/// Changes each User as it is stored now, since the form has shown none of its other fields.
async fn set_membership(form: &mut Form<'_>, group: &str, users: Vec<String>, is_member: bool) {
    let paths: Paths = if is_member { &[("", "add")] } else { &[("", "remove")] };
    let mut seen: Vec<String> = Vec::new();
    for typed in users {
        let stored = match form.console.get(Kind::User, &typed).await {
            Ok(stored) => stored,
            Err(failure) => return form.refuse(paths[0].1, &failure.message),
        };
        // A name and an address may mean the same User.
        if seen.iter().any(|name| name == stored.name()) {
            continue;
        }
        seen.push(stored.name().to_owned());
        let mut wanted = User::try_from(portable::object(&stored)).unwrap_or_default();
        let groups = &mut wanted.spec.get_or_insert_default().groups;
        if groups.iter().any(|it| it == group) == is_member {
            form.mention(stored);
            continue;
        }
        groups.retain(|it| it != group);
        groups.extend(is_member.then(|| group.to_owned()));
        form.update(&stored, wanted.into(), &apply::version(&stored), paths);
    }
}

async fn finish(mut form: Form<'_>, group: &str, sentence: &str) -> Outcome {
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }
    let next = vec![
        ("Show the Group", url("/console/group", &[("name", group)])),
        ("Choose a Service for it", "/console/services".to_owned()),
        ("Set a budget", url("/console/budget", &[("group", group)])),
    ];
    Ok(Done { next, ..Done::default() }.show(&form, "Group", sentence))
}
