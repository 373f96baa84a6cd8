//! Finds the names that a script defines and reads.

use mlua::chunk::Compiler;

use super::{
    bytecode::{self, Function, GET_GLOBAL, GET_MEMBER, GET_METHOD, GET_UPVALUE, Local, MOVE, SET_GLOBAL},
    script,
};

/// The functions that the gateway calls.
pub const HOOKS: [&str; 2] = ["onRequest", "onResponse"];

/// The names in a script.
pub struct Outline {
    /// The globals that it assigns to, and the locals of its top level.
    pub variables: Vec<Variable>,
    /// The globals that it reads, and their members.
    pub reads: Vec<Read>,
}

pub struct Variable {
    pub name: String,
    pub line: usize,
    pub is_local: bool,
    /// Whether the script calls it or passes it on.
    pub is_used: bool,
}

pub struct Read {
    /// Such as `json` or `json.decode`.
    pub path: String,
    pub line: usize,
    /// Whether it is called with a colon.
    pub is_method: bool,
}

impl Outline {
    /// `None` if the text doesn't compile.
    pub fn of(text: &str) -> Option<Self> {
        // Unoptimized, each name has an instruction of its own.
        let bytecode = script::compile(text, &Compiler::new().set_optimization_level(0).set_debug_level(2)).ok()?;
        let functions = bytecode::read(&bytecode)?;
        let (main, reads) = (functions.last()?, reads(&functions));
        let assignments = functions.iter().flat_map(|function| &function.code).filter(|step| step.opcode == SET_GLOBAL);
        let globals = assignments.map(|step| Variable {
            name: step.name.to_owned(),
            line: step.line,
            is_local: false,
            is_used: reads.iter().any(|read| read.path == step.name),
        });
        let locals = main.locals.iter().map(|local| Variable {
            name: local.name.to_owned(),
            line: main.code.iter().find(|step| step.words.end == local.scope.start).map_or(1, |step| step.line),
            is_local: true,
            is_used: is_used(local, main, &functions),
        });
        Some(Self { variables: globals.chain(locals).collect(), reads })
    }

    pub fn has_global(&self, name: &str) -> bool {
        self.variables.iter().any(|variable| !variable.is_local && variable.name == name)
    }

    /// The local of this name, if it can only have been meant as the hook: nothing else would call it.
    pub fn local_hook(&self, name: &str) -> Option<&Variable> {
        let found = self.variables.iter().rfind(|variable| variable.name == name && !variable.is_used);
        found.filter(|_| !self.has_global(name))
    }
}

fn is_used(local: &Local<'_>, main: &Function<'_>, functions: &[Function<'_>]) -> bool {
    let mut moves = main.code.iter().filter(|step| step.opcode == MOVE && local.scope.contains(&step.words.start));
    moves.any(|step| step.source == local.register && step.target != local.register)
        || functions.iter().any(|function| function.name != local.name && function.upvalues.contains(&local.name))
}

/// Follows each global through its members, and through locals such as `local req = octelium.req`.
fn reads(functions: &[Function<'_>]) -> Vec<Read> {
    let locals = || functions.iter().flat_map(|function| &function.locals);
    let (mut reads, mut aliases) = (Vec::new(), Vec::<(&Local<'_>, String)>::new());
    for function in functions.iter().rev() {
        let outer_aliases = aliases.len();
        // The registers that hold a path. They are used as a stack, so an instruction may overwrite all from its target on.
        let mut loaded: Vec<(u8, String)> = Vec::new();
        for step in &function.code {
            let path = match step.opcode {
                GET_GLOBAL => Some(step.name.to_owned()),
                // An upvalue has only its name, which must be that of one local.
                GET_UPVALUE => function
                    .upvalues
                    .get(usize::from(step.source))
                    .filter(|name| locals().filter(|local| local.name == **name).count() == 1)
                    .and_then(|name| aliases.iter().find(|(local, _)| local.name == *name))
                    .map(|(_, path)| path.clone()),
                GET_MEMBER | GET_METHOD => {
                    let alias = aliases[outer_aliases..]
                        .iter()
                        .find(|(local, _)| local.register == step.source && local.scope.contains(&step.words.start));
                    let temporary = loaded.iter().find(|(register, _)| *register == step.source);
                    let table = temporary.map(|(_, path)| path).or(alias.map(|(_, path)| path));
                    // No module is deeper than `octelium.req`.
                    table.filter(|table| table.matches('.').count() < 2).map(|table| format!("{table}.{}", step.name))
                }
                _ => None,
            };
            loaded.retain(|(register, _)| *register < step.target);
            let Some(path) = path else { continue };
            if step.opcode != GET_UPVALUE {
                reads.push(Read { path: path.clone(), line: step.line, is_method: step.opcode == GET_METHOD });
            }
            let is_assigned = |local: &&Local<'_>| local.register == step.target && local.scope.start == step.words.end;
            aliases.extend(function.locals.iter().find(is_assigned).map(|local| (local, path.clone())));
            loaded.push((step.target, path));
        }
    }
    reads
}
