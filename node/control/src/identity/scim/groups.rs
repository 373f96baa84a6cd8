//! `/Groups`: the provider's groups. They aren't the cluster's Groups, and count only through `groupRules`.
//!
//! A group is a sealed key with its names. Two more keys find it by those. Its members are the Users that have a copy of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use octelium_api::{Kind, Object, core::user::status::provision::Group, login};
use octelium_consensus::{
    State, Stored, Write,
    state::{Row, Term, keyspace},
};
use octelium_tokens::{browser::derive, seal};
use prost::Message;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    Directory, Fault,
    discovery::urn,
    filter::member,
    patch::{Operation, Verb, text},
    people,
    person::assigned,
    query::{self, Query},
    take_turns,
};
use crate::change::plan::Plan;

/// Of one provider.
const GROUPS_MAX: usize = 10_000;
const GROUPS_OF_PERSON_MAX: usize = 1000;
/// One change writes at most so many Users, and so many of their bytes. Other changes get their turn in between.
const USERS_AT_ONCE_MAX: usize = 500;
const BYTES_AT_ONCE_MAX: usize = 2 << 20;
/// A page ends early once its groups have this many members.
const MEMBERS_OF_PAGE_MAX: usize = 50_000;

/// What a call wants of a group.
#[derive(Default)]
pub(super) struct Edit {
    display_name: Option<String>,
    external_id: Option<String>,
    /// Who is to be a member, and who isn't.
    members: BTreeMap<String, bool>,
    /// Whether all others are to leave.
    is_complete: bool,
    is_deletion: bool,
}

impl Edit {
    /// `is_whole`: what the operations don't set is removed.
    pub fn of(operations: Vec<Operation>, is_whole: bool) -> Result<Self, Fault> {
        let empty = is_whole.then(String::new);
        let mut edit =
            Self { display_name: empty.clone(), external_id: empty, is_complete: is_whole, ..Self::default() };
        for operation in operations {
            match operation.path.attribute.as_str() {
                "displayname" => edit.display_name = Some(operation.required("displayName")?),
                "externalid" => edit.external_id = Some(text(operation.result(), "externalId")?),
                "members" => edit.change_members(&operation)?,
                _ => {}
            }
        }
        match edit.display_name.as_deref() {
            Some("") => Err(Fault::invalid("`displayName` is required")),
            _ => Ok(edit),
        }
    }

    pub fn deletion() -> Self {
        Self { is_complete: true, is_deletion: true, ..Self::default() }
    }

    fn change_members(&mut self, operation: &Operation) -> Result<(), Fault> {
        let Operation { verb, path, value } = operation;
        match (path.tests.as_slice(), path.sub.as_str(), verb) {
            ([], "", _) => {}
            ([test], "", Verb::Remove) if test.sub == "value" => {
                self.members.insert(test.value.clone(), false);
                return Ok(());
            }
            _ => {
                return Err(Fault::bad(
                    "invalidPath",
                    "expected `members`, or `members[value eq \"ID\"]` to remove one",
                ));
            }
        }
        // Entra and authentik list those to remove in `value`.
        if *verb == Verb::Replace || value.is_null() {
            self.members.clear();
            self.is_complete = true;
        }
        for one in operation.values() {
            let id = member(one, "value").and_then(Value::as_str);
            let id = id.ok_or_else(|| Fault::invalid("a member needs a `value`"))?;
            self.members.insert(id.to_owned(), *verb != Verb::Remove);
        }
        Ok(())
    }
}

impl Directory {
    fn group_prefix(&self) -> String {
        format!("{}{}/", keyspace::SCIM_GROUPS, self.name())
    }

    /// The IDs of the groups with this name or external ID follow it.
    fn name_prefix(&self, name: &str) -> String {
        format!("{}{}/{}/", keyspace::SCIM_NAMES, self.name(), derive("group", name.to_ascii_lowercase().as_bytes()))
    }

    fn name_keys(&self, group: Option<&Group>) -> BTreeSet<String> {
        let keys = group.into_iter().flat_map(|group| {
            let names = [&group.display_name, &group.external_id].into_iter().filter(|name| !name.is_empty());
            names.map(move |name| self.name_prefix(name) + &group.id)
        });
        keys.collect()
    }

    pub(super) fn group(&self, state: &State, id: &str) -> Result<Group, Fault> {
        let name = self.group_prefix() + id;
        let sealed = state.key(&name).ok_or_else(|| Fault::not_found("Group"))?;
        let opened = seal::open_key(&self.inner.store.sealing, &name, sealed);
        let group = opened.and_then(|bytes| Group::decode(bytes.as_slice()).ok());
        group.ok_or_else(|| Fault::unavailable("the stored group is damaged"))
    }

    /// With `members` if the query wants them.
    pub(super) fn show_group(&self, state: &State, group: &Group, query: &Query) -> Value {
        let members = query.wants("members", "").then(|| state.rows_with_term(Kind::User, Term::Member(&group.id)));
        query.select(self.with_members(group, members.into_iter().flatten().map(|row| row.read())))
    }

    fn with_members(&self, group: &Group, members: impl Iterator<Item = Arc<Stored>>) -> Value {
        let mut shown = assigned(json!({
            "schemas": [urn("Group")],
            "id": group.id,
            "displayName": group.display_name,
            "externalId": group.external_id,
            "meta": { "resourceType": "Group", "location": self.url("Groups", &group.id) },
        }));
        // Clients expect `members` also in an empty group.
        let ids =
            members.filter(|stored| self.as_person(stored).is_some()).map(|stored| stored.object.uid().to_owned());
        shown["members"] = ids.map(|id| json!({ "value": id, "$ref": self.url("Users", &id) })).collect();
        shown
    }

    pub(super) fn list_groups(&self, state: &State, query: &Query) -> Result<Value, Fault> {
        let ids =
            if query.filter.is_empty() { ids_after(state, &self.group_prefix()) } else { self.filtered(state, query)? };
        let (mut page, mut members) = (Vec::new(), 0);
        for id in ids.iter().skip(query.skipped).take(query.count) {
            let shown = self.show_group(state, &self.group(state, id)?, query);
            members += shown["members"].as_array().map_or(0, Vec::len);
            page.push(shown);
            if members >= MEMBERS_OF_PAGE_MAX {
                break;
            }
        }
        Ok(query::list(page, query.skipped, ids.len()))
    }

    /// The IDs of the groups that pass the filter.
    fn filtered(&self, state: &State, query: &Query) -> Result<Vec<String>, Fault> {
        let mut ids = match query.key(&["id", "displayName", "externalId", "members"])? {
            ("id", id) => vec![id.to_owned()],
            ("members", id) => {
                let groups = self.person(state, id).map_or(&[][..], |person| &person.provision.groups);
                groups.iter().map(|group| group.id.clone()).collect()
            }
            (_, name) => ids_after(state, &self.name_prefix(name)),
        };
        // Only the members that the filter names matter to it.
        let named = query.filter.iter().filter_map(|one| state.get(Kind::User, one.value()?));
        let named: Vec<&Arc<Stored>> = named.collect();
        ids.retain(|id| {
            let members = named.iter().copied().filter(|stored| self.copy_in(stored, id).is_some()).cloned();
            self.group(state, id).is_ok_and(|group| query.admits(&self.with_members(&group, members)))
        });
        Ok(ids)
    }

    /// A member's copy of the group with this ID.
    fn copy_in<'s>(&self, stored: &'s Stored, id: &str) -> Option<&'s Group> {
        let Object::User(user) = &stored.object else { return None };
        login::provision(user, self.name())?.groups.iter().find(|group| group.id == id)
    }

    /// Returns the group's ID.
    pub(super) async fn create_group(&self, edit: &Edit) -> Result<String, Fault> {
        // IDs of version 7 sort by age, so a new group doesn't shift the pages of a list.
        let id = Uuid::now_v7().to_string();
        let is_done = self.change(|plan| {
            if plan.state().key_names(&self.group_prefix()).count() >= GROUPS_MAX {
                return Err(Fault::invalid(format!("a provider can have at most {GROUPS_MAX} groups")));
            }
            Ok(self.plan_group(plan, &id, None, edit, None)?.is_empty())
        });
        if !is_done.await? {
            self.write_group(&id, edit).await?;
        }
        Ok(id)
    }

    /// An edit of many members takes several changes. The group's own key comes last, so that a call which is
    /// interrupted can be repeated.
    pub(super) async fn write_group(&self, id: &str, edit: &Edit) -> Result<(), Fault> {
        let next = |plan: &mut Plan, part: Option<&[String]>| {
            let before = self.group(plan.state(), id)?;
            self.plan_group(plan, id, Some(before), edit, part)
        };
        loop {
            let rest = self.change(|plan| next(plan, None)).await?;
            if rest.is_empty() {
                return Ok(());
            }
            for part in rest.chunks(USERS_AT_ONCE_MAX) {
                self.change(|plan| next(plan, Some(part))).await?;
            }
        }
    }

    /// Writes the Users in `part`, or else the first of all that the edit changes. Returns the uids of the others.
    fn plan_group(
        &self,
        plan: &mut Plan,
        id: &str,
        before: Option<Group>,
        edit: &Edit,
        part: Option<&[String]>,
    ) -> Result<Vec<String>, Fault> {
        let (state, old) = (plan.state().clone(), before.clone().unwrap_or_default());
        let group = Group {
            id: id.to_owned(),
            display_name: edit.display_name.as_ref().unwrap_or(&old.display_name).clone(),
            external_id: edit.external_id.as_ref().unwrap_or(&old.external_id).clone(),
        };
        let is_renamed = group != old;
        if is_renamed {
            self.check_name(&state, &group)?;
        }
        let named = |uid: &String| state.row(Kind::User, uid);
        let users: Vec<Row> = match part {
            Some(uids) => uids.iter().filter_map(named).collect(),
            None => {
                let listed: Vec<_> = edit.members.keys().filter_map(named).collect();
                let orders: BTreeSet<_> = listed.iter().map(Row::order).collect();
                let present =
                    (is_renamed || edit.is_complete).then(|| state.rows_with_term(Kind::User, Term::Member(id)));
                present.into_iter().flatten().filter(|row| !orders.contains(&row.order())).chain(listed).collect()
            }
        };
        let (mut written, mut bytes, mut rest) = (0, 0, Vec::new());
        for row in users {
            let stored = &row.read();
            let (uid, copy) = (stored.object.uid(), self.copy_in(stored, id));
            let stays = edit.members.get(uid).copied().unwrap_or(copy.is_some() && !edit.is_complete);
            // An ID that isn't one of the provider's people is passed over. Refusing it would hold up the removals beside it.
            let wanted = (stays && self.as_person(stored).is_some()).then_some(&group);
            if copy == wanted {
                continue;
            }
            if written < USERS_AT_ONCE_MAX && bytes < BYTES_AT_ONCE_MAX {
                (written, bytes) = (written + 1, bytes + stored.object.encoded_len() + group.encoded_len());
                self.set_copy(plan, stored, id, wanted)?;
            } else {
                rest.push(uid.to_owned());
            }
        }
        let is_last = part.is_none() && rest.is_empty();
        let writes_keys = before.is_none() || is_last && (is_renamed || edit.is_deletion);
        if writes_keys {
            self.write_keys(plan, id, before.as_ref(), (!edit.is_deletion).then_some(&group));
        }
        if writes_keys || written > 0 {
            take_turns(&self.inner, plan, [id].into_iter().chain(is_renamed.then_some(group.display_name.as_str())));
        }
        Ok(rest)
    }

    fn check_name(&self, state: &State, group: &Group) -> Result<(), Fault> {
        let ids = ids_after(state, &self.name_prefix(&group.display_name));
        let mut others = ids.iter().filter(|id| **id != group.id).filter_map(|id| self.group(state, id).ok());
        match others.any(|other| other.display_name.eq_ignore_ascii_case(&group.display_name)) {
            true => Err(Fault::conflict("another group has this `displayName`")),
            false => Ok(()),
        }
    }

    fn set_copy(&self, plan: &mut Plan, stored: &Arc<Stored>, id: &str, copy: Option<&Group>) -> Result<(), Fault> {
        let Object::User(user) = &stored.object else { return Ok(()) };
        let Some(mut provision) = login::provision(user, self.name()).cloned() else { return Ok(()) };
        provision.groups.retain(|group| group.id != id);
        provision.groups.extend(copy.cloned());
        if provision.groups.len() > GROUPS_OF_PERSON_MAX {
            return Err(Fault::invalid(format!("a person can be in at most {GROUPS_OF_PERSON_MAX} groups")));
        }
        people::write(plan, Some(stored), user.clone(), provision);
        Ok(())
    }

    fn write_keys(&self, plan: &mut Plan, id: &str, before: Option<&Group>, after: Option<&Group>) {
        self.name_keys(before).into_iter().for_each(|name| plan.key(Write::DeleteKey { name }));
        self.name_keys(after).into_iter().for_each(|name| self.put_key(plan, name, &[]));
        let name = self.group_prefix() + id;
        match after {
            Some(group) => self.put_key(plan, name, &group.encode_to_vec()),
            None => plan.key(Write::DeleteKey { name }),
        }
    }
}

/// What follows the prefix in the names of keys.
fn ids_after(state: &State, prefix: &str) -> Vec<String> {
    state.key_names(prefix).map(|name| name[prefix.len()..].to_owned()).collect()
}
