//! What a team's owners decide about its members: who is in it, and what each may spend.

use octelium_api::{
    Kind, Object,
    budget::Subject,
    control::{
        ChangeTeamMembersRequest, ChangeTeamMembersResponse, ListTeamMembersRequest, Membership,
        change_team_members_response::item,
    },
    team::{Team, members_budget},
};
use octelium_nouns::{Error, Exceptions, Write, amount_per_member, set_amount_per_member};
use tonic::Code;

use super::{
    done::Done,
    field::Field,
    page::{Form, Paths, Step},
};
use crate::console::{
    Console, Outcome,
    api::{Failure, Method},
    profile::members::LIST_TEAM_MEMBERS,
    url,
};

const CHANGE_TEAM_MEMBERS: Method<ChangeTeamMembersRequest, ChangeTeamMembersResponse> =
    Method::new("/octelium.control.v1.ControlService/ChangeTeamMembers");
/// The members whose amounts one page has.
const AMOUNTS_PER_PAGE: u32 = 50;
const PATHS: Paths = &[("spec.perUser", "each"), ("spec.exceptions", "")];

/// Invites and removes the members of the team at `?name=`.
pub(crate) async fn change(console: &Console) -> Outcome {
    let name = console.parameter("name");
    let found =
        console.call(LIST_TEAM_MEMBERS, ListTeamMembersRequest { team: name.clone(), ..Default::default() }).await?;
    let lead = format!(
        "People join `{name}` only if they agree. The team then pays for their calls to what it may use, and sees those."
    );
    let mut form = Form::new(console, "Invite or remove members", "Save", &lead);
    form.has_yaml = false;
    form.back = url("/console/team", &[("name", &name)]);

    let hint = "They needn't have logged in yet. No email is sent, so tell them to open the portal.";
    let invite = form.add_list(Field::text("invite", "Email addresses to invite").hint(hint), &[]);
    let is_plain = |member: &&Membership| member.roles.iter().any(|role| role == "member");
    let members = found.members.iter().filter(is_plain).map(|member| member.user.clone()).collect();
    let hint = "Their keys for this team stop working. Their log-in and their other keys stay.";
    let mut remove = form.add_choice(Field::text("remove", "Members to remove").hint(hint), members, &[]);
    let invited = found.invitations.into_iter().map(|invitation| invitation.email).collect();
    remove.extend(form.add_choice(Field::text("withdraw", "Invitations to withdraw"), invited, &[]));

    if form.is_valid() {
        let request = ChangeTeamMembersRequest { team: name.clone(), invite, remove, dry_run: false };
        match console.call(CHANGE_TEAM_MEMBERS, request).await {
            Ok(ChangeTeamMembersResponse { items }) => {
                for item in items {
                    let tone = if item.outcome() == item::Outcome::Done { "good" } else { "warn" };
                    // As code, the name that begins the sentence keeps its small letter.
                    console.note(tone, &format!("`{}", item.message.replacen(' ', "` ", 1)));
                }
                return Ok(console.page_every(0, "Members", &done(&name)));
            }
            Err(failure) => match failure.violations.first().filter(|_| failure.code == Code::InvalidArgument) {
                Some(violation) => form.refuse(&violation.field, &violation.description),
                None => return Err(failure),
            },
        }
    }
    finish(form, &name, "").await
}

/// Sets what each member of the team at `?name=` may spend.
pub(crate) async fn amounts(console: &Console) -> Outcome {
    let namespace = console.get(Kind::Namespace, &console.parameter("name")).await?;
    let no_team = || Failure::new(Code::NotFound, format!("the Namespace `{}` belongs to no team", namespace.name()));
    let name = Team::of(&namespace).ok_or_else(no_team)?.name;
    let budget = members_budget(name);
    let stored = console.find(Kind::Budget, &budget).await;
    console.require_write(if stored.is_some() { "update" } else { "create" }, Kind::Budget, &budget).await?;

    let lead = format!("These amounts limit only what `{name}` pays for.{}", total(console, name).await);
    let (mut form, version) = match &stored {
        Some(stored) => Form::editing(console, "Members' amounts", &lead, stored),
        None => (Form::new(console, "Members' amounts", "Save", &lead), String::new()),
    };
    form.back = url("/console/team", &[("name", name)]);

    let field =
        Field::text("each", "For each member").value(&amount_per_member(name, stored.as_ref()).unwrap_or_default());
    let mut each =
        form.add(field.conditional().hint("US dollars, such as `50/month`. Leave it empty to end all amounts."));
    if stored.is_none() && !each.is_empty() && !each.contains('/') {
        each.push_str("/month");
    }
    let changed = add_members(&mut form, name, stored.as_ref()).await?;

    match set_amount_per_member(name, stored.as_ref(), Some(each.as_str()).filter(|each| !each.is_empty())) {
        Ok(Some(Write { wanted: Some(wanted), .. })) => {
            let wanted = with_exceptions(&mut form, wanted, &changed);
            match &stored {
                Some(stored) => form.update(stored, wanted, &version, PATHS),
                None => form.write(Write { stored: None, wanted: Some(wanted) }, PATHS),
            }
        }
        Ok(_) if changed.iter().any(|(_, amount)| !amount.is_empty()) => {
            form.refuse("each", "fill this in, since a member's own amount replaces it");
        }
        Ok(deletion) => deletion.into_iter().for_each(|write| form.write(write, PATHS)),
        Err(error) => form.refuse("each", &error.message),
    }
    finish(form, name, &format!("the amounts of the members of `{name}` are saved")).await
}

/// A sentence about the team's Budget, or nothing.
async fn total(console: &Console, team: &str) -> String {
    let Some(Object::Budget(budget)) = console.find(Kind::Budget, team).await else { return String::new() };
    let spec = budget.spec.filter(|spec| Subject::of(spec) == Subject::Team(team) && !spec.total.is_empty());
    let total = spec.map(|spec| format!("{}/{}", spec.total, spec.every().as_str_name().to_ascii_lowercase()));
    total
        .map(|total| format!(" The whole team has `{total}`, which only an administrator changes."))
        .unwrap_or_default()
}

/// Adds a field for each member on this page. Returns the names of those whose amounts were changed, each with the new one.
async fn add_members(
    form: &mut Form<'_>,
    team: &str,
    stored: Option<&Object>,
) -> Result<Vec<(String, String)>, Failure> {
    let console = form.console;
    let after = console.parameter("after");
    let request =
        ListTeamMembersRequest { team: team.to_owned(), after, limit: AMOUNTS_PER_PAGE + 1, ..Default::default() };
    let mut members = console.call(LIST_TEAM_MEMBERS, request).await?.members;
    if members.len() > AMOUNTS_PER_PAGE as usize {
        members.pop();
        let last = members.last().map_or("", |last| &last.user);
        form.link("Next members".to_owned(), url("/console/member-amounts", &[("name", team), ("after", last)]));
    }

    let exceptions = stored.and_then(|stored| Exceptions::of(stored, console.now_unix()).ok());
    let mut changed = Vec::new();
    for Membership { user, .. } in members.into_iter().filter(|member| member.roles != ["viewer"]) {
        let before = exceptions.as_ref().map(|all| all.typed(&user).0).unwrap_or_default();
        let amount = form.add(Field::text(&field_of(&user), &format!("Another amount for {user}")).value(&before));
        if amount != before {
            changed.push((user, amount));
        }
    }
    Ok(changed)
}

fn field_of(user: &str) -> String {
    format!("amount-{user}")
}

/// An empty amount ends its exception.
fn with_exceptions(form: &mut Form<'_>, mut budget: Object, changed: &[(String, String)]) -> Object {
    for (user, amount) in changed {
        let planned = Exceptions::of(&budget, form.console.now_unix())
            .and_then(|all| if amount.is_empty() { all.end(user) } else { all.give(user, amount, Some("never")) });
        match planned {
            Ok(change) => budget = change.wanted,
            Err(Error { message, .. }) => form.refuse(&field_of(user), &message),
        }
    }
    budget
}

fn done(team: &str) -> Done {
    let link = |path| url(path, &[("name", team)]);
    let next = vec![("Show the team", link("/console/team")), ("Members' amounts", link("/console/member-amounts"))];
    Done { next, ..Done::default() }
}

async fn finish(mut form: Form<'_>, team: &str, sentence: &str) -> Outcome {
    Ok(match form.submit().await? {
        Step::Show(page) => page,
        Step::Applied(_) => done(team).show(&form, "Members", sentence),
    })
}
