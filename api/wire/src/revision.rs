//! A revision of the history in words, the same on the command line, in the console and in the audit trail.

use crate::control::{ListRevisionsResponse, Revision, RevisionChange, result::Operation, revision::Source};

/// Up to this many changes are named in a summary.
const NAMED_MAX: usize = 3;

impl Revision {
    /// Who made it, like `ann`, `Kubernetes` or `SCIM of okta`.
    pub fn who(&self) -> String {
        match (self.source(), self.author.as_str()) {
            (Source::Kubernetes, _) => "Kubernetes".to_owned(),
            (Source::Scim, provider) => format!("SCIM of {provider}"),
            (Source::Rescue, account) => format!("rescue by {account}"),
            (Source::SelfService, "") => "self-service".to_owned(),
            (Source::SelfService, user) => format!("{user} (self-service)"),
            (Source::Api | Source::Unset, user) => user.to_owned(),
        }
    }

    /// How many changes it has, whether they are listed or not.
    pub fn total(&self) -> usize {
        self.counts.iter().map(|count| count.count as usize).sum()
    }

    /// What it did in one line, like `Policy ops updated, User ann locked` or `120 Services created`.
    pub fn summary(&self) -> String {
        if let Some(first) = self.changes.first().filter(|_| self.changes.iter().all(|change| change.kind == "Key")) {
            let names: Vec<_> = self.changes.iter().map(|change| change.name.as_str()).collect();
            return format!("the cluster's keys {}: {}", first.what(), names.join(", "));
        }
        let parts: Vec<String> = if self.total() == self.changes.len() && self.total() <= NAMED_MAX {
            self.changes.iter().map(RevisionChange::summary).collect()
        } else {
            let counted = self.counts.iter().map(|count| {
                let kind = match (count.count, count.kind.as_str()) {
                    (1, kind) => kind.to_owned(),
                    (_, "Policy") => "Policies".to_owned(),
                    (_, kind) => format!("{kind}s"),
                };
                format!("{} {kind} {}", count.count, verb(count.operation()))
            });
            counted.collect()
        };
        match self.rollback_of.as_str() {
            "" => parts.join(", "),
            undone => format!("rollback of {undone}: {}", parts.join(", ")),
        }
    }
}

impl ListRevisionsResponse {
    /// What an overview has left out; empty if nothing.
    pub fn omitted(&self) -> String {
        let counts = [
            (self.omitted_routine, "routine", "(new people, keys, Sessions and the like)"),
            (self.omitted_of_teams, "older", "by teams"),
        ];
        let parts = counts.iter().filter(|(count, ..)| *count > 0);
        let parts = parts
            .map(|(count, sort, rest)| format!("{count} {sort} change{} {rest}", if *count == 1 { "" } else { "s" }));
        parts.collect::<Vec<_>>().join(" and ")
    }
}

impl RevisionChange {
    /// What happened to the resource, like `updated` or `locked`.
    pub fn what(&self) -> String {
        match self.note.as_str() {
            "" => verb(self.operation()).to_owned(),
            // A participle says it all; `new data` doesn't.
            note if note.ends_with("ed") || note == "reset" => note.to_owned(),
            note => format!("{} ({note})", verb(self.operation())),
        }
    }

    /// The same after its kind and name.
    pub fn summary(&self) -> String {
        format!("{} {} {}", self.kind, self.name, self.what())
    }
}

/// `created`, `updated` or `deleted`.
pub fn verb(operation: Operation) -> &'static str {
    match operation {
        Operation::Created => "created",
        Operation::Deleted => "deleted",
        Operation::Updated | Operation::Unchanged | Operation::Unset => "updated",
    }
}
