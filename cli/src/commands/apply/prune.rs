//! `--prune`: finds the resources with the same owner or labels that are in no manifest.

use std::collections::BTreeSet;

use octelium_api::{
    Kind, Object,
    control::{Change, ListPermissionsRequest, change, list_permissions_request::Question, permission::Answer},
    kubernetes,
    manifest::Document,
    team::{self, Team},
};

use super::{Selection, count, selection::OWNER};
use crate::{
    UsageError,
    exit::{self, Exit},
    kinds::full_name,
    output, pages,
    progress::Progress,
    prompt,
    session::Cluster,
    targets,
};

/// The resources to delete. Without `--prune` there are none.
///
/// # Errors
/// If any kind can't be listed.
pub(crate) async fn find(
    cluster: &mut Cluster,
    selection: &Selection,
    documents: &[Document],
) -> anyhow::Result<Vec<Object>> {
    if !selection.prune {
        return Ok(Vec::new());
    }
    let owner = selection.owner()?;
    let described: BTreeSet<_> =
        documents.iter().map(|document| id(document.object.kind(), document.object.name())).collect();
    let progress = Progress::start("looking for what to delete".to_owned());
    let mut found = Vec::new();
    // Anybody can use a label, so labels select only among the applied kinds. An owner selects among all kinds.
    let is_applied = |kind| documents.iter().any(|document| document.object.kind() == kind);
    // Other kinds belong to no Namespace. They may have been applied with another `--namespace`.
    let is_in_scope = |kind| selection.namespace.name.is_none() || kind == Kind::Service;
    let kinds: Vec<Kind> = targets::ALL
        .into_iter()
        .filter(|kind| selection.takes(*kind) && is_in_scope(*kind) && (owner.is_some() || is_applied(*kind)))
        .collect();
    let say = |kind: Kind| progress.say(format!("looking for what to delete: {kind}"));
    for (kind, objects) in pages::every(cluster, &kinds, say).await? {
        let Some(mut objects) = objects else { continue };
        objects.retain(|object| {
            !described.contains(&id(kind, object.name()))
                && !object.metadata().is_some_and(|metadata| metadata.is_system)
                && !octelium_api::name::is_acme_secret(kind, object.name())
                && selection.namespace.includes(kind, object.name())
                && kubernetes::owner(object).is_none()
                && owner.as_deref().is_none_or(|owner| is_owned(object, owner))
                && selection.selector.as_ref().is_none_or(|selector| selector.matches(object))
        });
        found.extend(objects);
    }
    leave_to_administrators(cluster, &mut found).await;
    Ok(found)
}

/// A team can read its Namespace and the Budgets that limit it, but they aren't its own to delete.
async fn leave_to_administrators(cluster: &mut Cluster, found: &mut Vec<Object>) {
    let is_about_team = |object: &&Object| {
        Team::of(object).is_some() || team::limited_by(object).is_some() && team::namespace_of(object).is_none()
    };
    let question = |object: &Object| Question {
        verb: "delete".to_owned(),
        kind: object.kind().name().to_owned(),
        name: object.name().to_owned(),
    };
    let questions: Vec<_> = found.iter().filter(is_about_team).map(question).collect();
    if questions.is_empty() {
        return;
    }
    let request = ListPermissionsRequest { questions, ..ListPermissionsRequest::default() };
    // Without an answer, the change itself is refused.
    let Ok(response) = cluster.control(async |control| control.list_permissions(request.clone()).await).await else {
        return;
    };
    let answers = request.questions.into_iter().zip(response.permissions);
    let refused: Vec<_> =
        answers.filter(|(_, permission)| permission.answer() == Answer::No).map(|(asked, _)| asked).collect();
    found.retain(|object| !refused.contains(&question(object)));
}

fn id(kind: Kind, name: &str) -> (Kind, String) {
    (kind, full_name(kind, name))
}

fn is_owned(object: &Object, owner: &str) -> bool {
    object.metadata().and_then(|metadata| metadata.annotations.get(OWNER)).is_some_and(|found| found == owner)
}

/// Deletes the version that was found. If somebody changes the resource in the meantime, the whole change fails.
pub fn change(object: &Object) -> Change {
    Change {
        kind: object.kind().name().to_owned(),
        change: Some(change::Change::Delete(octelium_api::meta::ObjectReference {
            // The version goes into `expected_version`.
            resource_version: String::new(),
            ..object.reference()
        })),
        expected_version: object.resource_version().to_owned(),
    }
}

/// Asks for confirmation before anything is deleted.
///
/// # Errors
/// If the user declines, or there is no terminal.
pub fn confirm(pruned: &[Object]) -> anyhow::Result<()> {
    if pruned.is_empty() {
        return Ok(());
    }
    for object in pruned {
        output::warning(&format!("{} {} would be deleted", object.kind(), object.name()));
    }
    if !prompt::possible() {
        let resources = count(pruned.len(), "resource");
        let text = format!(
            "{resources} would be deleted, and there is no terminal to confirm it: pass --yes; nothing was changed"
        );
        return Err(UsageError(text).into());
    }
    match prompt::confirmed(&format!("Delete {}?", count(pruned.len(), "resource")))? {
        true => Ok(()),
        false => Err(exit::Error::new(Exit::Failed, "nothing was changed").into()),
    }
}
