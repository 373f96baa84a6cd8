//! The control for each type of a described field.

use octelium_api::{Kind, Object, name, role::Role};
use octelium_nouns::{Field as Setting, PROVIDER, Type};

use super::Described;
use crate::{
    console::{
        Console,
        forms::{
            access,
            field::{Control, Field},
            key::models::Models,
            page::Form,
            picker::Source,
            role,
        },
    },
    words,
};

const SPANS: [(&str, &str); 4] = [("7d", "7 days"), ("30d", "30 days"), ("90d", "90 days"), ("365d", "A year")];

impl Described<'_> {
    /// Shows the stored values, and notes the entered ones if they differ. What has a value isn't folded away.
    pub(super) async fn add_field(&mut self, form: &mut Form<'_>, setting: &'static Setting, is_rare: bool) {
        let Some(stored) = self.draft.get(setting) else { return };
        if setting.name == "role" && !role::is_offered(form.console).await {
            return;
        }
        let Some(layout) = Layout::of(setting, &stored) else {
            return form.console.note("", &format!("“{}” can be changed only as YAML here", setting.label));
        };

        let mut field = Field::text(setting.name, setting.label).hint(&format!("{}.", setting.help));
        field.value = layout.join(&stored);
        field.is_list = setting.is_list;
        field.is_required = setting.is_required;
        field.is_conditional = true;
        field.is_rare = is_rare && stored.is_empty();
        let shown = layout.split(&field.value);

        if let Type::Data(kind) = setting.r#type {
            self.add_upload(form, setting, kind, field.is_rare);
        }
        let mut field = Box::pin(self.control(form.console, setting, field)).await;
        if matches!(layout, Layout::Lines | Layout::Paragraph) {
            field.control = Control::Lines;
        }

        let mut entered = match field.control {
            Control::Checkboxes => form.add_boxes(field),
            _ => layout.split(&form.add(field)),
        };
        if entered != shown {
            if matches!(setting.r#type, Type::Name(Kind::User)) {
                entered = form.user_names(setting.name, entered, &stored).await;
            }
            form.posted_names.push((setting.name, setting.name.to_owned()));
            self.input.set(setting.name, entered);
        }
    }

    async fn control(&self, console: &Console, setting: &Setting, field: Field) -> Field {
        let holder = self.holder.map_or("", Object::name);
        match setting.r#type {
            _ if setting.value_name.contains('=') => {
                field.hint(&format!("`{}`. {}.", setting.value_name, setting.help))
            }
            _ if setting.name == "role" => Field { value: field.value, ..role::menu(setting.name, Role::name) },
            Type::Text | Type::Amount | Type::Parts(_) => field,
            Type::Time => field.rare(),
            Type::Flag => {
                Field { control: Control::Checkboxes, label: String::new(), ..field }.choices([("true", setting.label)])
            }
            Type::Choice(choices) if setting.is_list => field.suggest(choices().iter().map(String::as_str)),
            Type::Choice(choices) => {
                let mut values = vec![String::new()];
                values.extend(choices());
                access::extend(&mut values, vec![field.value.clone()]);
                let labelled = values.iter().map(|value| (value, if value.is_empty() { "Default" } else { value }));
                Field { control: Control::Select, ..field }.choices(labelled)
            }
            Type::Span => {
                let end = self.stored("expire-at").pop().and_then(|text| text.parse::<prost_types::Timestamp>().ok());
                let unchanged = format!("As before ({})", words::when(end.map(|at| at.seconds), console.now_unix()));
                let choices = [("", unchanged.as_str())].into_iter().chain(SPANS);
                Field { control: Control::Select, ..field }.choices(choices).hint("")
            }
            Type::Name(kind) => field.picks(console, &[Source::Resources(kind)]).await,
            Type::Team => field.picks(console, &[Source::Teams]).await,
            Type::Model => Models::read(console, name::suffix(holder).unwrap_or_default()).await.offer(field),
            Type::Target => {
                let providers = self.holder.map(|service| PROVIDER.names(service)).unwrap_or_default();
                field.searches_targets(holder).choices(providers.iter().map(|name| (format!("{name}/"), "")))
            }
            Type::Data(kind) => {
                let field = Field { label: format!("{}: its {kind}", setting.label), ..field };
                let field = field.hint(&format!("The existing {kind} that holds it. Empty this to use none."));
                field.rare().picks(console, &[Source::Resources(kind)]).await
            }
        }
    }

    /// Adds the field for the new content of a Secret or Config.
    fn add_upload(&mut self, form: &mut Form<'_>, setting: &'static Setting, kind: Kind, is_rare: bool) {
        let control = if kind == Kind::Secret { Control::Secret } else { Control::Document };
        let hint = match self.stored(setting.name).first() {
            Some(name) => format!("It is in the {kind} `{name}`. Leave this empty to keep it."),
            None => format!("{}.", setting.help),
        };
        let field = Field::new(control, &format!("{}-value", setting.name), setting.label).hint(&hint);

        let content = form.add(field.conditional().rare_if(is_rare));
        if !content.is_empty() {
            form.posted_names.push((setting.name, setting.name.to_owned()));
            self.input.upload(setting.name, content.into_bytes());
        }
    }
}

/// How the values of a field stand in one text.
#[derive(Clone, Copy)]
enum Layout {
    Single,
    /// One value of several lines.
    Paragraph,
    Commas,
    Lines,
}

impl Layout {
    /// `None` if a browser wouldn't send these values back as they are.
    fn of(setting: &Setting, values: &[String]) -> Option<Self> {
        let has = |sign: char| values.iter().any(|value| value.contains(sign));
        let layout = match setting.is_list {
            _ if has('\r') || has('\0') => return None,
            false if has('\n') => Self::Paragraph,
            false => Self::Single,
            true if setting.has_commas && !has(',') && !has('\n') => Self::Commas,
            true => Self::Lines,
        };
        (!setting.is_list || layout.split(&layout.join(values)) == values).then_some(layout)
    }

    fn join(self, values: &[String]) -> String {
        values.join(if matches!(self, Self::Commas) { ", " } else { "\n" })
    }

    fn split(self, text: &str) -> Vec<String> {
        let separates = |sign: char| matches!((self, sign), (Self::Commas, ',') | (Self::Lines, '\n'));
        text.split(separates).map(str::trim).filter(|value| !value.is_empty()).map(str::to_owned).collect()
    }
}
