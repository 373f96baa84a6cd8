//! Sets up single sign-on, or with the parameter `name` changes it. Other providers and log-in by passkey stay as they are.

use octelium_api::{Kind, Object, core::IdentityProvider, login, manifest};
use octelium_nouns::{Draft, IDENTITY_PROVIDER, OPEN_ISSUERS, sign_on_template};
use octelium_tokens::browser::derive;
use serde_json::{Value, json};
use tonic::Code;

use super::{
    access, checks, edit,
    field::{Control, Field},
    guided::Guided,
    page::{Form, Paths, Step},
    place::{Link, Place},
};
use crate::console::{Console, Outcome, api::Failure, text, url};

const GOOGLE: &str = "https://accounts.google.com";
const ADDRESS_ENDS_WITH: &str =
    "ctx.assertionMap.email_verified == true && ctx.assertionMap.email.lowerAscii().endsWith(";
const RULES_MAX: usize = 200;
/// The parameter `type`, its label, and where the gateway is registered.
const TYPES: [(&str, &str, &str); 4] = [
    (
        "google",
        "Google",
        "In the Google Cloud console, create an OAuth client for a web application, with this redirect URI.",
    ),
    (
        "microsoft",
        "Microsoft Entra ID",
        "Under App registrations, register a single-tenant web application with this redirect URI.",
    ),
    ("github", "GitHub", "In your organization's Developer settings, create an OAuth app with this callback URL."),
    (
        "oidc",
        "Another OpenID provider",
        "At the provider, create a confidential client for a web application, with this redirect URI.",
    ),
];
/// The noun's fields that only some providers have a question for.
const OWN_FIELDS: [&str; 9] =
    ["google", "entra", "github", "issuer", "github-url", "admit", "secret", "scope", "group"];
const PATHS: Paths =
    &[("metadata", "name"), ("clientSecret", "secret"), ("admission", "admit"), ("groupRules", "from"), ("tls", "ca")];

pub(crate) async fn answer(console: &Console) -> Outcome {
    let name = console.parameter("name");
    let mut form = if name.is_empty() { create(console).await? } else { change(console, &name).await? };
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }
    let wanted = form.pending(Kind::IdentityProvider);
    let wanted = wanted.ok_or_else(|| Failure::new(Code::Internal, "the form has made no IdentityProvider"))?;
    let done = checks::sign_on_page(console, wanted, true).await;
    Ok(done.show(&form, "Single sign-on", &format!("the provider `{}` is saved", wanted.name())))
}

pub(super) fn callback(console: &Console) -> String {
    format!("{}/callback", console.surroundings.origin)
}

/// A sentence on who may log in.
pub(super) fn admitted(spec: &Value) -> String {
    let accounts = match spec["admission"]["match"].as_str() {
        Some(condition) => in_words(condition),
        None if admits_all(spec) => "all of the provider's accounts".to_owned(),
        None => "the accounts that meet its `admission`".to_owned(),
    };
    let users = if spec["createUsers"] == true { "and creates their Users" } else { "if they have a User" };
    format!("The gateway admits {accounts}, {users}.")
}

/// Any condition but those that this form writes is shown as it is.
fn in_words(condition: &str) -> String {
    let shapes = [
        ("ctx.assertionMap.hd == ", "", "the accounts of the Workspace"),
        ("", " in ctx.assertionMap.groups", "the members of"),
        (ADDRESS_ENDS_WITH, ")", "those whose verified address ends with"),
    ];
    let known = shapes.into_iter().find_map(|(start, end, words)| {
        Some((words, serde_json::from_str::<String>(condition.strip_prefix(start)?.strip_suffix(end)?).ok()?))
    });
    let (words, value) = known.unwrap_or_else(|| ("the accounts with", condition.to_owned()));
    format!("{words} `{}`", text::cut(&value, 400))
}

pub(super) fn is_for_people(provider: &Object) -> bool {
    !issuer(&manifest::to_json(provider)["spec"]).is_empty()
}

fn admits_all(spec: &Value) -> bool {
    spec["admission"].is_null() || spec["admission"]["matchAny"] == true
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn strings(value: &Value) -> Vec<&str> {
    value.as_array().into_iter().flatten().map(string).collect()
}

fn items(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

/// The name of the block with the client, and of its member with the provider's URL.
fn members(spec: &Value) -> (&'static str, &'static str) {
    if spec["github"].is_object() { ("github", "url") } else { ("oidc", "issuerURL") }
}

fn issuer(spec: &Value) -> String {
    let (block, member) = members(spec);
    match string(&spec[block][member]).trim_end_matches('/') {
        "" if block == "github" => login::GITHUB.to_owned(),
        written => written.to_ascii_lowercase(),
    }
}

async fn create(console: &Console) -> Result<Form<'_>, Failure> {
    console.require_write("create", Kind::IdentityProvider, "").await?;
    let chosen = console.parameter("type");
    let (kind, _, registration) = TYPES.into_iter().find(|(kind, ..)| *kind == chosen).unwrap_or(TYPES[0]);
    let links = TYPES.map(|(value, label, _)| Link {
        label: label.to_owned(),
        link: url(&console.path, &[("type", value)]),
        is_current: value == kind,
    });
    let lead = "The log-in page gets a button for your provider, and keeps its other ways to log in. Once a person has used it, their own passkey is only a second factor.";
    let mut form = Form::new(console, "Set up single sign-on", "Add and check", lead).among("Provider", links.into());
    form.add(Field::new(Control::ReadOnly, "callback", "Callback URL").value(&callback(console)).hint(registration));

    let mut guided = Guided::new(&IDENTITY_PROVIDER);
    let provider = match kind {
        "google" | "github" => {
            // This only chooses the provider. `admit` replaces the condition that it yields.
            guided.set(kind, "admitted", ["none"]);
            kind
        }
        "microsoft" => {
            let tenant = guided.ask(&mut form, "entra", Field::text("tenant", "Directory (tenant) ID").required());
            if tenant.len() != 36 || !tenant.bytes().all(|it| it.is_ascii_hexdigit() || it == b'-') {
                form.refuse(
                    "tenant",
                    "copy the ID from the application's overview, like `11111111-1111-1111-1111-111111111111`",
                );
            }
            let field = Field::text("domain", "Domain of your email addresses").required();
            let domain = form.add(field.hint("Such as `example.com`. Only these addresses identify a User."));
            guided.begin("email-domain", "domain", [domain]);
            "entra"
        }
        _ => "issuer",
    };
    let field = Place::default().name_field("Name", "company").value(if kind == "oidc" { "company" } else { kind });
    let name = form.add(field.rare());

    let defaults = sign_on_template(provider, "");
    let issuer = add_client(&mut form, &mut guided, &defaults, matches!(kind, "github" | "oidc"));
    let field = Field::new(Control::Secret, "secret", "Client secret").required();
    guided.ask(&mut form, "secret", field.hint("It is stored as a Secret, and never shown again."));
    add_admission(&mut form, &mut guided, &defaults, &issuer, false);
    add_group(&mut form, &mut guided, &defaults, &issuer, Vec::new()).await;

    guided.omit(&OWN_FIELDS);
    guided.create(&mut form, Draft::new(&IDENTITY_PROVIDER, &name), PATHS).await;
    Ok(form)
}

async fn change<'c>(console: &'c Console, name: &str) -> Result<Form<'c>, Failure> {
    let stored = console.get_to_update(Kind::IdentityProvider, name).await?;
    let spec = &manifest::to_json(&stored)["spec"];
    if issuer(spec).is_empty() {
        return Err(Failure::new(
            Code::InvalidArgument,
            format!("`{name}` isn't for people; edit its manifest under Resources"),
        ));
    }
    let lead = format!(
        "These are the settings of `{name}`. Another URL ends all its log-ins, and narrower rules end some at their next recheck."
    );
    let (mut form, version) = Form::editing(console, "Change single sign-on", &lead, &stored);
    let mut guided = Guided::new(&IDENTITY_PROVIDER);
    let new_issuer = add_client(&mut form, &mut guided, spec, true);
    add_admission(&mut form, &mut guided, spec, &new_issuer, true);
    let draft = Draft::open(&IDENTITY_PROVIDER, &without_chosen_rules(&mut form, &stored, spec));
    let groups = IDENTITY_PROVIDER.field("group").and_then(|field| draft.get(field)).unwrap_or_default();
    add_group(&mut form, &mut guided, spec, &new_issuer, groups).await;

    guided.omit(&OWN_FIELDS);
    guided.add_others(&mut form, draft.clone()).await;
    guided.update(&mut form, draft, &stored, &version, PATHS).await;

    let block = members(spec).0;
    let secret = string(&spec[block]["clientSecret"]["fromSecret"]);
    if !secret.is_empty() && console.may_write("update", Kind::Secret, secret).await {
        let link = url("/console/replace-secret", &[("name", secret), ("sign-on", name)]);
        form.link("Replace the secret".to_owned(), link);
    }

    let login_of = |spec: &Value| {
        json!([issuer(spec), spec[block]["clientID"], items(&spec[block]["scopes"]), spec["admission"], spec["tls"]])
    };
    let takes_groups = !console.field("remove").is_empty();
    let wanted = form.pending(Kind::IdentityProvider).map(manifest::to_json).unwrap_or_default();
    if (takes_groups || login_of(spec) != login_of(&wanted["spec"])) && is_visitors(console, name).await {
        let field = Field::new(Control::Checkboxes, "confirm", "Your own log-in");
        if form.add_boxes(field.choices([("yes", "I have another way to administer the cluster")])).is_empty() {
            form.refuse(
                "confirm",
                &format!("you log in through `{name}`, so a mistake in this change would lock you out"),
            );
        }
    }
    edit::add_links(&mut form, &stored).await;
    Ok(form)
}

/// Whether the visitor may depend on this provider.
async fn is_visitors(console: &Console, provider: &str) -> bool {
    match console.find(Kind::User, &console.surroundings.user).await {
        Some(Object::User(user)) => login::links(&user).iter().any(|link| login::provider_of(link) == provider),
        _ => true,
    }
}

/// Adds the fields that show `spec`, and returns the issuer as it will be.
fn add_client(form: &mut Form<'_>, guided: &mut Guided, spec: &Value, asks_url: bool) -> String {
    let (block, member) = members(spec);
    let mut url = string(&spec[block][member]).to_owned();
    if asks_url && block == "github" {
        url = guided.ask(
            form,
            "github-url",
            Field::text("issuer", "URL of a GitHub Enterprise Server").rare().value(&url),
        );
    } else if asks_url {
        let field =
            Field::text("issuer", "Issuer URL").required().hint("Such as `https://sso.example.org/realms/corp`.");
        url = guided.ask(form, "issuer", field.value(&url));
    }
    guided.ask(
        form,
        "client-id",
        Field::text("client", "Client ID").required().value(string(&spec[block]["clientID"])),
    );
    let field = Field::text("label", "Name on the log-in page").rare();
    guided.ask(form, "display-name", field.value(string(&spec["displayName"])));

    if block == "oidc" {
        let field =
            Field::text("scopes", "Scopes").hint("By default `profile email`. Some providers also need `groups`.");
        let typed = form.add(field.value(&strings(&spec[block]["scopes"]).join(" ")).rare());
        guided.replace("scope", "scopes", typed.split_whitespace());
    }
    let field = Field::new(Control::Document, "ca", "Certificate of a private CA").rare();
    let authority = form.add(field.hint("As PEM, if the provider's certificate isn't publicly trusted."));
    guided.set("trusted-ca", "ca", strings(&spec["tls"]["trustedCAs"]).into_iter().chain([authority.as_str()]));
    issuer(&json!({ block: { member: url } }))
}

fn add_admission(form: &mut Form<'_>, guided: &mut Guided, spec: &Value, issuer: &str, is_stored: bool) {
    const GROUP: (&str, &str) = ("group", "The members of a group at the provider");
    let is_github = members(spec).0 == "github";
    let (mut choices, label, hint) = match () {
        () if is_github => (
            vec![("group", "The members of an organization or team")],
            "Organization or team",
            "Such as `acme` or `acme/engineering`.",
        ),
        () if issuer == GOOGLE => {
            (vec![("domain", "The accounts of a Google Workspace")], "Domain", "Such as `example.com`.")
        }
        // Such addresses come without `email_verified`.
        () if spec["oidc"]["emailClaim"].is_string() => {
            (vec![GROUP], "Group at the provider", "As the groups claim has it. At Entra, that is its object ID.")
        }
        () => (
            vec![("domain", "Those with a verified address in a domain"), GROUP],
            "Domain or group",
            "Such as `example.com`, or `/staff` as the groups claim has it.",
        ),
    };
    choices.push(("all", "All of the provider's accounts"));
    let mut present = String::new();
    if is_stored {
        choices.insert(0, ("", "As now"));
        present = admitted(spec);
    }
    let chosen = form.add(Field::select("admit", "Who may log in", choices).hint(&present));
    let typed = form.add(Field::text("admitted", label).conditional().hint(hint));
    let domain = typed.trim_start_matches('@').to_lowercase();
    let usual = |provider, value: &str| string(&sign_on_template(provider, value)["admission"]["match"]).to_owned();
    // A text in JSON's quotes is a literal of CEL.
    match chosen.as_str() {
        "" => {}
        "all" => guided.set("admit", "admit", ["all"]),
        _ if domain.is_empty() => form.refuse("admitted", "fill this in"),
        "group" if is_github => guided.set("admit", "admit", [usual("github", &typed)]),
        "group" => guided.set("admit", "admit", [format!("{} in ctx.assertionMap.groups", json!(typed))]),
        _ if !domain.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '.' | '-')) => {
            form.refuse("admitted", "write one domain, such as `example.com`")
        }
        _ if issuer == GOOGLE => guided.set("admit", "admit", [usual("google", &domain)]),
        _ => guided.set("admit", "admit", [format!("{ADDRESS_ENDS_WITH}{})", json!(format!("@{domain}")))]),
    }

    let created = spec["createUsers"] == true;
    let choices = [("refuse", "Are refused"), ("create", "Get one at their first log-in")];
    let field = Field::select("newcomers", "Those without a User", choices)
        .hint("People who have one are recognized by their email address.");
    let creates = form.add(field.value(if created { "create" } else { "" })) == "create";
    guided.omit(&["known-users"]);
    if creates != created {
        guided.replace("known-users", "newcomers", (!creates).then_some(true));
    }
    let opens = chosen == "all" || (chosen.is_empty() && !created && admits_all(spec));
    if opens && creates && OPEN_ISSUERS.contains(&issuer) {
        form.refuse("admit", "anybody can open an account there; admit fewer, or refuse those without a User");
    }
}

/// Adds the field `remove`. The noun can't name a rule that has a condition of its own, so its draft begins without the chosen ones.
fn without_chosen_rules(form: &mut Form<'_>, stored: &Object, spec: &Value) -> Object {
    let rules = items(&spec["groupRules"]);
    let mut remaining = stored.clone();
    if let Object::IdentityProvider(IdentityProvider { spec: Some(remaining), .. }) = &mut remaining
        && !rules.is_empty()
    {
        let id = |rule: &Value| derive("rule", rule.to_string().as_bytes());
        let label = |rule: &Value| {
            let source = match rule["from"].as_str() {
                Some(from) => from,
                None if rule["condition"]["matchAny"] == true => "everyone",
                None => "those who meet a condition",
            };
            text::cut(&format!("{}, for {source}", string(&rule["group"])), 200)
        };
        let field = Field::new(Control::Checkboxes, "remove", "Stop giving these Groups");
        let removed = form.add_boxes(field.choices(rules.iter().take(RULES_MAX).map(|rule| (id(rule), label(rule)))));
        let mut stays = rules.iter().map(|rule| !removed.contains(&id(rule)));
        remaining.group_rules.retain(|_| stays.next().unwrap_or(true));
    }
    remaining
}

/// Adds the fields for one more rule, after those in `rules`.
async fn add_group(form: &mut Form<'_>, guided: &mut Guided, spec: &Value, issuer: &str, mut rules: Vec<String>) {
    let groups = access::group_names(form.console).await;
    if groups.is_empty() {
        return;
    }
    let choices = std::iter::once(("", "None")).chain(groups.iter().map(|it| (it.as_str(), it.as_str())));
    let group = form.add(Field::select("group", "Give them the Group", choices).hint("You can add more afterwards."));
    // Google sends no groups.
    let from = match issuer == GOOGLE {
        true => String::new(),
        false => form.add(Field::text("from", "Only if they are in this group at the provider")),
    };

    rules.push(match (group.as_str(), from.as_str()) {
        ("", "") => return,
        ("", _) => return form.refuse("group", "choose the Group that they get"),
        (_, "") => group,
        _ if members(spec).0 == "github" => format!("{group}={}", from.to_lowercase()),
        _ => format!("{group}={from}"),
    });
    guided.set("group", "from", rules);
}
