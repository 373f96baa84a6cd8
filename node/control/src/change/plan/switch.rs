//! A switch of editions locks no administrator out, and says what to edit. `octeliumctl check edition` prints these warnings.

use std::{collections::BTreeSet, sync::Arc};

use octelium_actors::{login, policies::PolicyCache};
use octelium_api::{
    Kind, Object, a2a, config,
    core::service::spec::config::{Type, http::header::host},
    edition::HTTP_READ_ONLY,
    grants, llm, long_form, mcp, scope, task,
};
use octelium_consensus::{State, Stored, state::Term};
use tonic::Code;

use super::{
    Id, Plan, Proposal, key,
    proposal::abridged,
    search::Version,
    traps::{Moment, has_read_only},
};
use crate::change::{
    draft::unguarded,
    lockout,
    rejection::{Rejection, Violation},
    rights::roles::{Role, Roles},
    rules,
};

/// How many resources are compiled in search of unguarded rules. Other changes wait for it.
const COMPILED_MAX: usize = 2_000;

/// How many Services one warning names.
const NAMED_MAX: usize = 20;

/// A change of the ClusterConfig's edition.
pub(super) struct Switch {
    id: Id,
    path: String,
    is_forward: bool,
    warnings: Vec<String>,
}

/// Sentences about those who stop administering, each with its remedy.
#[derive(Default)]
struct Losses {
    /// Users with no way left.
    lockouts: Vec<String>,
    /// Keys of Users who have another.
    keys: Vec<String>,
}

impl Plan {
    pub(super) fn switch(&self) -> Option<Switch> {
        let old = login::edition(&self.state);
        let new = Some(self.edition()).filter(|new| *new != old)?;
        let put = self.puts().find(|put| put.object.kind() == Kind::ClusterConfig && put.before.is_some())?;

        let is_forward = new.follows(old);
        let warnings = match is_forward {
            true if self.is_restore => Vec::new(),
            true => self.new_meanings(),
            false => vec![format!(
                "spec.edition: this goes back to edition {new}, where Policies admit beyond an `allow`, a key may do more than its \
                 User, and keys and rules administer unasked"
            )],
        };
        Some(Switch { id: put.id(), path: format!("{}spec.edition", put.path), is_forward, warnings })
    }

    /// # Errors
    /// If a User who can administer now would have no way to, unless the actor accepts that.
    pub(super) fn check_switch(&self, switch: &Switch, proposal: &mut Proposal) -> Result<(), Rejection> {
        let Losses { lockouts, keys } =
            if switch.is_forward { self.losses(&self.state_after(proposal)) } else { Losses::default() };
        if !lockouts.is_empty() && !self.actor.allows_lockout {
            let message = format!(
                "this would lock administrators out, and so needs --force (in the API: allowLockout). {}",
                abridged(lockouts).join(". ")
            );
            let refusal = Violation::coded(Code::PermissionDenied, &switch.path, message);
            return Err(Violation { reason: lockout::REASON, ..refusal }.into());
        }

        let warnings = [abridged(lockouts), abridged(keys), switch.warnings.clone()].concat();
        proposal.touched.entry(switch.id.clone()).and_modify(|touched| touched.warnings.extend(warnings));
        Ok(())
    }

    fn losses(&self, after: &State) -> Losses {
        let mut losses = Losses::default();
        let cache = PolicyCache::default();
        let [Some(old), Some(new)] = [&*self.state, after].map(|it| Roles::new(it, &cache, &self.domain, self.now))
        else {
            return losses;
        };

        for user in self.state.scan(Kind::User) {
            let user = &user;
            let [before, after] = [&*self.state, after].map(State::clone);
            let old = old.within(&before);
            let new = new.within(&after);

            let ways = old.ways_in(&user.object).into_iter().map(|way| (way, old.of(user, way)));
            let had: Vec<_> = ways.filter(|(_, roles)| !roles.is_empty()).collect();
            let Some(user) = had.first().and_then(|_| after.get(Kind::User, user.object.uid())) else { continue };
            let left = new.ways_in(&user.object);
            let mut kept: BTreeSet<_> = left.iter().flat_map(|way| new.of(user, way)).collect();

            for (way, roles) in had {
                // What the change deletes or disables isn't lost by the edition.
                let Some(way) = left.iter().find(|other| other.uid() == way.uid()) else { continue };
                let lost = &roles - &new.of(user, way);
                if let Some(role) = lost.iter().find(|role| !kept.contains(role)) {
                    losses.lockouts.push(match self.may_show(&user.object) && self.may_show(way) {
                        true => format!(
                            "User `{}` has no way left to {role}; {}",
                            user.object.name(),
                            remedy(&new, user, way, role)
                        ),
                        false => "A User that you can't read has no way left to administer".to_owned(),
                    });
                    // Each role is named once.
                    kept.extend(lost);
                } else if let Some(role) = lost.first().filter(|_| key::spec(way).is_some() && self.may_show(way)) {
                    losses.keys.push(format!(
                        "key `{}` can no longer {role}; {}",
                        way.name(),
                        remedy(&new, user, way, role)
                    ));
                }
            }
        }
        losses
    }

    /// The resources that mean something else afterwards. Who loses access by that is for `CompareAccess` to say.
    fn new_meanings(&self) -> Vec<String> {
        let all = Kind::WRITTEN.into_iter().flat_map(|kind| match kind {
            Kind::User | Kind::Budget => self.among(kind, self.state.rows_with_any(kind, &[Term::Policies])),
            _ => self.among(kind, self.state.rows(kind).collect()),
        });

        let mut read_only = Vec::new();
        let mut lost_grants = Vec::new();
        let mut with_generated_rules = Vec::new();
        let mut translated = Vec::new();
        let mut with_rules = Vec::new();
        let mut with_models = 0;
        let mut with_grants = 0;
        for object in all.filter(|object| self.may_show(object)) {
            read_only.extend(has_read_only(&object).then(|| {
                let subject = self.mention(&object);
                format!("`{HTTP_READ_ONLY}` on {subject} admits nobody any more; list its readers in an `allow`")
            }));
            translated.extend(starts_translating(&object).then(|| format!("`{}`", object.name())));
            if let Some(spec) = key::spec(&object) {
                let only_narrows = self.only_narrows(&object);
                let scope = &scope::as_data(spec).scope;
                lost_grants.extend(self.lost_grants(&object));
                with_generated_rules.extend((only_narrows && *scope != spec.scope).then(|| {
                    format!(
                        "key `{0}` has its scope as rules, and so still reaches all of its User's files and conversations; \
                         `octeliumctl set key {0} administer=false` converts it",
                        object.name()
                    )
                }));
                with_models += usize::from(scope.iter().any(|it| !it.models.is_empty()));
                with_grants += usize::from(!only_narrows && !grants::of(&object).is_empty());
            }
            if with_rules.len() <= COMPILED_MAX && has_written_rules(&object) {
                with_rules.push(object);
            }
        }

        let mut warnings = [read_only, lost_grants, with_generated_rules].map(abridged).concat();
        warnings.extend(unguarded_rules(&with_rules));
        warnings.extend(translation_warning(&translated));

        let is_narrowed =
            |session: &Version<'_>| task::of(session).is_some_and(|it| !(it.models.is_empty() && it.tools.is_empty()));
        let counts = [
            (with_models, "key(s) with `models` can also call a listed provider's model by its other names"),
            (with_grants, "key(s) with a grant lose it if its Service is deleted"),
            (
                self.with_any(Kind::Session, &[Term::Tasks]).filter(is_narrowed).filter(|it| self.may_show(it)).count(),
                "running task(s) with `--model` or `--tool` reach nothing else; start such tasks with each `--service` that they need",
            ),
        ];
        warnings
            .extend(counts.iter().filter(|(count, _)| *count > 0).map(|(count, effect)| format!("{count} {effect}")));
        warnings
    }

    fn lost_grants(&self, key: &Object) -> Option<String> {
        let user = &key::spec(key).filter(|_| self.only_narrows(key))?.user;
        let admit = |service| format!("`octeliumctl set service {service} spec.allow.users+={user}`");
        let has_allow = |service: &str| {
            self.by_name(Kind::Service, service)
                .filter(|it| self.may_show(it))
                .and_then(rules::service_spec)
                .is_some_and(|it| it.allow.is_some())
        };

        let mut remedies = Vec::new();
        for (_, service) in grants::of(key).into_iter().map(|grant| grant.grantee) {
            // A first `allow` would shut out all whom Policies admit.
            remedies.push(if has_allow(&service) {
                format!("run {}", admit(service))
            } else {
                format!("admit that User to Service `{service}`")
            });
        }
        let policies = self.admitting_policies(key, Moment::After).into_iter();
        remedies.extend(policies.map(|policy| format!("give that User {policy}")));
        (!remedies.is_empty()).then(|| {
            format!(
                "key `{}` gets in only where User `{user}` does; if that is too little, {}",
                key.name(),
                remedies.join(", and ")
            )
        })
    }
}

/// The commands after which a way in keeps this role.
fn remedy(after: &Roles<'_>, user: &Arc<Stored>, way: &Object, role: &Role) -> String {
    let mut commands = Vec::new();
    if key::spec(way).is_some_and(|spec| spec.scope.is_none()) {
        commands.push(format!("`octeliumctl set key {} administer=true`", way.name()));
    }
    if !after.if_permitted(user, way).contains(role) {
        let user = user.object.name();
        commands.push(match role {
            Role::Administrator => {
                format!("`octeliumctl set user {user} spec.authorization.policies+=octelium-api-full-access`")
            }
            Role::Reader => {
                format!("`octeliumctl set user {user} spec.authorization.policies+=octelium-api-read-only`")
            }
            Role::Owner(team) => format!("`octeliumctl set namespace {team} spec.team.owners.users+={user}`"),
        });
    }
    format!("to keep that, run {}", commands.join(" and "))
}

/// Whether it is a Service whose upstream gets other addresses in edition 2, beyond the scheme of a `Destination`.
fn starts_translating(object: &Object) -> bool {
    let Some(spec) = rules::service_spec(object).filter(|spec| spec.route.is_none()) else { return false };
    let spec = long_form::expanded(spec);
    if llm::is_served(&spec) || mcp::is_served(&spec) || a2a::is_served(&spec) {
        return false;
    }

    let mut all = config::all(&spec).filter_map(|(_, config)| config::effective(&spec, &config.name));
    all.any(|config| {
        let http = if let Some(Type::Http(http)) = config.r#type { http } else { Default::default() };
        let header = http.header.unwrap_or_default();
        let has_public_host = header.host.is_some_and(|host| host.r#type == Some(host::Type::Preserve(true)));
        let is_chosen = header.translate_requests.is_some() || header.keep_upstream_addresses;
        config.upstream.is_some() && !is_chosen && (!has_public_host || http.path.is_some())
    })
}

fn translation_warning(services: &[String]) -> Option<String> {
    let named = services.chunks(NAMED_MAX).next()?.join(", ");
    let more = if services.len() > NAMED_MAX { ", …" } else { "" };
    Some(format!(
        "the upstreams of {} Service(s) no longer get the public address in `Origin` and `Destination`: {named}{more}; if one \
         expects it, run `octeliumctl set service NAME spec.config.http.header.translateRequests=false`",
        services.len()
    ))
}

fn has_written_rules(object: &Object) -> bool {
    object.kind() == Kind::Policy || object.inline_policies().iter().any(|policy| scope::of_rules(policy).is_none())
}

fn unguarded_rules(holders: &[Version<'_>]) -> Vec<String> {
    let mut holders = holders.iter();
    let found = holders.by_ref().take(COMPILED_MAX).filter_map(|object| {
        let rule = unguarded::of(object).into_iter().next()?;
        Some(format!(
            "{} `{}` keeps a rule that would be refused as a new one: {}: {}",
            object.kind(),
            object.name(),
            rule.path,
            rule.message
        ))
    });

    let mut warnings = abridged(found.collect());
    warnings.extend(
        holders.next().map(|_| format!("only the rules of {COMPILED_MAX} resources were checked for missing values")),
    );
    warnings
}
