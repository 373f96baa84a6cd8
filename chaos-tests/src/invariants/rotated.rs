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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_that_hangs_or_leaves_an_old_key_is_seen() {
        let count = |is_done, after: [&str; 2]| {
            let file =
                KeyFile { name: "", before: vec!["old\n".to_owned(); 2], after: after.map(str::to_owned).into() };
            broken(&[Rotated { is_done, files: vec![file], ..Rotated::default() }]).len()
        };
        assert_eq!([count(true, ["new"; 2]), count(false, ["new"; 2])], [0, 1]);
        for after in [["old"; 2], ["old\nnew"; 2], ["new", "other"], [""; 2]] {
            assert_eq!(count(true, after), 1, "{after:?}");
        }
    }
}
