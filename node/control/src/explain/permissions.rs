//! `auth can-i`: what the decision about a resource would be, and why.

use std::sync::Arc;

use octelium_actors::{access::Reason, sessions::table::assumed};
use octelium_api::{
    Kind,
    control::{
        ListPermissionsRequest, ListPermissionsResponse, Permission, list_permissions_request::Question,
        list_permissions_response::OwnView, permission::Answer,
    },
    name,
    team::Role,
};
use octelium_consensus::State;
use tonic::Code;

use crate::{
    Inner,
    change::{
        list,
        lockout::of_rule,
        plan::Actor,
        rejection::{Rejection, Violation},
        rights::{Action, CONTROL, CORE, Foresight, Own, Rights, Verb},
    },
};

const QUESTIONS_MAX: usize = 1_000;

pub async fn list(
    inner: &Inner,
    actor: &Actor,
    request: &ListPermissionsRequest,
) -> Result<ListPermissionsResponse, Rejection> {
    if request.questions.len() > QUESTIONS_MAX {
        return Err(Rejection::at("questions", format!("at most {QUESTIONS_MAX}")));
    }
    if !request.skip_latest {
        inner.store.catch_up_views().await?;
    }
    let (state, own) = (inner.store.state(), actor.rights());
    let names_rules = own.may(CORE, "GetPolicy");
    let rights = match own.user_name(&state, &request.user, "user")?.as_str() {
        "" => own.clone(),
        user => {
            let is_of_own_team = name::suffix(user).is_some_and(|team| own.teams().any(|own| own == team));
            if !(is_of_own_team || names_rules && own.may(CORE, "GetUser")) {
                let message = "to ask about a User outside your teams, you must be allowed GetUser and GetPolicy";
                return Err(Violation::coded(Code::PermissionDenied, "user", message).into());
            }
            let user = &list::find(&state, Kind::User, "", user, "user")?.object;
            Arc::new(own.of_other(&inner.store, assumed(&state, Arc::default(), user, true, Vec::new())))
        }
    };
    let own_view = match rights.own_in("SummarizeUsage") {
        Ok(Own { key: Some(_), .. }) => OwnView::Key,
        Ok(_) => OwnView::User,
        Err(_) => OwnView::None,
    };
    let answer = |(index, question)| {
        let foresight = foresee(&rights, &own, &state, question)
            .map_err(|(field, message)| Rejection::at(format!("questions[{index}].{field}"), message))?;
        let cause = rights.why_no_roles().filter(|_| matches!(foresight, Foresight::No(None)));
        let mut permission = in_words(foresight, names_rules);
        permission.reason.extend(cause.map(|cause| format!(": {cause}")));
        Ok(permission)
    };
    Ok(ListPermissionsResponse {
        permissions: request.questions.iter().enumerate().map(answer).collect::<Result<_, Rejection>>()?,
        own_view: own_view.into(),
    })
}

/// The error is the field that is wrong, and why.
fn foresee(
    rights: &Rights,
    asker: &Rights,
    state: &State,
    question: &Question,
) -> Result<Foresight, (&'static str, String)> {
    let verb = Verb::ALL.into_iter().find(|verb| verb.to_string() == question.verb);
    let verb = verb.ok_or_else(|| ("verb", "must be get, list, create, update or delete".to_owned()))?;
    let kind: Kind = question.kind.parse().map_err(|()| ("kind", "this server has no such kind".to_owned()))?;
    let name = match question.name.as_str() {
        "" => String::new(),
        given if let Some(violation) = name::violation(kind, given) => return Err(("name", violation.to_owned())),
        given if kind == Kind::Service => name::canonical_service(given),
        given => given.to_owned(),
    };
    // With a rule of their own making, askers could else learn what is in it, bit by bit.
    let stored = state.by_name(kind, &name).filter(|stored| verb != Verb::Create && asker.may_get(&stored.object));
    let action = stored.map_or(Action::named(verb, kind, &name), |stored| Action::on(verb, &stored.object));
    let by_own_method = rights.foresee(CORE, &verb.method(kind), action);
    let by_apply = (!matches!(verb, Verb::Get | Verb::List)).then(|| rights.foresee(CONTROL, "Apply", action));
    let rank = |foresight: &Foresight| match foresight {
        Foresight::ByRule(_) | Foresight::ByRole(..) => 2,
        Foresight::DependsOnRules | Foresight::OnlyInTeams => 1,
        Foresight::No(_) => 0,
    };
    let is_write = by_apply.is_some();
    Ok(match by_apply.filter(|by_apply| rank(by_apply) > rank(&by_own_method)).unwrap_or(by_own_method) {
        // Only the plan knows whether the change concerns an administrator.
        Foresight::ByRule(_) if is_write && rights.needs_people_role(action) => Foresight::DependsOnRules,
        foresight => foresight,
    })
}

fn in_words(foresight: Foresight, names_rules: bool) -> Permission {
    let decider = |reason| match reason {
        Reason::PolicyMatch { rule, .. } if names_rules => of_rule(&rule),
        Reason::Gate(gate) => format!("the state of the Session or its User ({})", gate.name()),
        _ => "a Policy".to_owned(),
    };
    let (answer, reason) = match foresight {
        Foresight::ByRule(reason) => (Answer::Yes, format!("{} allows it", decider(reason))),
        Foresight::ByRole(team, Role::Owner) => (Answer::Yes, format!("as an owner of team `{team}`")),
        Foresight::ByRole(team, Role::Viewer) => (Answer::Yes, format!("as a viewer of team `{team}`")),
        Foresight::DependsOnRules => (Answer::Sometimes, "a rule looks at the resource's name or content".to_owned()),
        Foresight::OnlyInTeams => (Answer::Sometimes, "only for the resources of one's own teams".to_owned()),
        Foresight::No(Some(reason)) => (Answer::No, format!("{} denies it", decider(reason))),
        Foresight::No(None) => (Answer::No, "no Policy allows it, and no role in a team does".to_owned()),
    };
    Permission { answer: answer.into(), reason }
}
