//! Teams, Users and keys, with their Budgets.
//!
//! LiteLLM counts a user's own keys apart from those in each team, so a user becomes one User for each. They are workloads: a
//! person who could log in as one would pass the scopes of its keys.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    rc::Rc,
};

use anyhow::Result;
use octelium_api::{
    Kind, compose,
    control::{ImportedKey, imported_key_result::State},
    llm::catalog::matches,
};
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::{
    APPS, Destination, Installation, Migration, Outcome, abridged, is_among, is_empty, items,
    limits::{self, Limit, Limits, Measure, Owner},
    rates::Rates,
    scope::{self, Models, NO_MODELS, Served},
    stored::{EXPIRES, Identity, Stored},
    text,
};
use crate::commands::import::{litellm::budget::dollars, names::slug};

/// A day less than the cluster allows, for the difference of clocks.
const LIFE_SECONDS: i64 = 729 * 86_400;
/// A key that ends sooner could end during the import, which would then be refused.
const LIFE_SECONDS_MIN: i64 = 600;
const SCOPE_MODELS_MAX: usize = 256;
const SHARE_MODELS_MAX: usize = 32;
const POLICIES_MAX: usize = 100;
/// The team of the keys with which people use LiteLLM's own pages.
const DASHBOARD: &str = "litellm-dashboard";
/// The proxy's settings that restrict every key.
const OF_PROXY: [&str; 4] = ["allowed_ips", "allowed_routes", "custom_auth", "personal_key_model_access_from_teams"];

/// What the rows are read against.
pub struct Source<'a> {
    pub installation: &'a Installation,
    migration: &'a Migration<'a>,
    config: &'a Value,
    /// The Service's `spec`.
    spec: &'a Value,
    served: Served,
    /// The teams with a model that isn't carried.
    incomplete: HashSet<String>,
    /// By the IDs of the team and the user.
    memberships: HashMap<[&'a str; 2], &'a Value>,
    /// The type and ID of each key, team or project whose app may have a budget.
    limited_apps: HashSet<[&'a str; 2]>,
}

impl<'a> Source<'a> {
    pub fn new(
        migration: &'a Migration<'a>,
        installation: &'a Installation,
        config: &'a Value,
        spec: &'a Value,
        incomplete: HashSet<String>,
    ) -> Self {
        let mut memberships = HashMap::new();
        for (id, team) in installation.table("teams") {
            let rows = items(&team["team_memberships"]).iter().filter(|row| row.is_object());
            memberships.extend(rows.map(|row| ([id.as_str(), text(&row["user_id"])], row)));
        }

        let limited_apps = items(installation.response(APPS))
            .iter()
            .filter(|app| ["budget_id", "budget", "app_group_id"].iter().any(|member| !is_empty(&app[member])))
            .map(|app| [text(&app["resource_type"]), text(&app["resource_id"])])
            .collect();
        Self {
            installation,
            migration,
            config,
            spec,
            served: Served::new(config),
            incomplete,
            memberships,
            limited_apps,
        }
    }

    /// The field that isn't carried, if this resource is an app with a budget.
    fn app_budget(&self, resource_type: &str, id: &str) -> Option<String> {
        self.limited_apps.contains(&[resource_type, id]).then(|| "app_budget".to_owned())
    }

    /// Whether the guardrail of this name checks every call here.
    pub fn always_guards(&self, guardrail: &str) -> bool {
        self.guard(guardrail).is_some_and(|plugin| plugin["condition"]["matchAny"] == true)
    }

    fn guard(&self, guardrail: &str) -> Option<&Value> {
        let name = slug(&format!("guard-{guardrail}"));
        items(&self.spec["config"]["llm"]["plugins"])
            .iter()
            .find(|plugin| plugin["name"] == name && plugin["isDisabled"] != true)
    }

    /// What restricts every key at LiteLLM and none here, like `proxy.allowed_ips`.
    fn uncarried_of_proxy(&self) -> Vec<String> {
        let deployments = items(&self.config["model_list"]).iter();
        let of_models: Vec<_> = deployments.flat_map(|entry| items(&entry["litellm_params"]["guardrails"])).collect();
        let is_lost = |entry: &Value| {
            let name = &entry["guardrail_name"];
            let params = &entry["litellm_params"];
            let is_on = !is_empty(&params["default_on"]) && params["default_on"] != false || of_models.contains(&name);
            is_on && !is_among("logging_only *_mcp_call", text(&params["mode"])) && self.guard(text(name)).is_none()
        };
        let is_for_all = |attachment: &Value| ["keys", "teams", "tags"].iter().all(|list| is_empty(&attachment[list]));

        let mut fields: Vec<_> = OF_PROXY.into_iter().filter(|setting| self.is_set(setting)).collect();
        fields.extend(items(&self.config["guardrails"]).iter().any(is_lost).then_some("guardrails"));
        fields.extend(self.attachments().any(is_for_all).then_some("policies"));
        fields.into_iter().map(|field| format!("proxy.{field}")).collect()
    }

    /// Whether a tag chooses deployments, or has a budget or a policy.
    pub fn is_tag_limited(&self, tag: &str) -> bool {
        let mut tags = items(self.installation.response("/tag/list")).iter();
        self.config["router_settings"]["enable_tag_filtering"] == true
            || tags.any(|row| row["name"] == tag && !is_empty(&row["litellm_budget_table"]))
            || self.has_policy("tags", tag)
    }

    /// Whether a policy is attached to this alias in its list of `keys`, `teams` or `tags`.
    fn has_policy(&self, list: &str, alias: &str) -> bool {
        self.attachments().flat_map(|attachment| items(&attachment[list])).any(|pattern| matches(text(pattern), alias))
    }

    fn attachments(&self) -> impl Iterator<Item = &Value> {
        let stored = &self.installation.response("/policies/attachments/list")["attachments"];
        items(stored).iter().chain(items(&self.config["policy_attachments"]))
    }

    fn is_set(&self, setting: &str) -> bool {
        let values = ["general_settings", "litellm_settings"].map(|section| &self.config[section][setting]);
        values.iter().any(|value| !value.is_null() && **value != false)
    }

    fn row(&self, table: &str, id: &str) -> &'a Value {
        self.installation.table(table).get(id).unwrap_or(&Value::Null)
    }
}

/// What a key gets from one row, or from several together.
#[derive(Clone)]
struct Restrictions {
    models: Models,
    /// See [`Rates`].
    policies: BTreeSet<String>,
    is_blocked: bool,
    /// Like `team.guardrails`.
    uncarried: BTreeSet<String>,
}

impl Restrictions {
    fn none() -> Self {
        Self { models: scope::all(), policies: BTreeSet::new(), is_blocked: false, uncarried: BTreeSet::new() }
    }

    fn add(&mut self, other: &Self) {
        self.models = scope::intersection(&self.models, &other.models);
        self.policies.extend(other.policies.iter().cloned());
        self.is_blocked |= other.is_blocked;
        self.uncarried.extend(other.uncarried.iter().cloned());
    }

    /// The list of a scope or share.
    fn listed(&self) -> Vec<&str> {
        match &self.models {
            models if models.contains("*") => Vec::new(),
            models if models.is_empty() => vec![NO_MODELS],
            models => models.iter().map(String::as_str).collect(),
        }
    }
}

/// A team or User, and what its keys get from it.
struct Parent {
    name: String,
    restrictions: Restrictions,
}

pub struct Planner<'a, 'd> {
    source: &'a Source<'a>,
    destination: &'a Destination<'a>,
    stored: &'a mut Stored<'d>,
    rates: &'a mut Rates,
    uncarried_of_proxy: Vec<String>,
    /// The Group of the Users outside teams.
    group: String,
    /// By the IDs of the team and the user, of which one may be empty.
    parents: HashMap<[&'a str; 2], Rc<Parent>>,
    /// For each field that isn't carried, the keys that it disables.
    disabled: BTreeMap<String, Vec<String>>,
    /// The fields that are columns of a newer LiteLLM.
    unknown: HashSet<String>,
    /// For each note, the names that it is about.
    notes: BTreeMap<&'static str, BTreeSet<String>>,
}

/// The name of a team's Namespace.
pub fn team_name(stored: &mut Stored<'_>, installation: &Installation, id: &str) -> String {
    let identity = team_identity(stored, installation, id);
    stored.name(Kind::Namespace, &identity)
}

fn team_identity(stored: &Stored<'_>, installation: &Installation, id: &str) -> Identity {
    let alias = installation.table("teams").get(id).and_then(|team| team["team_alias"].as_str());
    stored.identity("team", &[id], alias.unwrap_or(id))
}

impl<'a, 'd> Planner<'a, 'd> {
    pub fn new(
        source: &'a Source<'a>,
        destination: &'a Destination<'a>,
        stored: &'a mut Stored<'d>,
        rates: &'a mut Rates,
    ) -> Self {
        Self {
            source,
            destination,
            stored,
            rates,
            uncarried_of_proxy: source.uncarried_of_proxy(),
            group: String::new(),
            parents: HashMap::new(),
            disabled: BTreeMap::new(),
            unknown: HashSet::new(),
            notes: BTreeMap::new(),
        }
    }

    /// Returns the Group that the Service must admit.
    pub fn run(mut self, outcome: &mut Outcome) -> Result<String> {
        let installation = self.source.installation;
        let identity = self.stored.identity("callers", &[], self.source.migration.name);
        self.group = self.stored.put(Kind::Group, &identity, json!({"spec": {}}))?;
        for (id, team) in installation.table("teams").iter().filter(|(id, _)| !id.is_empty()) {
            self.parent(id, "")?;
            for member in items(&team["members_with_roles"]) {
                self.parent(id, text(&member["user_id"]))?;
            }
        }
        for (id, user) in installation.table("users").iter().filter(|(id, _)| !id.is_empty()) {
            if is_empty(&user["teams"]) || !user["max_budget"].is_null() {
                self.parent("", id)?;
            }
        }
        for (sha256, row) in installation.table("keys").iter().filter(|(_, row)| row["team_id"] != DASHBOARD) {
            outcome.keys.extend(self.key(sha256, row)?.map(|name| ImportedKey { name, sha256: sha256.clone() }));
        }

        let steps = self.disabled.iter().map(|(field, keys)| {
            let (cause, remedy) = match field.contains('.') {
                true if self.unknown.contains(field) => {
                    (format!("the column `{field}` is unknown, and may restrict them"), "clear it at LiteLLM")
                }
                true => (format!("`{field}` is not carried"), "replace it"),
                false => (format!("their {field}'s limits are unknown"), "supply them"),
            };
            format!("keys are disabled, since {cause}: {}; {remedy}, or pass `--ignore {field}`", abridged(keys))
        });
        outcome.steps.splice(..0, steps);
        outcome.notes.extend(
            self.notes.into_iter().map(|(note, names)| format!("{note}: {}", abridged(&Vec::from_iter(names)))),
        );
        Ok(self.group)
    }

    fn note(&mut self, note: &'static str, name: &str) {
        self.notes.entry(note).or_default().insert(name.to_owned());
    }

    /// The User of a user in a team, or outside teams. Without a user, the team.
    fn parent(&mut self, team: &'a str, user: &'a str) -> Result<Rc<Parent>> {
        if let Some(known) = self.parents.get(&[team, user]) {
            return Ok(known.clone());
        }
        let parent = Rc::new(if user.is_empty() { self.team(team)? } else { self.user(team, user)? });
        self.parents.insert([team, user], parent.clone());
        Ok(parent)
    }

    fn team(&mut self, id: &str) -> Result<Parent> {
        let source = self.source;
        let row = source.row("teams", id);
        let identity = team_identity(self.stored, source.installation, id);
        let name = self.stored.name(Kind::Namespace, &identity);
        let mut limits = Limits::read(source, row, None);
        limits.uncarried.extend(source.incomplete.contains(id).then(|| "own_models".to_owned()));
        limits.uncarried.extend(source.has_policy("teams", text(&row["team_alias"])).then(|| "policies".to_owned()));
        limits.uncarried.extend(source.app_budget("team", id));
        self.put_budgets(&identity, &json!({"team": name}), &mut limits)?;

        let mut restrictions = self.restrictions(Owner::Team, id, &limits)?;
        restrictions.uncarried.extend(row.is_null().then(|| "team".to_owned()));
        restrictions.add(&self.above(Owner::Organization, text(&row["organization_id"]))?);

        // Each key's scope has the list too, which may be longer there.
        let models = Some(restrictions.listed()).filter(|models| models.len() <= SHARE_MODELS_MAX);
        let group = self.stored.put(Kind::Group, &identity, json!({"spec": {}}))?;
        let team = json!({"members": {"groups": [group]}, "sharedServices": [{"name": source.migration.name, "models": models}]});
        self.stored.put(Kind::Namespace, &identity, json!({"spec": {"team": team}}))?;
        Ok(Parent { name, restrictions })
    }

    /// The restrictions of a project or an organization. Neither becomes a resource.
    fn above(&mut self, owner: Owner, id: &str) -> Result<Restrictions> {
        if id.is_empty() {
            return Ok(Restrictions::none());
        }
        let row = self.source.row(if owner == Owner::Project { "projects" } else { "organizations" }, id);
        let mut limits = Limits::read(self.source, row, None);
        limits.uncarried.extend(self.source.app_budget(owner.word(), id));
        let mut restrictions = self.restrictions(owner, id, &limits)?;
        restrictions.uncarried.extend(row.is_null().then(|| owner.word().to_owned()));
        Ok(restrictions)
    }

    fn user(&mut self, team: &'a str, id: &'a str) -> Result<Parent> {
        let source = self.source;
        let row = source.row("users", id);
        let alias = row["user_email"].as_str().or(row["user_alias"].as_str()).unwrap_or(id);
        let identity = self.stored.identity("user", &[team, id], alias);
        let name = self.put_user(&identity, team, id)?;
        let subject = json!({"user": name});

        let mut limits = Limits::read(source, row, None);
        let is_total = |limit: &Limit| is_among("max_budget budget_limits", &limit.field);
        let mut restrictions = Restrictions::none();
        if team.is_empty() {
            let mut personal = Limits::read(source, row, None);
            personal.counted.retain(is_total);
            self.put_budgets(&identity, &subject, &mut personal)?;
            restrictions = self.restrictions(Owner::User, id, &personal)?;
            restrictions.is_blocked |= personal.models.iter().any(|model| model == NO_MODELS);
        } else {
            let membership = source.memberships.get(&[team, id]).copied().unwrap_or(&Value::Null);
            let default = source.row("teams", team)["metadata"]["team_member_budget_id"].as_str();
            let mut of_member = Limits::read(source, membership, default);
            self.put_budgets(&identity, &subject, &mut of_member)?;
            restrictions.add(&self.restrictions(Owner::Member, id, &of_member)?);
        }

        // The rest holds for all keys of the user together.
        limits.models.clear();
        limits.counted.retain(|limit| !is_total(limit) || source.is_set("apply_user_budget_to_team_keys"));
        restrictions.add(&self.restrictions(Owner::User, id, &limits)?);
        // A key may name a user that LiteLLM doesn't have, but an export may just lack it.
        restrictions
            .uncarried
            .extend((row.is_null() && source.migration.options.url.is_none()).then(|| "user".to_owned()));
        Ok(Parent { name, restrictions })
    }

    /// Without a user, it is one key's own.
    fn put_user(&mut self, identity: &Identity, team: &str, user: &str) -> Result<String> {
        let mut document = json!({"spec": {"type": "WORKLOAD", "groups": [self.group]}});
        if !team.is_empty() {
            let of_team = team_identity(self.stored, self.source.installation, team);
            document["spec"]["groups"] = json!([self.stored.name(Kind::Group, &of_team)]);
            document["spec"]["attrs"]["litellmTeam"] = json!(team);
        }
        match user {
            "" => document["metadata"]["annotations"][compose::KEY_USER] = json!("true"),
            user => document["spec"]["attrs"]["litellmUser"] = json!(user),
        }
        self.stored.put(Kind::User, identity, document)
    }

    /// Returns the name of its Credential, if that still needs the digest.
    fn key(&mut self, sha256: &str, row: &'a Value) -> Result<Option<String>> {
        let source = self.source;
        let now = self.destination.now_unix;
        // The time salts it, so that the readers of a Credential can't test guesses at its key.
        let identity = self.stored.identity("key", &[sha256, text(&row["created_at"])], text(&row["key_alias"]));
        let name = self.stored.name(Kind::Credential, &identity);
        let expires = limits::time(&row["expires"]).map(|time| time.seconds).filter(|end| *end <= now + LIFE_SECONDS);
        if expires.is_some_and(|end| end < now + LIFE_SECONDS_MIN) {
            self.note("keys that have expired are left out", &name);
            self.stored.retire(&identity);
            return Ok(None);
        }
        let known = self.destination.known.get(sha256);
        if let Some(known) = known.filter(|_| !self.stored.has_key(&identity)) {
            match known.state() {
                State::Present => self.note("keys that were imported in another way stay as they are", &known.name),
                _ => self.note("keys that have ended here don't come back", &name),
            }
            return Ok(None);
        }

        let mut limits = Limits::read(source, row, None);
        limits.uncarried.extend(source.has_policy("keys", text(&row["key_alias"])).then(|| "policies".to_owned()));
        limits.uncarried.extend(source.app_budget("virtual_key", text(&row["key_id"])));
        self.put_budgets(&identity, &json!({"key": name}), &mut limits)?;
        let mut restrictions = self.restrictions(Owner::Key, "", &limits)?;
        restrictions.add(&self.above(Owner::Project, text(&row["project_id"]))?);
        restrictions.add(&self.above(Owner::Organization, text(row.get("organization_id").unwrap_or(&row["org_id"])))?);
        restrictions.uncarried.extend(self.uncarried_of_proxy.iter().cloned());

        let end = Timestamp { seconds: expires.unwrap_or(now + LIFE_SECONDS), nanos: 0 };
        let mut spec = json!({"type": "API_KEY", "expiresAt": end.to_string()});
        let [team, user] = ["team_id", "user_id"].map(|column| text(&row[column]));
        for (field, id, user) in [("team", team, ""), ("user", user, user)] {
            if !id.is_empty() {
                let parent = self.parent(team, user)?;
                spec[field] = json!(parent.name);
                restrictions.add(&parent.restrictions);
            }
        }
        if user.is_empty() {
            spec["user"] = json!(self.put_user(&identity, team, "")?);
        }

        let mut document = self.restricted(&name, spec, restrictions);
        match expires {
            Some(_) => document["metadata"]["annotations"][EXPIRES] = json!(end.to_string()),
            None if known.is_none() => {
                self.note("keys without an earlier end expire in two years, unless you extend them", &name)
            }
            None => {}
        }
        let is_new = known.is_none() && !self.stored.is_replaced(&identity);
        self.stored.put(Kind::Credential, &identity, document)?;
        Ok(is_new.then_some(name))
    }

    /// The manifest of a key.
    fn restricted(&mut self, name: &str, mut spec: Value, mut all: Restrictions) -> Value {
        let Migration { options, name: service, .. } = self.source.migration;
        all.uncarried.extend((all.listed().len() > SCOPE_MODELS_MAX).then(|| "key.further_models".to_owned()));
        all.uncarried.extend((all.policies.len() > POLICIES_MAX).then(|| "key.further_limits".to_owned()));
        all.uncarried.retain(|field| !options.ignore.contains(field));
        spec["scope"] =
            json!({"services": [service], "models": Vec::from_iter(all.listed().into_iter().take(SCOPE_MODELS_MAX))});
        if !all.policies.is_empty() {
            spec["authorization"]["policies"] = all.policies.iter().take(POLICIES_MAX).cloned().collect();
        }

        let mut description = String::new();
        if all.is_blocked || all.models.is_empty() {
            self.note("keys that can call no model at LiteLLM are disabled", name);
            description += "It can call no model at LiteLLM.";
        } else if !all.uncarried.is_empty() {
            all.uncarried
                .iter()
                .for_each(|field| self.disabled.entry(field.clone()).or_default().push(name.to_owned()));
            description = format!("Not carried from LiteLLM: {}.", abridged(&Vec::from_iter(all.uncarried)));
        }
        spec["isDisabled"] = json!(!description.is_empty());
        json!({"metadata": {"description": description}, "spec": spec})
    }

    /// Takes the limits that a Budget can hold out of `limits`. `subject` is its `for`.
    fn put_budgets(&mut self, owner: &Identity, subject: &Value, limits: &mut Limits) -> Result<()> {
        for Limit { field, measure, amount, model } in &limits.counted {
            let Measure::Dollars(every) = *measure else { continue };
            let mut document = json!({"spec": {
                "for": subject,
                "every": every,
                "zone": self.source.config["litellm_settings"]["timezone"],
                "total": dollars(*amount),
                "models": Vec::from_iter(model),
                "autoDelete": subject["key"].is_string(),
            }});
            if field == "max_budget" {
                document["spec"]["spentElsewhere"] = limits.spent.clone();
                let name = self.stored.put(Kind::Budget, owner, document)?;
                self.note("this period's spending is carried for the Budgets", &name);
            } else {
                let parts = [&owner.id, every, model.as_deref().unwrap_or_default()];
                let identity = self.stored.identity("budget", &parts, &owner.alias);
                let name = self.stored.put(Kind::Budget, &identity, document)?;
                self.note("spending starts at zero for the Budgets", &name);
            }
        }
        limits.counted.retain(|limit| !matches!(limit.measure, Measure::Dollars(_)));
        Ok(())
    }

    /// Gives each counted limit a plugin.
    fn restrictions(&mut self, owner: Owner, id: &str, limits: &Limits) -> Result<Restrictions> {
        let Source { served, config, .. } = self.source;
        let mut uncarried = limits.uncarried.clone();
        uncarried.extend(served.is_widened(&limits.models).then(|| "access_group_wildcard".to_owned()));

        let mut policies = BTreeSet::new();
        for limit in &limits.counted {
            let Some(name) = self.rates.add(owner, id, limit, &config["litellm_settings"]["timezone"]) else {
                uncarried.push(limit.field.clone());
                continue;
            };
            if matches!(limit.measure, Measure::Dollars(_) | Measure::DollarsInWindow(_)) {
                self.note("spending starts at zero for the plugins", &name);
            }
            self.stored.ensure_policy(&name)?;
            policies.insert(name);
        }

        let qualified = |field: &String| format!("{}.{field}", owner.word());
        self.unknown.extend(limits.unknown.iter().map(qualified));
        let uncarried = uncarried.iter().map(qualified).collect();
        Ok(Restrictions { models: served.resolve(&limits.models), policies, is_blocked: limits.is_blocked, uncarried })
    }
}
