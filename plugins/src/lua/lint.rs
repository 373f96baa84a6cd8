//! Warnings about a script that compiles, but won't do what it seems to.

use std::{
    collections::{BTreeMap, HashSet},
    sync::LazyLock,
};

use mlua::{Table, Value};
use octelium_api::suggest::{did_you_mean, nearest};

use super::{
    local_hooks,
    outline::{HOOKS, Outline, Read, Variable},
    vm,
};

/// The paths of all that scripts are given, such as `json.decode`, and whether each is a module.
static LIBRARY: LazyLock<BTreeMap<String, bool>> = LazyLock::new(|| {
    fn add(table: &Table, prefix: &str, paths: &mut BTreeMap<String, bool>) -> mlua::Result<()> {
        table.for_each(|name: String, value: Value| {
            paths.insert(format!("{prefix}{name}"), value.is_table());
            value.as_table().map_or(Ok(()), |module| add(module, &format!("{prefix}{name}."), paths))
        })
    }
    let mut paths = BTreeMap::new();
    vm::Sandbox::new().and_then(|sandbox| add(&sandbox.globals, "", &mut paths)).expect("the prelude runs");
    paths
});

/// A sentence for each problem: first those of hooks, then unknown names in the order of their lines.
pub fn warnings(text: &str) -> Vec<String> {
    let Some(mut outline) = Outline::of(text) else { return Vec::new() };
    outline.reads.sort_by_key(|read| read.line);
    let of_hooks = outline
        .variables
        .iter()
        .filter_map(|variable| Some(format!("line {}: {}", variable.line, hook_problem(variable, &outline, text)?)));
    let mut warnings: Vec<_> = of_hooks.collect();
    if warnings.is_empty() && !HOOKS.iter().any(|hook| outline.has_global(hook)) {
        warnings.push(
            "the script has no hook, so only its top level runs; define the global function `onRequest` or `onResponse`"
                .to_owned(),
        );
    }
    let mut seen = HashSet::new();
    let reads = outline.reads.iter().filter(|read| seen.insert((&read.path, read.is_method)));
    warnings.extend(reads.filter_map(|read| Some(format!("line {}: {}", read.line, read_problem(read, &outline)?))));
    warnings
}

fn hook_problem(variable: &Variable, outline: &Outline, text: &str) -> Option<String> {
    let Variable { name, is_local, is_used, .. } = variable;
    if HOOKS.contains(&name.as_str()) {
        let effect = match is_local.then(|| outline.local_hook(name))? {
            Some(hook) if local_hooks::made_global(text, hook).is_some() => "; it runs as a hook, but must be global",
            Some(_) => ", so every request fails",
            None => ", so it doesn't run as a hook",
        };
        return Some(format!("`{name}` is declared `local`{effect}; remove `local`, or give it another name"));
    }
    // Other gateways have names such as `envoy_on_request` and `onRequestHeaders`.
    let plain = name.to_lowercase().replace('_', "");
    let contained = || HOOKS.into_iter().find(|hook| plain.contains(&hook.to_lowercase()));
    // A variable `response` is near a hook's name too, and not every use of a local is found.
    let is_suspect = !is_used && if *is_local { plain.starts_with("on") } else { !plain.starts_with("re") };
    let hook = nearest(name, HOOKS).or_else(contained).filter(|hook| is_suspect && !outline.has_global(hook))?;
    Some(format!("`{name}` is not a hook, so it never runs; did you mean `{hook}`?"))
}

fn read_problem(Read { path, is_method, .. }: &Read, outline: &Outline) -> Option<String> {
    if outline.has_global(path.split('.').next()?) {
        return None;
    }
    let Some((module, name)) = path.rsplit_once('.') else {
        let own = outline.variables.iter().map(|variable| variable.name.as_str());
        let known = LIBRARY.keys().map(String::as_str).chain(own);
        return (!LIBRARY.contains_key(path)).then(|| format!("unknown global `{path}`{}", did_you_mean(path, known)));
    };
    LIBRARY.get(module).filter(|is_module| **is_module)?;
    if LIBRARY.contains_key(path) {
        return is_method.then(|| format!("`{module}:{name}` passes the module as an argument; write `{path}`"));
    }
    let members = LIBRARY.keys().filter_map(|known| known.strip_prefix(module)?.strip_prefix('.'));
    Some(format!("`{module}` has no `{name}`{}", did_you_mean(name, members)))
}
