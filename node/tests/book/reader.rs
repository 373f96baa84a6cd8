//! Follows a page from top to bottom, as its reader would.

use std::{
    thread,
    time::{Duration, Instant},
};

use super::{
    command::{self, Command},
    output,
    page::{Block, Page, Part, Runner},
    preparation::{Hook, Kind, Preparation},
    sandbox::{File, Sandbox},
};

/// How long output that lags may take to appear.
const PATIENCE: Duration = Duration::from_secs(20);
const REPORTED_LINES_MAX: usize = 60;

/// The error names the page, the line, the command and its output.
pub fn follow(page: &Page, preparation: Preparation) -> Result<(), String> {
    let sandbox = Sandbox::start(&format!("{}\n{}", page.text, preparation.text));
    Reader { page, preparation, sandbox }.follow()
}

struct Reader<'a> {
    page: &'a Page,
    preparation: Preparation,
    sandbox: Sandbox,
}

impl Reader<'_> {
    fn follow(mut self) -> Result<(), String> {
        let Page { name, parts, .. } = self.page;
        self.run(&format!("{name}, in its preparation"), &self.preparation.setup.clone())?;
        for part in parts {
            match part {
                Part::Heading(heading) => self.hooks(Kind::Before, heading, None)?,
                Part::Block(block) if block.runner != Runner::ThisTest => {}
                Part::Block(block) if block.language == "sh" => self.commands(block)?,
                Part::Block(block) => self.file(block)?,
            }
        }
        if let Some(Hook { target, .. }) = self.preparation.hooks.front() {
            return Err(format!("{name}: its preparation waits for `{target}`, which doesn't come in that order"));
        }
        self.run(&format!("{name}, at its end"), "check_launched").map(drop)
    }

    fn place(&self, line: usize) -> String {
        format!("{}:{line}", self.page.name)
    }

    fn run(&mut self, place: &str, code: &str) -> Result<File, String> {
        let output = self.sandbox.write("");
        match self.sandbox.run(code, &output) {
            Ok(()) => Ok(output),
            Err(problem) => Err(report(place, &problem, code, &self.sandbox.read(&output))),
        }
    }

    fn hooks(&mut self, kind: Kind, text: &str, output: Option<&File>) -> Result<(), String> {
        while let Some(Hook { target, code, .. }) = self.preparation.take(kind, text) {
            let variable = output.map(|file| format!("OUTPUT={file}\n")).unwrap_or_default();
            self.run(&format!("{}, in its preparation at `{target}`", self.page.name), &(variable + &code))?;
        }
        Ok(())
    }

    /// Saves a block that has a file name. Gives YAML to the program that it is meant for.
    fn file(&mut self, block: &Block) -> Result<(), String> {
        self.hooks(Kind::Before, &block.text, None)?;
        let place = self.place(block.line);
        let mut path = self.sandbox.write(&block.text).to_string();
        if let Some(name) = block.file_name() {
            self.run(&place, &format!("install -D -m 644 {path} {name}"))?;
            path = name.to_owned();
        }
        let is_only_saved = block.language != "yaml" || block.has_key("openapi");
        let code = if is_only_saved || (block.has_key("kind") && self.is_applied_later(block)) {
            String::new()
        } else if block.has_key("kind") {
            format!("octeliumctl apply - <{path}")
        } else if block.has_key("clusters") {
            format!("install -D {path} /tmp/cli/config.yaml\nocteliumctl --homedir /tmp/cli config get-clusters")
        } else {
            format!("octelium-node check --config {path}")
        };
        let output = self.run(&place, &code)?;
        self.hooks(Kind::After, &block.text, Some(&output))
    }

    /// Whether a command applies the block's file or its directory, before another block replaces the file.
    fn is_applied_later(&self, block: &Block) -> bool {
        let Some(name) = block.file_name() else { return false };
        let name = name.split('/').next().unwrap_or(name);
        let later = self.page.blocks().filter(|other| other.line > block.line && other.runner == Runner::ThisTest);
        later
            .take_while(|other| other.file_name() != block.file_name())
            .filter(|other| other.language == "sh")
            .flat_map(|other| other.text.lines())
            .any(|line| line.contains(" apply ") && line.contains(name) && !line.contains("--dry-run"))
    }

    fn commands(&mut self, block: &Block) -> Result<(), String> {
        let commands = command::split(block);
        let mut outputs = Vec::new();
        for command in &commands {
            outputs.push(self.command(command, block.expected.is_some())?);
        }
        let Some(expected) = &block.expected else { return Ok(()) };
        let lags = commands.iter().any(|command| command.observes() || command.readiness().is_some());
        let deadline = Instant::now() + PATIENCE;
        loop {
            let printed: String = outputs.iter().map(|output| self.sandbox.read(output) + "\n").collect();
            let Some(missing) = output::missing_line(expected, &printed) else { return Ok(()) };
            if !lags || Instant::now() > deadline {
                let problem = format!("didn't print `{missing}`");
                return Err(report(&self.place(block.line), &problem, &block.text, &printed));
            }
            thread::sleep(Duration::from_millis(200));
            for (command, output) in commands.iter().zip(&mut outputs) {
                if command.observes() && command.readiness().is_none() {
                    *output = self.sandbox.write("");
                    self.sandbox.run(&command.text, output).ok();
                }
            }
        }
    }

    fn command(&mut self, command: &Command, shows_output: bool) -> Result<File, String> {
        let place = self.place(command.line);
        self.hooks(Kind::Before, &command.text, None)?;
        let input = match self.preparation.take(Kind::Input, &command.text) {
            Some(hook) => self.run(&place, &hook.code)?.to_string(),
            None => "/dev/null".to_owned(),
        };
        let must_fail = self.preparation.take(Kind::Fails, &command.text).is_some();
        let script = self.sandbox.write(&command.text);
        let pipefail = if command.closes_pipe_early() { "+o" } else { "-o" };
        let deadline = Instant::now() + PATIENCE;
        let (output, result) = loop {
            let output = self.sandbox.write("");
            let code = match command.readiness().filter(|_| !must_fail) {
                Some(ready) if command.ends_with_ampersand() => format!("source {script}\nawait {ready} {output} $!"),
                Some(ready) => format!("launch {ready} {output} \"$(<{script})\" <{input}"),
                None => format!("set {pipefail} pipefail\nsource {script} <{input}\nset -o pipefail"),
            };
            let result = self.sandbox.run(&code, &output);
            let may_succeed_later = command.observes() && command.readiness().is_none() && !must_fail;
            if result.is_ok() || !may_succeed_later || Instant::now() > deadline {
                break (output, result);
            }
            thread::sleep(Duration::from_millis(200));
        };
        let printed = self.sandbox.read(&output);
        let is_refused = !shows_output && command.text.contains("curl ") && output::refusal(&printed).is_some();
        let result = if is_refused { Err("was refused by the gateway".to_owned()) } else { result };
        match (result, must_fail) {
            (Err(problem), false) => return Err(report(&place, &problem, &command.text, &printed)),
            (Ok(()), true) => return Err(report(&place, "should have failed", &command.text, &printed)),
            _ => self.hooks(Kind::After, &command.text, Some(&output))?,
        }
        Ok(output)
    }
}

fn report(place: &str, problem: &str, code: &str, output: &str) -> String {
    let lines: Vec<&str> = output.trim_end().lines().collect();
    let skipped = lines.len().saturating_sub(REPORTED_LINES_MAX);
    let (code, output) = (code.trim_end(), lines[skipped..].join("\n"));
    format!("{place}: {problem}\n--- command\n{code}\n--- output, from line {}\n{output}", skipped + 1)
}
