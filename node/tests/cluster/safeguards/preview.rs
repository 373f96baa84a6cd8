//! `octelium-node preview`.

use std::{fs, path::Path};

use octelium_control::upgrade_preview::{CHANGES, Change, Preview, Release, Touched};

use crate::support::{
    cluster::Cluster,
    process::{Exit, run},
    shell::shell,
};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PASSPHRASE: &str = "correct horse battery staple";
/// The rules of `preview.yaml` that a further route for models may pass.
const BY_ROUTE: &str =
    "claude:spec.rules[0] claude:spec.rules[1] claude:spec.rules[2] scripted.default:spec.require[0]";
const BY_PATH_OR_BODY: &str = "apart:spec.authorization.inlinePolicies[0].spec.rules[0] paths-of-models:spec.rules[0] \
    scripted.default:spec.config.llm.plugins[0] scripted.default:spec.config.llm.plugins[1]";

fn name_of(Touched { resource, rule }: &Touched) -> String {
    let rule = rule.as_ref().map(|path| format!(":{path}")).unwrap_or_default();
    format!("{}{rule}", resource.read().object.name())
}

fn backup_of(release: &str) -> Vec<u8> {
    fs::read(format!("{ROOT}/consensus/tests/replay/{release}/backup.octelium")).unwrap()
}

async fn preview(backup: &[u8], passphrase: &[u8]) -> Exit {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, bytes: &[u8]| {
        let path = directory.path().join(name);
        fs::write(&path, bytes).unwrap();
        path.display().to_string()
    };
    run(&["preview", &file("backup", backup), "--passphrase-file", &file("passphrase", passphrase)]).await
}

#[tokio::test]
async fn a_releases_backup_gets_only_the_changes_that_touch_it() {
    let from_notepad: Vec<_> = format!("\u{feff}{PASSPHRASE}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let Exit { code, out, errors } = preview(&backup_of("0.4.0"), &from_notepad).await;
    assert_eq!((code, &*errors), (Some(0), ""));
    let (actions, others) = out.split_once("Also changes:").unwrap();
    assert!(actions.contains("made by 0.4.0.") && actions.contains("- Namespace payments\n  A team's owners"), "{out}");
    assert!(others.contains("- Service orders.default\n  An endpoint is unhealthy"), "{out}");
    assert!(["Invalid", "forwardQuery", "mcp pin", "baseModel"].iter().all(|word| !out.contains(word)), "{out}");

    let out = preview(&backup_of("0.5.0"), format!("{PASSPHRASE}\n").as_bytes()).await.out;
    assert!(out.contains("made by 0.5.0.") && out.contains("check edition"), "{out}");
    assert!(!out.contains("Invalid") && !out.contains("A team's owners"), "{out}");

    let out = preview(&backup_of("handover"), PASSPHRASE.as_bytes()).await.out;
    assert!(out.contains("made by 0.6.0.") && !out.contains("Ollama's API"), "{out}");
    assert!(out.contains("Needs action:\n\n- Policy no-claude (spec.rules[0])\n  Since 0.6.0, `/v1/compl"), "{out}");
}

#[tokio::test]
async fn a_file_that_cant_be_read_to_its_end_gets_no_preview() {
    let backup = backup_of("0.5.0");
    for (backup, passphrase, expected) in [
        (&backup[..], "another passphrase", "the passphrase is wrong"),
        (&backup[..], "\n", "must hold a passphrase of 12 to 1024 bytes"),
        (&backup[..backup.len() - 1], PASSPHRASE, "cut off"),
        (&[b'x'; 200][..], PASSPHRASE, "isn't a backup"),
    ] {
        let exit = preview(backup, passphrase.as_bytes()).await;
        assert!(exit.code == Some(1) && exit.out.is_empty() && exit.errors.contains(expected), "{exit:?}");
    }
}

#[tokio::test]
async fn a_change_names_the_resources_that_it_touches_and_not_similar_ones() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    cluster.api.try_apply(include_str!("preview.yaml")).await.unwrap();
    shell.run(&["set", "namespace", "red", "spec.team.upstreams-=127.0.0.1:10"]).await.ok();
    let path = shell.path("backup");
    shell.run_with(&["backup", &path, "--passphrase-file", "-"], &[], PASSPHRASE).await.ok();

    let file = fs::File::open(path).unwrap();
    let previews = Release::LISTED.map(|release| Preview::of(&file, PASSPHRASE.as_bytes(), Some(release)).unwrap());
    // This program has the last release's version until the next release.
    let is_last = env!("CARGO_PKG_VERSION") == Release::LISTED[0].name();
    assert_eq!(previews[0].detected, if is_last { Release::LISTED[0] } else { Release::Current });
    let invalid: Vec<_> =
        previews[0].invalid.iter().map(|it| (it.resource.read().object.name().to_owned(), it.is_closed)).collect();
    assert_eq!(invalid, [("stranded.red".to_owned(), true)]);

    for (words, expected) in [
        ("the route `COMPLETIONS`", BY_ROUTE),
        ("further paths and bodies", BY_PATH_OR_BODY),
        ("with requests that were refused", "models.default models.red scripted.default"),
        ("HTTP date", "api.default"),
        ("`perEndUser` caps", "in-team"),
        ("under all their names", "red"),
        ("The team that admits", "models.default"),
        ("only APIs beside it", "beside.default"),
        ("With several MCP servers", "several.default"),
        ("`http://HOST/`", "slash.default"),
        ("differs from its pin", "outdated.default"),
        ("become tools", "beside.default"),
        ("mcp.annotations", "rules"),
        ("multipart forms", "api.default"),
        ("its own `servers`", "api.default"),
        ("each operation that a request may be", "rules"),
        ("authorization server", "plugins.default"),
        ("denyLocalAddresses", "connected.default"),
        ("accidental administrator", "lucky"),
        ("a part of other callers", "models.red"),
        ("lent Secret", "red"),
        ("baseModel", "models.default"),
        ("task_type", "models.default"),
        ("also drops content", "models.default"),
        ("default Budgets", "apart in-team"),
        ("A rate limit can", "models.default"),
        ("counts at teams' Services", "models.red"),
        ("`ctx.api`", "rules"),
        ("under a ceiling", "red"),
        ("OPENAI_MODERATION", "models.default"),
        ("llm.texts", "rules"),
        ("is ejected", "plugins.default"),
        ("cached 4xx", "plugins.default"),
    ] {
        let index = CHANGES.iter().position(|change| change.effect.contains(words)).expect(words);
        let preview = previews.iter().find(|preview| preview.release == CHANGES[index].after).unwrap();
        let mut names: Vec<_> = preview.touched[index].iter().map(name_of).collect();
        names.sort_unstable();
        assert_eq!(names.join(" "), expected, "{words}");
    }
    assert!(previews.iter().flat_map(|preview| &preview.touched).flatten().all(|it| name_of(it) != "plain.default"));
}

#[test]
fn the_manual_has_a_row_for_each_change_and_no_other() {
    let releases = fs::read_to_string(format!("{ROOT}/.ci/releases")).unwrap();
    assert!(releases.starts_with(Release::LISTED[0].name()), "add the last release to `Release`, and to its `of_head`");

    let path = Path::new(ROOT).join("docs/src/details/changes.md");
    let page = fs::read_to_string(&path).unwrap();
    let mut expected = page[..page.find("\n## ").unwrap()].to_owned();
    for release in Release::LISTED {
        expected += &format!("\n## From {}\n\n| Change | What to do |\n|---|---|\n", release.name());
        for Change { needs_action, effect, remedy, page, .. } in CHANGES.iter().filter(|it| it.after == release) {
            let mark = if *needs_action { "**Act.** " } else { "" };
            expected += &format!("| {effect} [Details](../{page}) | {mark}{remedy} |\n");
        }
    }

    match std::env::var_os("UPDATE") {
        Some(_) => fs::write(path, expected).unwrap(),
        None => assert!(page == expected, "run this test with UPDATE=1 to write {}", path.display()),
    }
}
