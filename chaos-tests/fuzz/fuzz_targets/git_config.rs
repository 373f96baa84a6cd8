//! git's settings after a sandbox: an edit changes exactly its keys, whatever their values and subsections hold.
//!
//! The input is read as a file. Every second key is then removed from it, and written into an empty one.
//!
//! It is also read as an index, and its lines as the paths of one, which is harmful exactly if a path leaves the working tree.

#![no_main]

#[path = "../../../cli/sandbox/src/linux/git/config.rs"]
#[allow(dead_code, reason = "the sandbox uses the rest")]
mod config;
#[path = "../../../cli/sandbox/src/linux/git/index.rs"]
#[allow(dead_code, reason = "the sandbox uses the rest")]
mod index;

/// With `private`, this stands in for the sandbox's modules, so that `index` reads from memory.
mod linux {
    pub mod files {
        use std::{cell::RefCell, io, path::Path};

        thread_local!(pub static INDEX: RefCell<Vec<u8>> = RefCell::default());

        pub enum Content {
            File { bytes: Vec<u8>, mode: u32 },
            Other,
        }

        #[derive(PartialEq, PartialOrd)]
        pub struct Changed;

        impl Changed {
            pub fn of(_: &()) -> Self {
                Self
            }
        }

        pub fn metadata(_: &Path) -> io::Result<()> {
            Ok(())
        }

        pub fn read(_: &Path) -> io::Result<Content> {
            Ok(Content::Other)
        }

        pub fn read_up_to(_: &Path, _bytes_max: u64) -> io::Result<Content> {
            Ok(Content::File { bytes: INDEX.take(), mode: 0 })
        }
    }
}

mod private {
    pub fn outside(repository: &std::path::Path) -> std::path::PathBuf {
        repository.join("config")
    }
}

use std::path::{Component, Path};

use libfuzzer_sys::fuzz_target;

use self::{
    config::{Config, Values},
    index::{Judge, Verdict},
    linux::files::{Changed, INDEX},
};

fuzz_target!(|input: &[u8]| {
    is_harmless(input.to_vec());
    check_paths(&String::from_utf8_lossy(input).replace('\0', ""));

    let Some(config) = Config::parse(input) else { return };
    let mut moved: Values = config.values.clone().into_iter().step_by(2).collect();
    // No such key is ever written.
    moved.retain(|key, _| !key.pattern().starts_with('.'));

    let removals = moved.keys().map(|key| (key.clone(), Vec::new())).collect();
    let rest = Config::parse(&config.with(&removals)).expect("an edited file is valid");
    assert!(moved.keys().all(|key| rest.get(key).is_empty()));

    let copy = Config::parse(&Config::default().with(&moved)).expect("a new file is valid");
    assert!(copy.values == moved);
    assert!(Config::parse(&rest.with(&moved)).is_some_and(|whole| whole.values == config.values));
});

fn is_harmless(index: Vec<u8>) -> bool {
    INDEX.set(index);
    matches!(Judge::new(Changed).judge(Path::new("index")), Ok(Verdict::Harmless(_)))
}

/// Writes version 4, in which a path begins with a part of the one before it.
fn check_paths(text: &str) {
    // One byte then holds the length that is removed.
    let paths: Vec<_> = text.lines().filter(|path| path.len() < 0x80).collect();
    let mut index = [&b"DIRC\0\0\0\x04"[..], &(paths.len() as u32).to_be_bytes()].concat();
    let mut before: &[u8] = b"";
    for path in paths.iter().map(|path| path.as_bytes()) {
        let kept = before.iter().zip(path).take_while(|(one, other)| one == other).count();
        index.extend([0; 60]);
        index.extend([0, path.len() as u8, (before.len() - kept) as u8]);
        index.extend([&path[kept..], b"\0"].concat());
        before = path;
    }
    index.extend([0; 20]);

    let mut parts = paths.iter().flat_map(|path| Path::new(path).components());
    let leaves_tree = parts.any(|part| matches!(part, Component::RootDir | Component::ParentDir));
    // A path can look like the extension that says where the entries end.
    assert!(is_harmless(index) != leaves_tree || !leaves_tree && text.contains("EOIE"));
}
