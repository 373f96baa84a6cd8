//! A rotation that was acknowledged ends. Each node's disk then has the new key, and no other.

/// A file with keys, as each node has it.
#[derive(Debug, Clone, Default)]
pub struct KeyFile {
    pub name: &'static str,
    pub before: Vec<String>,
    pub after: Vec<String>,
}

#[derive(Debug, Clone, Default)]
pub struct Rotated {
    pub id: String,
    pub is_done: bool,
    /// What a node has last said of it.
    pub progress: String,
    /// Those whose keys it replaces.
    pub files: Vec<KeyFile>,
}

/// What was broken.
pub fn broken(rotations: &[Rotated]) -> Vec<String> {
    let wrong = |Rotated { id, is_done, progress, files }: &Rotated| {
        if !is_done {
            return Some(format!("rotation: {id} doesn't end: {progress}"));
        }
        files.iter().find_map(|KeyFile { name, before, after }| {
            let has_old = |new: &String| before.iter().any(|old| new.contains(old.trim()));
            let node = after.iter().position(|new| new.is_empty() || *new != after[0] || has_old(new))?;
            Some(format!("rotation: after {id}, `{name}` of node {node} has an old key, or not that of the others"))
        })
    };
    rotations.iter().filter_map(wrong).take(3).collect()
}
