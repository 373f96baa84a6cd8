//! Checks the names in the `allow`s of Services, and warns where one does more or less than it seems to.

use std::collections::HashSet;

use octelium_actors::router::{compile, models::Overlap};
use octelium_api::{
    Kind, Object,
    grants::{self, Grant},
    kubernetes, name, suggest,
    team::{self, Team},
};
use octelium_consensus::Requirement;

use super::{Plan, Warnings, guard::MISSING_REFERENCE};
use crate::change::rejection::Violation;

/// How many names of one change get a suggestion. Each is compared with all resources of its kind.
pub(super) const SUGGESTIONS_MAX: usize = 5;

impl Plan {
    /// Refuses a new entry whose Group or team is missing. A User may come with its first log-in, and so gets a warning, as does
    /// anything that the author can't see. Returns what the entries name, so that no deletion passes them by.
    pub(super) fn check_allows(&mut self, warnings: &mut Warnings) -> Vec<Requirement> {
        let (mut required, mut violations, mut unknown) = (Vec::new(), Vec::new(), 0);
        for put in self.changed_documents().filter(|put| put.object.kind() == Kind::Service && !self.is_restore) {
            let (service, before) = (&put.object, put.before.as_ref().map(|stored| &stored.object));
            let mut seen: HashSet<_> = before.into_iter().flat_map(grants::of).map(|grant| grant.grantee).collect();
            let old_overlaps: HashSet<_> = before.into_iter().flat_map(overlaps).collect();
            let mut found: Vec<_> = overlaps(service).into_iter().filter(|it| !old_overlaps.contains(it)).collect();
            for Grant { list, grantee } in grants::of(service) {
                // An address is often listed before its person has a User.
                if name::is_address(&grantee.1) || !seen.insert(grantee.clone()) {
                    continue;
                }
                let (kind, name) = grantee;
                let named = self.by_name(kind, &name).filter(|named| is_grantee(named));
                required.extend(named.map(|named| Requirement { kind, uid: named.uid().to_owned() }));
                if let Some(named) = named.filter(|named| self.shows_to_author(service, named)) {
                    found.extend(self.unshared(service, named).map(|warning| format!("{list}: {warning}")));
                    continue;
                }
                unknown += 1;
                let hint =
                    if unknown <= SUGGESTIONS_MAX { self.suggestion(service, kind, &name) } else { String::new() };
                let noun = if kind == Kind::Namespace { "team" } else { kind.name() };
                let sees_all = self.team_in_kubernetes(service).is_none()
                    && self.limited_rights().is_none_or(|rights| rights.may_read(kind));
                if !sees_all || named.is_some() {
                    found.push(format!("{list}: you can see no {noun} `{name}`, so check its spelling{hint}"));
                } else if kind == Kind::User {
                    found.push(format!(
                        "{list}: there is no User `{name}` yet; whoever gets that name gets this too{hint}"
                    ));
                } else {
                    let command = format!("; `octeliumctl create {} {name}` makes it", noun.to_ascii_lowercase());
                    let message =
                        format!("there is no {noun} `{name}`{}", if hint.is_empty() { command } else { hint });
                    let violation = Violation::at(format!("{}{list}", put.path), message);
                    violations.push(Violation { reason: MISSING_REFERENCE, ..violation });
                }
            }
            if !found.is_empty() {
                warnings.entry((Kind::Service, service.uid().to_owned())).or_default().extend(found);
            }
        }
        self.violations.append(&mut violations);
        required.sort_by(|a, b| a.uid.cmp(&b.uid));
        required.dedup_by(|a, b| a.uid == b.uid);
        required
    }

    /// The operator has all rights, but this team reads what it is told.
    fn team_in_kubernetes(&self, service: &Object) -> Option<Team<'_>> {
        kubernetes::owner(service).and_then(|_| self.team(team::namespace_of(service)?))
    }

    pub(super) fn shows_to_author(&self, service: &Object, named: &Object) -> bool {
        let name = named.name();
        let is_known_to = |team: Team<'_>| match named.kind() {
            Kind::Group => team.groups().any(|it| it == name),
            Kind::User => team.owns(name) || team.users().any(|it| it == name),
            _ => team.name == name,
        };
        if let Some(team) = self.team_in_kubernetes(service) {
            return is_known_to(team);
        }
        self.limited_rights().is_none_or(|rights| {
            rights.may_get(named)
                || rights.teams().filter_map(|team| self.team(team)).any(is_known_to)
                || self
                    .state
                    .row(Kind::User, named.uid())
                    .is_some_and(|user| rights.sees_user(&self.state, &user.read()))
        })
    }

    fn suggestion(&self, service: &Object, kind: Kind, name: &str) -> String {
        let is_near = |other: &str| suggest::nearest(name, [other]).is_some();
        let rows = self.state.names(kind).filter(|it| is_near(it)).filter_map(|it| self.state.row_by_name(kind, it));
        let near = self.among(kind, rows.collect()).filter(|it| is_grantee(it) && is_near(it.name()));
        let shown: Vec<_> =
            near.filter(|it| self.shows_to_author(service, it)).map(|it| it.name().to_owned()).collect();
        suggest::did_you_mean(name, shown.iter().map(String::as_str))
    }

    /// `; did you mean …?` for the full name of a Service. Its Namespace would make any two names look alike.
    pub(super) fn similar_service(&self, service: &str) -> String {
        let (short, _) = name::split_service(service);
        let is_near = |other: &str| other == short || suggest::nearest(short, [other]).is_some();
        let near = self.list(Kind::Service).find(|it| is_near(name::split_service(it.name()).0) && self.may_show(it));
        near.map(|meant| format!("; did you mean `{}`?", meant.name())).unwrap_or_default()
    }

    /// A team's own Users reach nothing outside it but its shares.
    fn unshared(&self, service: &Object, named: &Object) -> Option<String> {
        let team = Team::of(named).or_else(|| self.team(team::namespace_of(named)?))?;
        (!team.owns(service.name()) && team.share(service.name()).is_none()).then(|| {
            format!(
                "the own Users and keys of team `{}` stay denied until its `spec.team.sharedServices` lists this Service",
                team.name
            )
        })
    }
}

fn is_grantee(object: &Object) -> bool {
    object.kind() != Kind::Namespace || Team::of(object).is_some()
}

fn overlaps(service: &Object) -> Vec<String> {
    let Object::Service(service) = service else { return Vec::new() };
    let warning = |Overlap { path, model }| match model.ends_with('*') {
        true => format!(
            "{path}: `{model}` may reach the same model by another of the provider's names; remove that wildcard, or set `targetsOnly: true` on the provider"
        ),
        false => format!("{path}: it also restricts a target of model `{model}`, unless that gets its own `allow`"),
    };
    let mut warnings: Vec<_> = compile::overlaps(service).into_iter().map(warning).collect();
    warnings.sort();
    warnings.dedup();
    warnings
}
