//! Levels number what nodes can store, so that a cluster of mixed versions stores nothing that a member would drop or misread.
//!
//! A field, enum value or kind states its level in the `.proto` file, where its comment ends with `Since level N.`

use std::{collections::HashMap, fmt, sync::LazyLock};

use prost_reflect::{DynamicMessage, FieldDescriptor, ReflectMessage, Value};

use crate::{Object, descriptor::value_name};

/// A node of one level knows everything of the lower ones. The numbers are stored, and sent between nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u32);

impl Level {
    /// Budgets and usage, and the fields that 0.3.0 added. Release 0.2.0 reports level 0.
    pub const ACCOUNTING: Self = Self(3);
    /// The rotation of keys. Release 0.3.0 has this level.
    pub const ROTATION: Self = Self(4);
    /// The log records the cluster's level, and has conditional writes of keys.
    pub const RECORDED: Self = Self(5);
    /// The catalog of providers and models.
    pub const CATALOG: Self = Self(6);
    /// One ledger for budgets and usage, shares that lapse, payers, and the kind Budget.
    pub const LEDGER: Self = Self(7);
    /// Owners for what providers store, files and batches, and more settings for identity providers and headers.
    pub const OWNERS: Self = Self(8);
    /// Teams, and the resources that are named after their Namespace.
    pub const TEAMS: Self = Self(9);
    /// OpenAPI documents, tools from APIs, pins and approvals.
    pub const APPROVALS: Self = Self(10);
    /// Slots for calls to models, health checks, mirrors, external authorization, client certificates and edits of prompts.
    pub const SLOTS: Self = Self(11);
    /// Kubernetes' routes and their listeners, redirects, and names in upstreams' certificates.
    pub const ROUTES: Self = Self(12);
    /// The kind Notifier with its outbox, and recorded content. Release 0.4.0 has this level.
    pub const NOTIFIERS: Self = Self(13);
    /// Teams' members and locks, keys for one team, usage by uid, explicit administrators, and serving without a quorum.
    pub const MEMBERS: Self = Self(14);
    /// The archive, and content that is kept on disk, exported or erased.
    pub const ARCHIVE: Self = Self(15);
    /// What Ingresses of ingress-nginx need of Services, such as affinity, basic authentication and error pages.
    pub const INGRESS: Self = Self(16);
    /// Exceptions to OpenAPI documents, thresholds of health checks, prices of media, and the formats of guards.
    pub const DIALECTS: Self = Self(17);
    /// The short forms of Services.
    pub const SHORT_FORMS: Self = Self(18);
    /// Tasks, marks, and people's tokens by registration or exchange. Release 0.5.0 has this level.
    pub const TASKS: Self = Self(19);
    /// Requirements, the scopes and grants of keys, and editions.
    pub const SCOPES: Self = Self(20);
    /// Probes of outside services, and the events for those and for lost data.
    pub const PROBES: Self = Self(21);
    /// Larger and more compact tables of budgets, usage and tasks, and the event for a limit that is nearly reached.
    pub const CAPACITY: Self = Self(22);
    /// Imported keys, dialects, callers' own credentials, and providers' further routes.
    pub const IMPORTS: Self = Self(23);
    /// More of the short form, such as open routes and lists of upstreams, and edits and compression of responses.
    pub const APPLICATIONS: Self = Self(24);
    /// Egress Services, requirements for writes, voice and A2A. Release 0.6.0 has this level.
    pub const AGENTS: Self = Self(25);
    /// Nodes' checks of themselves, and the digests of files of records.
    pub const SELF_CHECKS: Self = Self(26);
    /// Selectors, and providers that are closed to marked callers.
    pub const SELECTORS: Self = Self(27);
    /// Prices and Budgets for requests, standbys, circuit breakers, and a Namespace's defaults.
    pub const METERING: Self = Self(28);
    /// Estimates for what the catalog doesn't know, tables of prices that refresh, and routes and betas that an administrator opens.
    pub const ESTIMATES: Self = Self(29);
    /// The setting and the figures of providers' prompt caches, and an exception to one person's total.
    pub const CACHING: Self = Self(30);
    /// People's own views, teams whose owners manage their members, and the roles for people and money.
    pub const SELF_SERVICE: Self = Self(31);
    /// Receivers that get only the traces of calls to models.
    pub const MODEL_TRACES: Self = Self(32);
    /// This program's level.
    pub const CURRENT: Self = Self::MODEL_TRACES;
}

/// An earlier release, to which an upgraded cluster may return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    /// Such as `0.5.0`.
    pub version: &'static str,
    /// The highest level that it opens.
    pub level: Level,
}

impl Release {
    /// The oldest first. Those before lack the ledger and owned IDs, which must not wait for an administrator.
    const ALL: [Self; 3] = [
        Self { version: "0.4.0", level: Level::NOTIFIERS },
        Self { version: "0.5.0", level: Level::TASKS },
        Self { version: "0.6.0", level: Level::AGENTS },
    ];

    /// The oldest that opens a cluster of this level.
    pub fn opening(level: Level) -> Option<Self> {
        Self::ALL.into_iter().find(|release| release.level >= level)
    }
}

/// The built-in User that stands for the cluster. No backup holds it.
pub const SYSTEM_USER: &str = "octelium";
/// Its system label with the level of the program that has founded the cluster. Releases up to 0.5.0 don't write it.
pub const OF_FOUNDER: &str = "founder-level";

/// The gRPC metadata with the level of `octeliumctl`, which tells what fields it knows. Releases up to 0.5.0 don't send it.
pub const OF_CLIENT: &str = "client-level";

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A part of a resource that has a level.
#[derive(Debug, PartialEq, Eq)]
pub struct Feature {
    /// The lowest level that knows it.
    pub level: Level,
    /// As in a manifest: `spec.rules[0].name`, `spec.mode: NEW` or `kind: New`.
    pub name: String,
}

/// The levels of messages, fields and enum values by their full names. A value's name follows that of its enum.
pub struct Levels(HashMap<&'static str, Level>);

/// Those of `api/proto`.
pub static SCHEMA: LazyLock<Levels> = LazyLock::new(|| Levels::parse(include_str!("../generated/levels.txt")));

impl Levels {
    fn parse(lines: &'static str) -> Self {
        let entry = |line: &'static str| {
            let (name, level) = line.split_once(' ')?;
            Some((name, Level(level.parse().ok()?)))
        };
        Self(lines.lines().map(|line| entry(line).expect("each generated line has a name and a number")).collect())
    }

    /// The level that the schema states for this name.
    pub fn get(&self, full_name: &str) -> Option<Level> {
        self.0.get(full_name).copied()
    }

    /// What has the highest level in this resource, its status included; the first among equals.
    pub fn newest(&self, object: &Object) -> Option<Feature> {
        let message = object.dynamic();
        let kind = self.get(message.descriptor().full_name());
        let kind = kind.map(|level| Feature { level, name: format!("kind: {}", object.kind()) });
        highest(kind.into_iter().chain(self.in_message(&message)))
    }

    /// The fields of this level or a later one that a resource's `spec` sets, once for each time. Paths have no positions.
    pub fn fields_since(&self, level: Level, object: &Object) -> Vec<String> {
        let mut found = Vec::new();
        if let Some(spec) = object.dynamic().get_field_by_name("spec") {
            self.add_fields_since(level, "spec", &spec, &mut found);
        }
        found
    }

    fn add_fields_since(&self, level: Level, path: &str, value: &Value, found: &mut Vec<String>) {
        for item in value.as_list().into_iter().flatten() {
            self.add_fields_since(level, path, item, found);
        }
        for (field, inner) in value.as_message().into_iter().flat_map(DynamicMessage::fields) {
            let path = format!("{path}.{}", field.name());
            if self.get(field.full_name()) >= Some(level) {
                found.push(path);
            } else {
                self.add_fields_since(level, &path, inner, found);
            }
        }
    }

    fn in_message(&self, message: &DynamicMessage) -> Option<Feature> {
        // Earlier programs refuse all requests to a Service with such a plugin.
        let lacks_condition = message.descriptor().name() == "Plugin" && !message.has_field_by_name("condition");
        let omitted =
            lacks_condition.then(|| Feature { level: Level::APPLICATIONS, name: "condition (left out)".into() });

        let of_fields = message.fields().filter_map(|(field, value)| {
            let own = self.get(field.full_name()).map(|level| Feature { level, name: String::new() });
            Some(highest(own.into_iter().chain(self.in_value(&field, value)))?.after(field.name()))
        });
        highest(of_fields.chain(omitted))
    }

    fn in_value(&self, field: &FieldDescriptor, value: &Value) -> Option<Feature> {
        match value {
            Value::Message(message) => Some(self.in_message(message)?.after(".")),
            Value::List(items) => {
                let found = |(index, item)| Some(self.in_value(field, item)?.after(&format!("[{index}]")));
                highest(items.iter().enumerate().filter_map(found))
            }
            Value::Map(entries) => {
                let field = field.kind().as_message()?.map_entry_value_field();
                Some(highest(entries.values().filter_map(|item| self.in_value(&field, item)))?.after(".*"))
            }
            Value::EnumNumber(number) => {
                let value = field.kind().as_enum()?.get_value(*number)?;
                let level = self.get(&format!("{}.{}", value.parent_enum().full_name(), value.name()))?;
                Some(Feature { level, name: format!(": {}", value_name(&value)) })
            }
            _ => None,
        }
    }
}

impl Feature {
    fn after(mut self, prefix: &str) -> Self {
        self.name.insert_str(0, prefix);
        self
    }
}

fn highest(features: impl Iterator<Item = Feature>) -> Option<Feature> {
    features.min_by_key(|feature| std::cmp::Reverse(feature.level))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Kind, manifest};

    #[test]
    fn the_highest_field_value_or_kind_is_named() {
        let levels = Levels::parse(
            "octelium.api.main.core.v1.Group 6\n\
             octelium.api.main.core.v1.Policy.Spec.Rule.priority 7\n\
             octelium.api.main.core.v1.Policy.Spec.Rule.Effect.DENY 8\n\
             google.protobuf.Value.bool_value 9",
        );
        for (kind, spec, expected) in [
            (Kind::Policy, json!({ "rules": [{ "effect": "ALLOW", "priority": 0 }] }), None),
            (Kind::Group, json!({}), Some((6, "kind: Group"))),
            (
                Kind::Policy,
                json!({ "rules": [{}, { "priority": 1 }, { "priority": 2 }] }),
                Some((7, "spec.rules[1].priority")),
            ),
            (
                Kind::Policy,
                json!({ "rules": [{ "priority": 1 }, { "effect": "DENY" }] }),
                Some((8, "spec.rules[1].effect: DENY")),
            ),
            (Kind::Group, json!({ "attrs": { "a": true } }), Some((9, "spec.attrs.fields.*.bool_value"))),
        ] {
            let document = json!({ "kind": kind.name(), "metadata": { "name": "a" }, "spec": spec });
            let found = levels.newest(&manifest::from_json(kind, &document).unwrap());
            assert_eq!(found.as_ref().map(|found| (found.level.0, found.name.as_str())), expected);
        }
    }
}
