//! The output formats of `get`.

use std::time::SystemTime;

use octelium_api::{API_VERSION, Kind, Object};
use serde_json::{Value, json};

use crate::{
    budgets,
    columns::{self, Site},
    kinds::Page,
    listing::Out,
    output::{self, Format, plain},
    table,
};

/// How resources are printed.
pub struct Form<'a> {
    /// The value of `-o`.
    pub out: Option<&'a Out>,
    /// Whether tables have a header.
    pub headers: bool,
    /// The base of URLs.
    pub site: &'a Site,
}

impl Form<'_> {
    /// One resource.
    ///
    /// # Errors
    /// If it can't be serialised.
    pub fn one(&self, object: &Object) -> anyhow::Result<String> {
        match self.out {
            Some(Out::Document(format)) => output::resource(object, *format),
            None | Some(Out::Wide) if object.kind() == Kind::Budget => {
                Ok(self.table(Kind::Budget, std::slice::from_ref(object), false)
                    + &budgets::people(object, self.headers))
            }
            None => Ok(output::resource(object, Format::Yaml)? + &upstream(object).unwrap_or_default()),
            Some(Out::Name) => Ok(format!("{}\n", plain(object.name()))),
            Some(Out::Wide) => Ok(self.table(object.kind(), std::slice::from_ref(object), false)),
            Some(Out::Path(template)) => Ok(output::any(&template.render(&output::object(object))).into_owned()),
        }
    }

    /// The resources of one kind, or of several if `is_mixed`. Names in a mixed list are written as `kind/name`.
    ///
    /// # Errors
    /// If they can't be serialised.
    pub fn lists(&self, lists: &[(Kind, Page)], is_mixed: bool) -> anyhow::Result<String> {
        let objects = || lists.iter().flat_map(|(_, page)| &page.items);
        let only = lists.first().filter(|_| !is_mixed);
        let document = || match only {
            Some((kind, page)) => list(*kind, page),
            None => output::list(objects()),
        };
        let name = |object: &Object| format!("{}{}\n", prefix(object.kind(), is_mixed), plain(object.name()));
        match self.out {
            Some(Out::Document(format)) => output::document(&document(), *format),
            Some(Out::Name) => Ok(objects().map(name).collect()),
            Some(Out::Path(template)) => Ok(output::any(&template.render(&document())).into_owned()),
            None | Some(Out::Wide) if self.headers && objects().next().is_none() => {
                Ok(format!("no {} found\n", only.map_or("resources", |(kind, _)| kind.name())))
            }
            None | Some(Out::Wide) => {
                let lists = lists.iter().filter(|(_, page)| !page.items.is_empty());
                let tables: Vec<_> = lists.map(|(kind, page)| self.table(*kind, &page.items, is_mixed)).collect();
                Ok(tables.join(if self.headers { "\n" } else { "" }))
            }
        }
    }

    /// Whether tables have the additional columns.
    pub fn is_wide(&self) -> bool {
        matches!(self.out, Some(Out::Wide))
    }

    fn table(&self, kind: Kind, objects: &[Object], is_mixed: bool) -> String {
        if kind == Kind::Service {
            self.site.note_port_forward();
        }
        budgets::warn(objects);
        let now = SystemTime::now();
        let row = |object| {
            let mut cells = columns::cells(object, self.is_wide(), self.site, now);
            cells[0].insert_str(0, &prefix(kind, is_mixed));
            cells
        };
        let text = table::text(&columns::of(kind, self.is_wide()), objects.iter().map(row).collect());
        text.split_inclusive('\n').skip(usize::from(!self.headers)).collect()
    }
}

fn prefix(kind: Kind, is_mixed: bool) -> String {
    if is_mixed { format!("{}/", kind.name().to_ascii_lowercase()) } else { String::new() }
}

/// The column UPSTREAM of a Service with containers. It is a comment on one line, so that the output stays YAML.
fn upstream(object: &Object) -> Option<String> {
    let Object::Service(service) = object else { return None };
    let text = octelium_api::container::summary(service)?.text.replace(char::is_whitespace, " ");
    Some(format!("# UPSTREAM  {}\n", plain(&text)))
}

/// `<kind>List`, with `items` even where there are none.
fn list(kind: Kind, page: &Page) -> Value {
    let items: Vec<_> = page.items.iter().map(output::object).collect();
    json!({
        "apiVersion": API_VERSION,
        "kind": format!("{kind}List"),
        "items": items,
        "listResponseMeta": {
            "page": page.meta.page,
            "itemsPerPage": page.meta.items_per_page,
            "totalCount": page.meta.total_count,
            "hasMore": page.meta.has_more,
        },
    })
}

#[cfg(test)]
mod tests {
    use octelium_api::{
        core,
        meta::{ListResponseMeta, Metadata},
    };

    use super::*;
    use crate::listing::parse;

    fn user(name: &str) -> Object {
        let labels = [("team".to_owned(), "red".to_owned())].into();
        let metadata = Some(Metadata { name: name.into(), labels, ..Default::default() });
        core::User { metadata, ..Default::default() }.into()
    }

    fn page(items: Vec<Object>) -> Page {
        Page { items, meta: ListResponseMeta::default() }
    }

    fn out(text: &str) -> Option<Out> {
        Some(parse(text).unwrap())
    }

    fn site() -> Site {
        Site { domain: "x.org".to_owned(), address: ("10.0.0.1".to_owned(), 443), edition: Default::default() }
    }

    fn many(kind: Kind, page: &Page, out: Option<&Out>) -> anyhow::Result<String> {
        Form { out, headers: true, site: &site() }.lists(&[(kind, Page::of(page.items.clone()))], false)
    }

    fn one(object: &Object, out: Option<&Out>) -> anyhow::Result<String> {
        Form { out, headers: true, site: &site() }.one(object)
    }

    #[test]
    fn no_items_are_an_empty_list_for_programs() {
        let empty = page(Vec::new());
        assert_eq!(many(Kind::User, &empty, None).unwrap(), "no User found\n");
        assert_eq!(many(Kind::User, &empty, out("wide").as_ref()).unwrap(), "no User found\n");
        assert_eq!(many(Kind::User, &empty, out("name").as_ref()).unwrap(), "");
        assert_eq!(many(Kind::User, &empty, out("jsonpath={.items[*]}").as_ref()).unwrap(), "");
        let json: Value = serde_json::from_str(&many(Kind::User, &empty, out("json").as_ref()).unwrap()).unwrap();
        assert_eq!((&json["kind"], &json["items"]), (&json!("UserList"), &json!([])));
    }

    #[test]
    fn each_form_shows_the_same_list() {
        let page = page(vec![user("ann"), user("bob")]);
        let shown = |text: &str| many(Kind::User, &page, out(text).as_ref()).unwrap();
        assert_eq!(shown("name"), "ann\nbob\n");
        assert_eq!(shown("jsonpath={.items[*].metadata.name}"), "ann bob\n");
        assert_eq!(shown("jsonpath=$.items[*].metadata.name"), "ann\nbob\n");
        let wide = shown("wide");
        assert!(wide.contains("LABELS") && wide.contains("team=red"), "{wide}");
        assert_eq!(one(&user("ann"), out("jsonpath={.metadata.name}").as_ref()).unwrap(), "ann\n");
    }

    #[test]
    fn unknown_forms_are_told() {
        assert!(parse("jsn").unwrap_err().ends_with("did you mean `json`?"));
        assert!(parse("toml").unwrap_err().starts_with("expected one of name, wide, json"));
        assert!(parse("jsonpath").unwrap_err().contains("EXPRESSION"));
        assert!(parse("jsonpath={.a").unwrap_err().contains("character 1"));
    }
}
