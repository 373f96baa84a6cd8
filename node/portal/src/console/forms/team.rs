//! Creates teams, and changes their roles and what they may use.

use octelium_api::{
    Kind, Object,
    core::{Namespace, namespace::spec::Team},
    name, portable, team,
};
use octelium_nouns::{Draft, TEAM};
use tonic::Code;

use super::{
    access::{self, extend},
    budget,
    done::Done,
    field::{Control, Field},
    guided::Guided,
    key::models::Models,
    page::{Form, Paths, Step},
    picker::Source,
    place::Place,
};
use crate::{
    console::{Console, Outcome, api::Failure, url},
    words,
};

const SERVICES_MAX: u32 = 100;
/// The fields of `spec.team`, and their labels.
const ROLES: [(&str, &str); 3] = [("members", "Member"), ("owners", "Owner"), ("viewers", "Viewer")];
pub(super) const ROLES_HINT: &str = "A member uses what is shared with the team, which pays. An owner also manages its Services, keys and budgets. A viewer only looks.";
const PATHS: Paths = &[("metadata", "name")];

pub(crate) async fn create(console: &Console) -> Outcome {
    console.require_write("create", Kind::Namespace, "").await?;
    let lead = "A team's owners manage their own Services, keys and budgets. Its members use what you share with it, and the team pays.";
    let mut form = Form::new(console, "Create a team", "Create the team", lead);
    let name = form.add(Place::default().name_field("Name", "payments"));
    let mut guided = Guided::new(&TEAM);
    guided.ask(&mut form, "description", Field::text("description", "Description"));
    for (setting, posted, label) in [("owner", "owners", "Owners"), ("member", "members", "Members")] {
        guided.set(setting, posted, form.add_users(access::users_field(console, posted, label).await, &[]).await);
    }
    let field = access::groups_field("Groups whose people are members");
    guided.set("member-group", "groups", form.add_choice(field, access::group_names(console).await, &[]));
    add_delegation(&mut form, &mut guided, &Team::default());
    add_permissions(&mut form, &mut guided, &name, &Team::default(), Some(Vec::new())).await;

    if console.may_write("create", Kind::Budget, "").await {
        let field = Field::text("total", "Budget in US dollars").hint("What the team may spend on models each month.");
        guided.set("budget", "total", budget::amount(&form.add_dollars(field), "month"));
    }
    guided.omit(&["budget"]);
    guided.create(&mut form, Draft::new(&TEAM, &name), PATHS).await;
    finish(form, &name, &format!("the team `{name}` is created")).await
}

/// What the team at `?name=` may use.
pub(crate) async fn settings(console: &Console) -> Outcome {
    let (stored, team) = open(console).await?;
    let lead = format!("The team `{}` may use only what you permit.", stored.name());
    let (mut form, version) = Form::editing(console, "What it may use", &lead, &stored);
    let mut guided = Guided::new(&TEAM);
    let models = TEAM.field("model").and_then(|field| Draft::open(&TEAM, &stored).get(field));
    add_permissions(&mut form, &mut guided, stored.name(), &team, models).await;
    add_delegation(&mut form, &mut guided, &team);
    guided.update(&mut form, Draft::open(&TEAM, &stored), &stored, &version, PATHS).await;
    finish(form, stored.name(), &format!("the permissions of `{}` are changed", stored.name())).await
}

/// Who has which role in the team at `?name=`.
pub(crate) async fn roles(console: &Console) -> Outcome {
    let (stored, before) = open(console).await?;
    let lead = format!("These people and Groups have a role in `{}`. {ROLES_HINT}", stored.name());
    let (mut form, version) = Form::editing(console, "Members and roles", &lead, &stored);
    let mut team = Team { owners: None, viewers: None, members: None, ..before.clone() };
    for (role, members) in team::lists(&before) {
        let mut choose = |kind: &str, label: &str, name: &str| {
            let choices = ROLES.into_iter().chain([("none", "Remove")]);
            form.add(Field::select(&format!("{role}-{kind}-{name}"), label, choices).value(role))
        };
        for group in &members.groups {
            give(&mut team, &choose("group", &format!("Group {group}"), group), vec![group.clone()], Vec::new());
        }
        for user in &members.users {
            give(&mut team, &choose("user", user, user), Vec::new(), vec![user.clone()]);
        }
    }
    let users = form.add_users(access::users_field(console, "users", "Add people").await, &[]).await;
    let offered = access::group_names(console).await;
    let groups = form.add_choice(access::groups_field("Add Groups"), offered, &[]);
    give(&mut team, &form.add(Field::select("role", "Their role", ROLES)), groups, users);
    drop_empty_roles(&mut team);
    form.update(&stored, with(&stored, team), &version, &[(".users", "users"), (".groups", "groups")]);
    finish(form, stored.name(), &format!("the roles in `{}` are changed", stored.name())).await
}

/// Adds Groups and Users to the field `role`. Any other word gives them nothing.
pub(super) fn give(team: &mut Team, role: &str, groups: Vec<String>, users: Vec<String>) {
    let members = match role {
        "owners" => team.owners.get_or_insert_default(),
        "members" => team.members.get_or_insert_default(),
        "viewers" => team.viewers.get_or_insert_default(),
        _ => return,
    };
    extend(&mut members.groups, groups);
    extend(&mut members.users, users);
}

fn drop_empty_roles(team: &mut Team) {
    for role in [&mut team.owners, &mut team.members, &mut team.viewers] {
        role.take_if(|members| members.groups.is_empty() && members.users.is_empty());
    }
}

fn add_delegation(form: &mut Form<'_>, guided: &mut Guided, team: &Team) {
    let field = Field::new(Control::Checkboxes, "delegated", "Delegation")
        .choices([("yes", "Its owners manage its members")])
        .hint("They invite the cluster's people, who must agree. Whoever joins gets all that you give to the team.");
    let ticked = form.add_boxes(field.value(if team.owners_manage_members { "yes" } else { "" }));
    guided.replace("owners-manage-members", "delegated", ticked.iter().map(|_| true));
}

/// `models` is `None` if the shared Services have different lists of them.
async fn add_permissions(
    form: &mut Form<'_>,
    guided: &mut Guided,
    own: &str,
    team: &Team,
    models: Option<Vec<String>>,
) {
    let services = form.console.first(Kind::Service, SERVICES_MAX).await;
    let is_other =
        |service: &&str| name::suffix(service).is_some_and(|home| home != own && !name::is_reserved_namespace(home));
    let offered = services.iter().map(Object::name).filter(is_other).map(|it| words::service(it).to_owned()).collect();
    let current: Vec<_> = team.shared_services.iter().map(|it| words::service(&it.name).to_owned()).collect();
    let field = Field::text("services", "Services that it may call")
        .searches(&[Source::Resources(Kind::Service)])
        .hint("Its members and its own keys need no other rule there.");
    let shared = form.add_choice(field, offered, &current);
    guided.replace("share", "services", &shared);

    if let Some(models) = models {
        let field =
            Field::text("models", "Models that it may use").hint("Leave it empty for all. A name may end with `*`.");
        let field = Box::pin(Models::read(form.console, "")).await.offer(field);
        let entered = form.add_list(field, &models);
        guided.omit(&["model"]);
        if entered != models || shared.iter().any(|service| !current.contains(service)) {
            guided.replace("model", "models", entered);
        }
    } else {
        form.console.note("", "its Services have different lists of models, which can be changed only as YAML");
    }

    let field = Field::text("upstreams", "Servers that its own Services may reach");
    let hint = "Such as `api.stripe.com`, `10.0.0.5:8080`, or `*` for the internet.";
    guided.replace("upstream", "upstreams", form.add_list(field.hint(hint), &team.upstreams));

    let field =
        Field::new(Control::Checkboxes, "people", "Invitations").choices([("yes", "Its owners may invite people")]);
    let ticked = form.add_boxes(field.value(if team.allow_people { "yes" } else { "" }));
    guided.replace("allow-people", "people", ticked.iter().map(|_| true));
}

async fn open(console: &Console) -> Result<(Object, Team), Failure> {
    let stored = console.get_to_update(Kind::Namespace, &console.parameter("name")).await?;
    let no_team = || Failure::new(Code::NotFound, format!("the Namespace `{}` belongs to no team", stored.name()));
    let team = team::Team::of(&stored).ok_or_else(no_team)?.spec.clone();
    Ok((stored, team))
}

fn with(stored: &Object, team: Team) -> Object {
    let mut wanted = Namespace::try_from(portable::object(stored)).unwrap_or_default();
    wanted.spec.get_or_insert_default().team = Some(team);
    wanted.into()
}

async fn finish(mut form: Form<'_>, team: &str, sentence: &str) -> Outcome {
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }
    let next = vec![
        ("Show the team", url("/console/team", &[("name", team)])),
        ("Members and roles", url("/console/team-roles", &[("name", team)])),
        ("Invite a person", "/console/invite".to_owned()),
    ];
    Ok(Done { next, ..Done::default() }.show(&form, "Team", sentence))
}
