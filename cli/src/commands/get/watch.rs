//! `get --watch`: prints the resources, and then each change.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use octelium_api::{Kind, Object, control::WaitForChangeRequest};
use serde_json::json;

use super::{Arguments, form::Form, list};
use crate::{
    columns,
    exit::{self, Exit},
    listing::Out,
    names,
    output::{self, Colour, Format, paint, plain},
    session::Cluster,
    table::{self, Layout},
    targets::Targets,
};

/// What happened to a resource since it was shown last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    Added,
    Changed,
    Deleted,
}

impl Event {
    fn word(self) -> &'static str {
        match self {
            Self::Added => "ADDED",
            Self::Changed => "CHANGED",
            Self::Deleted => "DELETED",
        }
    }

    fn colour(self) -> Colour {
        match self {
            Self::Added => Colour::Green,
            Self::Changed => Colour::Yellow,
            Self::Deleted => Colour::Red,
        }
    }
}

/// The resources as they were last printed, by uid.
type Shown = BTreeMap<String, Object>;

/// Prints changes until Ctrl-C, or until stdout is closed. `targets` are of one kind.
///
/// # Errors
/// If the server refuses or is unreachable.
pub(crate) async fn run(
    cluster: &mut Cluster,
    arguments: &Arguments,
    targets: &Targets,
    form: &Form<'_>,
) -> anyhow::Result<()> {
    tokio::select! {
        ended = follow(cluster, arguments, targets, form) => ended,
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

async fn follow(
    cluster: &mut Cluster,
    arguments: &Arguments,
    targets: &Targets,
    form: &Form<'_>,
) -> anyhow::Result<()> {
    let kind = targets.kinds()[0];
    // The index is read before the list, so that no change between the two is missed.
    let mut index = wait(cluster, kind, 0).await?;
    let mut shown = Shown::new();
    // Empty columns stay, because a later row may fill them.
    let mut header = form.headers.then(|| table::header(&[vec!["Event"], columns::of(kind, form.is_wide())].concat()));
    let mut layout = Layout::at_least(&[Event::Changed.word().len()]);
    loop {
        let now = current(cluster, arguments, targets).await?;
        let events = compare(&shown, &now);
        let text = match form.out {
            None | Some(Out::Wide) => rows(&events, header.take(), &mut layout, form),
            Some(out) => events.iter().map(|(event, object)| text(*event, object, out)).collect::<Result<_, _>>()?,
        };
        if !output::part(&text)? {
            return Ok(());
        }
        shown = now.into_iter().map(|object| (object.uid().to_owned(), object)).collect();
        loop {
            let next = wait(cluster, kind, index).await?;
            if next > index {
                index = next;
                break;
            }
        }
    }
}

/// The index of the last change of the kind. Waits, though not for ever, until it is higher than `after`.
async fn wait(cluster: &mut Cluster, kind: Kind, after: u64) -> anyhow::Result<u64> {
    let request = WaitForChangeRequest { kind: kind.name().to_owned(), after, timeout_milliseconds: 0 };
    Ok(cluster.control(async |control| control.wait_for_change(request.clone()).await).await?.index)
}

/// The resources that are watched, as they are now.
async fn current(cluster: &mut Cluster, arguments: &Arguments, targets: &Targets) -> anyhow::Result<Vec<Object>> {
    let ids = match targets {
        Targets::Kinds(kinds) => return Ok(list(cluster, arguments, kinds[0]).await?.items),
        Targets::Named(ids) => ids,
    };
    let mut found = Vec::new();
    for (kind, name) in ids {
        match names::get(cluster, *kind, name).await {
            // It may be created later.
            Err(error) if exit::of(&error) == Exit::NotFound => {}
            object => found.push(object?),
        }
    }
    Ok(found)
}

/// The changes in the order of `now`, followed by the deletions.
fn compare(shown: &Shown, now: &[Object]) -> Vec<(Event, Object)> {
    let come = now.iter().filter_map(|object| match shown.get(object.uid()) {
        None => Some((Event::Added, object.clone())),
        Some(before) if before != object => Some((Event::Changed, object.clone())),
        Some(_) => None,
    });
    let present: BTreeSet<_> = now.iter().map(Object::uid).collect();
    let gone =
        shown.values().filter(|before| !present.contains(before.uid())).map(|before| (Event::Deleted, before.clone()));
    come.chain(gone).collect()
}

/// The changes as rows of a table, below `header` if there is one.
fn rows(events: &[(Event, Object)], header: Option<Vec<String>>, layout: &mut Layout, form: &Form<'_>) -> String {
    let row = |(event, object): &(Event, Object)| {
        [vec![event.word().to_owned()], columns::cells(object, form.is_wide(), form.site, SystemTime::now())].concat()
    };
    let mut lines = layout.lines(&header.into_iter().chain(events.iter().map(row)).collect::<Vec<_>>());
    for (line, (event, _)) in lines.iter_mut().rev().zip(events.iter().rev()) {
        line.replace_range(..event.word().len(), &paint(event.word(), event.colour(), output::coloured()));
    }
    lines.concat()
}

/// One change in a format for programs.
fn text(event: Event, object: &Object, out: &Out) -> anyhow::Result<String> {
    let word = event.word();
    let document = || json!({ "event": word, "object": output::object(object) });
    match out {
        Out::Name | Out::Wide => Ok(format!("{word} {}\n", plain(object.name()))),
        // On one line, so that programs know where it ends.
        Out::Document(Format::Json) => Ok(format!("{}\n", output::plain_json(&document().to_string()))),
        Out::Document(Format::Yaml) => Ok(format!("---\n{}", output::document(&document(), Format::Yaml)?)),
        Out::Path(template) => Ok(output::any(&template.render(&output::object(object))).into_owned()),
    }
}

#[cfg(test)]
mod tests {
    use octelium_api::{core, meta::Metadata};

    use super::*;

    fn user(name: &str, version: &str) -> Object {
        let metadata = Metadata {
            name: name.into(),
            uid: format!("uid-of-{name}"),
            resource_version: version.into(),
            ..Default::default()
        };
        core::User { metadata: Some(metadata), ..Default::default() }.into()
    }

    #[test]
    fn only_differences_are_shown() {
        let shown: Shown = [user("ann", "1"), user("bob", "1"), user("cid", "1")]
            .into_iter()
            .map(|object| (object.uid().to_owned(), object))
            .collect();
        let now = [user("ann", "1"), user("bob", "2"), user("dan", "1")];
        let events: Vec<_> =
            compare(&shown, &now).into_iter().map(|(event, object)| (event, object.name().to_owned())).collect();
        let expected = [(Event::Changed, "bob"), (Event::Added, "dan"), (Event::Deleted, "cid")];
        assert_eq!(events, expected.map(|(event, name)| (event, name.to_owned())));
    }

    #[test]
    fn a_change_is_one_document() {
        let object = user("ann", "1");
        let json = text(Event::Added, &object, &Out::Document(Format::Json)).unwrap();
        assert!(json.ends_with("}\n") && json.lines().count() == 1, "{json}");
        let yaml = text(Event::Deleted, &object, &Out::Document(Format::Yaml)).unwrap();
        assert!(yaml.starts_with("---\nevent: DELETED\n"), "{yaml}");
        assert_eq!(text(Event::Changed, &object, &Out::Name).unwrap(), "CHANGED ann\n");
    }
}
