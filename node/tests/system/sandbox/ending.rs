//! What is left of a sandbox's settings, hooks and repositories. A planted command only creates the file `~/ran`.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::Child,
};

use super::confinement::{PRELUDE, run};
use crate::support::{
    cluster::Cluster,
    sandbox::{Person, output},
    shell::Run,
    soon,
};

/// `repository` makes one with a commit. `hook` writes a program, which like `$PLANT` creates the marker.
const HELPERS: &str = r#"repository() { git init -q -b main "$1"; git -C "$1" commit -q --allow-empty -m first; }
    hook() { mkdir -p "$(dirname "$1")"; printf '#!/bin/sh\n%s\n' "$PLANT" >"$1"; chmod +x "$1"; }
    is() { test "$(git config "$1")" = "$2"; }"#;
/// The search has no budget for all of these.
const LARGE_FILES: &str = "seq -f large/%g 300 | xargs mkdir -p; seq -f large/%g/.envrc 300 | xargs truncate -s 1M";

struct Project {
    person: Person,
    _cluster: Cluster,
}

impl Project {
    /// A repository, in which `before` has run outside.
    async fn new(before: &str) -> Option<Self> {
        let cluster = Cluster::start().await;
        let person = Person::at(&cluster, &cluster.api.caller("ann").await)?;
        let project = Self { person, _cluster: cluster };
        project.outside(&format!("repository .\n{before}")).await;
        Some(project)
    }

    fn script(&self, script: &str) -> String {
        format!("{HELPERS}\nPLANT='touch {}/ran #'\n{script}", self.person.home.display())
    }

    /// Fails if the script does, or if git has run a planted command.
    async fn outside(&self, script: &str) -> String {
        self.person.outside(&format!("{PRELUDE}\n{}\nfails test -e ~/ran", self.script(script))).await.ok()
    }

    /// Returns what `run` has printed.
    async fn inside(&self, flags: &str, script: &str) -> String {
        report(run(&self.person, "", flags, &format!("exec 2>&1\n{}", self.script(script))).await)
    }

    async fn ctl(&self, line: &str) -> Run {
        output(&mut self.person.ctl(&Vec::from_iter(line.split(' ')))).await
    }

    /// Returns once `first` has run. `second` follows at [`resume`].
    async fn start(&self, first: &str, second: &str) -> Child {
        let script = self.script(&format!("{{\n{first}\n}} >&2; echo; read line\n{second}"));
        let mut command = self.person.sandbox(&[], &format!("{PRELUDE}\n{script}"));
        let mut child = command.env("TMPDIR", &self.person.root).spawn().unwrap();
        if soon("the first part", child.stdout.as_mut().unwrap().read_u8()).await.is_err() {
            panic!("{:?}", child.wait_with_output().await);
        }
        child
    }
}

async fn resume(mut child: Child) -> String {
    child.stdin.take().unwrap().write_all(b"\n").await.unwrap();
    let output = soon("the end of the sandbox", child.wait_with_output()).await.unwrap();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{errors}");
    errors
}

async fn kill(mut child: Child) {
    let _input = child.stdin.take();
    child.start_kill().unwrap();
    soon("the end of all processes", child.wait_with_output()).await.unwrap();
}

#[track_caller]
fn report(run: Run) -> String {
    assert_eq!(run.code, 0, "{}{}", run.out, run.errors);
    run.errors
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no `{part}` in:\n{text}");
    }
}

#[tokio::test]
async fn git_works_as_usual_and_keeps_its_harmless_settings() {
    let before = r#"repository ../library; git submodule add ../library libs/one; hook .githooks/pre-rebase; git add .
        git commit -m second; git branch theirs; git clone --bare . ../origin.git
        cd ..; rm -rf project; git clone origin.git project; cd project
        git remote add old ../elsewhere; git config core.hooksPath .githooks; git config gc.auto 1
        printf '# mine\n[alias] long = "!echo \\"a;b\\" \\\n c" ; caf\351\r\n' >>.git/config; chmod 600 .git/config"#;
    let Some(project) = Project::new(before).await else { return };

    let script = r#"git init; git submodule update --init; git switch theirs; git pull
        git switch -c topic; git push -u origin topic; git branch -m renamed
        git remote add fork https://ann:dummy@code.test/fork.git; git remote rename old older
        git config user.name 'Ann "A" #1'; git worktree add tree; git -C tree sparse-checkout set .githooks
        git clone . copy; git clone ../library vendor"#;
    let report = project.inside("--read ../library --write ../origin.git", script).await;
    assert_has(&report, &["carried over", r#""remote.fork.url" = "code.test/fork.git""#]);
    assert!(!report.contains("disarmed") && !report.contains("dummy"), "{report}");

    let check = r#"is branch.renamed.merge refs/heads/topic; is branch.theirs.remote origin; is core.filemode true
        is remote.older.url ../elsewhere; fails grep -e '"topic"' -e '"old"' .git/config; grep '# mine' .git/config
        test "$(command git config user.name)" = 'Ann "A" #1'; test "$(git long)" = 'a;b c'
        test "$(stat -c %F%a .git/config)" = 'regular file600'; fails ls .git/octelium-config
        git submodule foreach git pull origin main | grep libs/one; git -C copy fetch; git -C vendor pull
        test -z "$(git -C tree status --short)"; test -z "$(ls ~/.local/state/octelium/sandbox/runs)""#;
    project.outside(check).await;
}

#[tokio::test]
async fn other_settings_are_left_out_and_named() {
    let before = "git config protocol.ext.allow never; git remote add origin https://code.test/app.git
        cp .git/config ~/before";
    let Some(project) = Project::new(before).await else { return };

    let settings = [
        ("core.fsmonitor", r#""$PLANT""#),
        ("core.hookspath", "hooks"),
        ("core.worktree", "../.."),
        ("core.pager", r#""$PLANT""#),
        ("filter.a.clean", r#""$PLANT""#),
        ("diff.a.textconv", r#""$PLANT""#),
        ("include.path", "../included"),
        ("remote.origin.uploadpack", r#""$PLANT""#),
        ("remote.origin.pushurl", "$PWD/bare.git"),
        ("remote.helper.url", "ext::false"),
        ("remote.helper.promisor", "true"),
        ("remote.option.url", "ssh://-oProxyCommand=false/a"),
        ("remote.scheme.url", "other://code.test/a"),
        ("remote.link.url", "$PWD/link"),
        ("remote.parent.url", "$PWD/bare.git/.."),
        ("branch.main.remote", "bare.git"),
        ("submodule.a.update", r#""!$PLANT""#),
    ];
    let script: String = settings.iter().map(|(key, value)| format!("git config {key} {value}\n")).collect();
    let first = "git init --bare bare.git; ln -s /usr link; ln -s bare.git origin
        git config --unset protocol.ext.allow; git config --unset remote.origin.url";
    let report = project.inside("", &format!("{first}\n{script}")).await;
    assert_has(&report, &settings.map(|(key, _)| key));
    assert_has(&report, &["left out", "protocol.ext.allow", "remote.origin.url"]);
    project.outside("cmp .git/config ~/before; grep fsmonitor .git/config.disarmed-*; git status").await;

    for (script, told) in [
        (r#"printf '[core "fsmonitor\0"]\na = %s\n' "$PLANT" >>.git/config"#, "syntax error"),
        (r#"sed -i 's/^#//' .git/config; git config core.fsmonitor "$PLANT""#, "core.fsmonitor"),
        ("cd .git/octelium-config; rm config; mkfifo config; chmod 0 .. .", "can't be read"),
        ("rm .git/config; mkdir .git/config", "moved"),
    ] {
        assert_has(&project.inside("", script).await, &[told]);
        project.outside("cmp .git/config ~/before; test ! -L .git/config; git status").await;
    }
}

#[tokio::test]
async fn what_git_would_run_is_moved_aside_and_the_persons_own_stays() {
    // The search at the start gives a repository in `node_modules` no copy.
    let before = r#"repository node_modules/own; git -C node_modules/own config alias.own '!echo own'
        for file in node_modules/own/.git/hooks/pre-commit .git/hooks/pre-push scripts/check; do
            (PLANT=true; hook $file)
        done
        ln -s ../../scripts/check .git/hooks/commit-msg; git config core.hooksPath .husky/_
        git config include.path ../shared; git config -f shared alias.shared status"#;
    let Some(project) = Project::new(before).await else { return };

    let script = r#"for name in vendor hooks linked common separate extension locked node_modules/deep; do
            repository $name; git add -f $name
        done
        git worktree add tree; git add tree; git init --bare bare.git; git init --bare store
        for name in vendor locked node_modules/deep node_modules/own bare.git store; do
            git -C $name config core.fsmonitor "$PLANT"
        done
        git -C vendor config user.name Kept
        hook hooks/.git/hooks/post-index-change; hook node_modules/own/.git/hooks/pre-commit; hook scripts/check
        hook .husky/_/post-index-change; hook tree/.husky/_/post-index-change
        hook elsewhere/post-index-change; rm -r linked/.git/hooks; ln -s ../../elsewhere linked/.git/hooks
        echo ../../store >common/.git/commondir; mv separate/.git separate/meta; echo gitdir: meta >separate/.git
        git -C extension config extensions.worktreeConfig true; git -C extension config --worktree core.fsmonitor "$PLANT"
        git init --bare .git/modules/a; git -C .git/modules/a config core.worktree ../../..
        mkdir vendor/.git/rebase-merge; echo "exec $PLANT" >vendor/.git/rebase-merge/git-rebase-todo
        git config -f shared core.fsmonitor "$PLANT"; ln -sf ../../ran .git/COMMIT_EDITMSG
        mkdir -p .git/remotes .git/branches; echo "URL: $HOME" >.git/remotes/origin; echo ~ >.git/branches/fork
        chmod 500 locked/.git; chmod 100 locked"#;
    let report = project.inside("", script).await;
    let named = [
        "vendor/.git/config",
        "locked/.git/config",
        "deep/.git/config",
        "bare.git/config",
        "modules/a/config",
        "config.worktree",
        "hooks/.git/hooks/post-index-change",
        "tree/.husky/_/post-index-change",
        "scripts/check",
        "linked/.git/hooks",
        "common/.git/commondir",
        "separate/.git",
        "git-rebase-todo",
        "shared",
        "remotes/origin",
        "branches/fork",
    ];
    for path in named {
        assert_has(&report, &[&format!("{path}.disarmed-")]);
    }
    assert!(!report.contains("cannot") && !report.contains("pre-push"), "{report}");

    let check = r#"chmod u+w locked; git status; git diff; git commit -m second; git shared; scripts/check
        for name in vendor hooks linked common extension locked tree node_modules/*; do
            touch $name/new; git -C $name add new; git -C $name commit -m second
        done
        test "$(command git -C vendor config user.name)" = Kept; git -C node_modules/own own
        test -x node_modules/own/.git/hooks/pre-commit; test -x .git/hooks/pre-push; test -L .git/hooks/commit-msg"#;
    project.outside(check).await;
    assert!(!project.inside("", "true").await.contains("warning"));

    // What was moved aside is whole, and would have run.
    project.outside("cp vendor/.git/config.disarmed-* vendor/.git/config; git status; rm ~/ran").await;
}

#[tokio::test]
async fn files_that_other_tools_run_are_named() {
    let before = "echo '*' >.gitignore; mkdir .cargo ../other; echo a | tee .mcp.json mise.toml .cargo/config.toml
        git init ../other; git -C ../other config core.pager cat";
    let Some(project) = Project::new(before).await else { return };

    let script = r#"mkdir -p .vscode .claude .husky node_modules/a "$(printf 'a\033[2J\nb')"; ln -s ../other other
        touch .envrc .vscode/tasks.json .claude/settings.local.json .husky/pre-commit node_modules/a/.npmrc
        (cd a*; touch .envrc); touch mise.toml; echo b >.cargo/config.toml; ln -s elsewhere .zed; hook .git/hooks/pre-push"#;
    let report = project.inside("--write .git/hooks", script).await;
    let named = [".envrc", "tasks.json", "settings.local.json", ".husky/pre-commit", "config.toml", ".zed", "pre-push"];
    assert_has(&report, &named);
    assert_has(&report, &[r"a\u{1b}[2J\nb/.envrc"]);
    for absent in ["\u{1b}", "mise.toml", ".mcp.json", ".npmrc", "disarmed", "cut short"] {
        assert!(!report.contains(absent), "{absent}: {report}");
    }

    let script = r#"for n in $(seq 100); do mkdir $n; touch $n/.envrc; done; echo b >.mcp.json
        python3 -c 'import os; [(os.mkdir("d" * 200), os.chdir("d" * 200)) for _ in range(25)]'"#;
    assert_has(&project.inside("", script).await, &[".mcp.json", "and 61 more", "cut short"]);
    project.outside("rm -r ddd*; git -C ../other config core.pager").await;

    assert_has(&project.inside("", LARGE_FILES).await, &["cut short"]);
}

#[tokio::test]
async fn changes_outside_and_in_other_sandboxes_are_kept() {
    let Some(project) = Project::new("").await else { return };
    let plant = r#"repository node_modules/a; git -C node_modules/a config core.fsmonitor "$PLANT""#;
    let later = r#"fails git config alias.mine; echo "[core] fsmonitor = $PLANT" >>.git/config
        git config pull.ff only; git config user.email first@example.com"#;
    let first = project.start(&format!(r#"{plant}; git config core.fsmonitor "$PLANT""#), later).await;
    let second = project.start("fails git config core.fsmonitor; git config pull.rebase true", plant).await;

    let meanwhile = "git status; git init; git config alias.mine '!true'; git config user.email mine@example.com
        (PLANT=true; hook .git/hooks/pre-commit)";
    project.outside(meanwhile).await;
    assert_has(&resume(first).await, &[r#""user.email" (also changed outside)"#]);
    project.outside("is pull.ff only; fails git config pull.rebase; git status").await;

    resume(second).await;
    let check =
        "is pull.ff only; is pull.rebase true; git mine; grep mine@example.com .git/config; test ! -L .git/config
        test -x .git/hooks/pre-commit; git status; git -C node_modules/a status; is core.filemode true";
    project.outside(check).await;
}

#[tokio::test]
async fn one_command_or_the_next_run_finishes_a_killed_one() {
    let Some(project) = Project::new("").await else { return };
    let person = &project.person;

    for (index, next) in ["finish sandbox", "run --sandbox -- true", "run -- true"].into_iter().enumerate() {
        let script = format!(
            r#"repository {index}; git add {index}; git -C {index} config core.fsmonitor "$PLANT"; touch {index}/.envrc
            git config gc.auto {index}; fails ls {}/.local"#,
            person.home.display()
        );
        let child = project.start(&script, "").await;
        assert_has(&report(output(&mut person.ctl(&["finish", "sandbox"])).await), &["finished: 0, still running: 1"]);
        kill(child).await;

        let mut command = person.ctl(&Vec::from_iter(next.split(' ')));
        if index == 0 {
            command.current_dir("/").env_clear().env("HOME", &person.home);
        }
        assert_has(&report(output(&mut command).await), &["was killed", "core.fsmonitor", ".envrc"]);
        project.outside(&format!("git status; is gc.auto {index}; test ! -L .git/config")).await;
    }
}

#[tokio::test]
async fn a_hard_link_gives_no_later_run_a_read_only_file() {
    let Some(project) = Project::new("(PLANT=true; hook .git/hooks/pre-commit)").await else { return };

    let script = "repository vendor; cp -p .git/hooks/pre-commit copy; ln copy vendor/.git/hooks/pre-commit
        git config extensions.worktreeConfig true; touch .git/empty; ln .git/empty .git/config.worktree";
    project.inside("", script).await;
    project.outside("test $(stat -c %h copy) = 1; test $(stat -c %h .git/empty) = 1").await;

    project.inside("", r#"hook copy; echo "[core] fsmonitor = $PLANT" >.git/empty"#).await;
    project.outside("git status; test -x vendor/.git/hooks/pre-commit; git -C vendor commit --allow-empty -m a").await;
}

#[tokio::test]
async fn an_index_that_leads_out_of_its_tree_is_moved_aside() {
    let before = r#"repository ../other; git -C ../other config core.fsmonitor "$PLANT""#;
    let Some(project) = Project::new(before).await else { return };

    // git refuses to write such a path, so `sed` makes it. In version 4, its first dot is that of the previous path.
    let script = r#"git worktree add tree; git init --object-format=sha256 sha256; git -C sha256 commit --allow-empty -m a
        for name in absolute compressed split threads; do repository $name; done
        git -C threads config index.threads 2
        for name in . tree sha256 absolute compressed split threads; do (
            cd $name; touch .- new; git add ./.-; git add -N new
            git update-index --add --cacheinfo 160000,$(git rev-parse HEAD),.A/other
        ) done
        for name in compressed threads; do git -C $name update-index --index-version 4; done
        git -C split update-index --split-index; git -C threads config --unset index.threads"#;
    let report = project.inside("", script).await;
    assert!(!report.contains("warning"), "{report}");

    let script = "sed -i s,A/other,./other, .git/index .git/worktrees/tree/index split/.git/sharedindex.*
        for name in sha256 compressed threads; do sed -i s,A/other,./other, $name/.git/index; done
        sed -i s,.A/other,/a/other, absolute/.git/index";
    let report = project.inside("", script).await;
    for name in ["project", "sha256", "absolute", "compressed", "threads"] {
        assert_has(&report, &[&format!("{name}/.git/index.disarmed-")]);
    }
    assert_has(&report, &["tree/index.disarmed-", "split/.git/sharedindex."]);
    project.outside("git status; git reset").await;

    // What was moved aside would have run.
    project.outside("cp .git/index.disarmed-* .git/index; git status; rm ~/ran").await;
}

#[tokio::test]
async fn only_a_known_url_becomes_a_promisor() {
    let before = "git remote add origin https://code.test/app.git; git remote add lazy https://code.test/lazy.git
        git config remote.lazy.promisor true";
    let Some(project) = Project::new(before).await else { return };

    let script = "git config remote.origin.promisor true; git remote set-url lazy https://other.test/lazy.git
        repository vendor; cd vendor; git remote add origin https://other.test/vendor.git
        git config remote.origin.promisor true; git config remote.origin.partialCloneFilter blob:none
        git config extensions.partialClone origin";
    assert_has(&project.inside("", script).await, &["kept in", "https://other.test/vendor.git"]);

    let check = "is remote.origin.promisor true; is remote.lazy.url https://code.test/lazy.git
        cd vendor; is remote.origin.url https://other.test/vendor.git; fails grep -i -e promisor -e partial .git/config";
    project.outside(check).await;
}

#[tokio::test]
async fn a_worktree_inside_a_bare_repository_keeps_its_links() {
    let before = "git clone --bare . ../app.git; git -C ../app.git worktree add main";
    let Some(project) = Project::new(before).await else { return };

    let script = "mkdir -p node_modules/.bin; ln -s ../tool node_modules/.bin/tool; ln -s ../main ../refs/link";
    assert_has(&report(run(&project.person, "cd ../app.git/main", "", script).await), &["refs/link.disarmed-"]);
    project.outside("test -L ../app.git/main/node_modules/.bin/tool").await;
}

#[tokio::test]
async fn only_a_new_repository_chooses_its_format() {
    let Some(project) = Project::new("cp .git/config ~/before").await else { return };

    let script = r#"git init --bare --object-format=sha256 new.git; echo '[core] bare = true' >.git/config.worktree
        printf '[core]\nbare = true\nrepositoryFormatVersion = 2\n' >>.git/config
        printf '[extensions]\nobjectFormat = sha256\nrefStorage = reftable\n' >>.git/config"#;
    project.inside("", script).await;
    let check = "cmp .git/config ~/before; fails grep bare .git/config.worktree
        cd new.git; is core.bare true; is extensions.objectFormat sha256";
    project.outside(check).await;

    project.inside("", "git config core.repositoryFormatVersion 1").await;
    project.outside("is core.repositoryFormatVersion 1; git status").await;
}

#[tokio::test]
async fn a_start_that_is_killed_can_be_finished() {
    let Some(project) = Project::new("truncate -s 500K .git/hooks/large; cp .git/config ~/before").await else {
        return;
    };

    // The limit ends `run` when it records the hook.
    let program = project.person.program.display();
    let start = format!("fails sh -c 'ulimit -c 0; ulimit -f 100; exec {program} run --sandbox -- true'");
    project.outside(&format!("{start}; test -L .git/config")).await;

    assert_has(&report(project.ctl("finish sandbox").await), &["finished: 1"]);
    project.outside("test ! -L .git/config; cmp .git/config ~/before; test -f .git/hooks/large").await;
}

#[tokio::test]
async fn an_incomplete_end_is_kept_until_it_is_finished_or_discarded() {
    let Some(project) = Project::new("").await else { return };
    let plant = r#"repository a/b/c; git -C a/b/c config core.fsmonitor "$PLANT"; git config gc.auto 1"#;
    assert_has(&project.inside("", &format!("{plant}; {LARGE_FILES}")).await, &["cut short", "--discard"]);
    assert_eq!(project.ctl("finish sandbox").await.code, 1);

    project.outside("rm -r large; is gc.auto 1; git config --unset gc.auto; git config alias.mine status").await;
    assert!(!project.inside("", "true").await.contains("warning"));
    assert_has(&report(project.ctl("finish sandbox").await), &["core.fsmonitor", "finished: 1"]);
    project.outside("git -C a/b/c status; git mine; fails git config gc.auto").await;

    // The commands outside need the project as their working directory, so another writable path goes missing.
    project.outside("repository ../other").await;
    let finish = format!("{} finish sandbox", project.person.program.display());
    let mut command = project.person.sandbox(&["--write", "../other"], "echo; read line");
    for (ending, check) in [
        (format!("mv ../moved ../other; {} run -- true", project.person.program.display()), "! -L ../other"),
        (format!("{finish} --discard"), "-L ../moved"),
    ] {
        let mut child = command.env("TMPDIR", &project.person.root).spawn().unwrap();
        soon("the start", child.stdout.as_mut().unwrap().read_u8()).await.unwrap();
        kill(child).await;

        project.outside(&format!("mv ../other ../moved; fails {finish}; fails {finish}")).await;
        assert!(!project.inside("", "true").await.contains("warning"));
        project.outside(&format!("{ending}; test {check}/.git/config")).await;
        assert_has(&report(project.ctl("finish sandbox").await), &["finished: 0"]);
    }
}
