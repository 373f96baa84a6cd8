//! Judges a value again that has failed, now with a Service's leniency and exceptions.

use hashbrown::{HashMap, HashSet};

use super::{Checker, Verdict};
use crate::{
    graph::{Id, reason::Fault},
    mismatch::Flaw,
    tape::{Item, Json},
    tolerance::after_key,
};

/// Stands for content that isn't read, such as a file's. It is known by its address, so no caller can send it.
pub(crate) static UNREAD: &str = "unread";

/// Values by their addresses.
#[derive(Default)]
pub(super) struct Excuses {
    is_lenient: bool,
    excepted: HashSet<usize>,
    /// The objects that exceptions lead into, each with its index in `paths`.
    objects: HashMap<usize, usize>,
    /// The rests of those exceptions.
    paths: Vec<Vec<String>>,
    /// The null and empty values that don't fit, while they are looked for.
    blanks: Option<HashSet<usize>>,
}

impl<'g> Checker<'g> {
    /// As [`Self::judge`]. `exceptions` are paths within the value.
    #[inline]
    pub fn judge_with<'p>(
        &mut self,
        id: Id,
        value: Json<'_>,
        is_lenient: bool,
        exceptions: impl Iterator<Item = &'p str>,
    ) -> Result<(), Flaw> {
        let Err(fault) = self.run(id, value) else { return Ok(()) };
        let paths: Vec<_> = exceptions.collect();
        if !is_lenient && paths.is_empty() {
            return Err(fault.flaw(value));
        }
        let verdict = self.judge_again(id, value, is_lenient, &paths);
        self.excuses = None;
        verdict
    }

    #[cold]
    fn judge_again(&mut self, id: Id, value: Json<'_>, is_lenient: bool, paths: &[&str]) -> Result<(), Flaw> {
        if paths.contains(&"") {
            return Ok(());
        }
        self.prepare(value, paths, Excuses { is_lenient, blanks: is_lenient.then(HashSet::new), ..Excuses::default() });
        let verdict = self.judge(id, value);
        let blanks = self.excuses.take().and_then(|excuses| excuses.blanks).unwrap_or_default();
        if blanks.is_empty() || verdict.is_err() {
            return verdict;
        }
        // Some part of the schema may require what now counts as absent.
        let mut rest = Vec::with_capacity(value.0.len());
        copy_without(value, &blanks, &mut rest);
        self.prepare(Json(&rest), paths, Excuses { is_lenient, ..Excuses::default() });
        self.judge(id, Json(&rest))
    }

    fn prepare(&mut self, value: Json<'_>, paths: &[&str], mut excuses: Excuses) {
        self.find_excepted(value, paths, &mut excuses);
        self.excuses = Some(Box::new(excuses));
    }

    fn find_excepted(&mut self, value: Json<'_>, paths: &[&str], excuses: &mut Excuses) {
        if paths.contains(&"") {
            excuses.excepted.insert(value.address());
            return;
        }
        if paths.is_empty() || self.is_spent() {
            return;
        }
        self.steps += paths.len() * (1 + value.len()) / 4;
        if let Item::Map { .. } = value.item() {
            // The objects of a list share their paths.
            let known = excuses.paths.iter().position(|known| known == paths);
            let index = known.unwrap_or_else(|| {
                excuses.paths.push(paths.iter().map(|path| (*path).to_owned()).collect());
                excuses.paths.len() - 1
            });
            excuses.objects.insert(value.address(), index);
        }
        for (key, member) in value.members() {
            let rests: Vec<_> = paths.iter().filter_map(|path| after_key(path, key)).collect();
            self.find_excepted(member, &rests, excuses);
        }
        for (index, element) in value.elements().enumerate() {
            let rests: Vec<_> = paths.iter().filter_map(|path| after_index(path, index)).collect();
            self.find_excepted(element, &rests, excuses);
        }
    }

    /// The verdict on a member or element that doesn't fit the schema `id`.
    #[cold]
    pub(super) fn excuse(&mut self, id: Id, value: Json<'_>, fault: Fault<'g>) -> Verdict<'g> {
        let may_exist = self.graph[id].possible != 0;
        let is_blank = matches!(value.item(), Item::Null) || value.text() == Some("");
        match self.excuses.as_deref_mut() {
            _ if may_exist && value.text().is_some_and(|text| std::ptr::eq(text, UNREAD)) => {}
            Some(excuses) if excuses.excepted.contains(&value.address()) => {}
            Some(Excuses { blanks: Some(blanks), .. }) if may_exist && is_blank => _ = blanks.insert(value.address()),
            Some(Excuses { is_lenient: true, .. }) => self.check_decimal(id, value, fault)?,
            _ => return Err(fault),
        }
        self.guesses += 1;
        Ok(())
    }

    /// Django REST framework describes a decimal as a string, and takes a number with the same digits.
    fn check_decimal(&mut self, id: Id, value: Json<'_>, fault: Fault<'g>) -> Verdict<'g> {
        let Item::Number(number) = value.item() else { return Err(fault) };
        if self.graph.note(&[id], |notes| notes.format.as_deref()) != Some("decimal") {
            return Err(fault);
        }
        self.check(id, Json(&[Item::Text(number.to_string().into())])).map_err(|_| fault)
    }

    /// Whether an exception lets an object do without a required member.
    pub(super) fn may_lack(&self, object: Json<'_>, name: &str) -> bool {
        let Some(excuses) = &self.excuses else { return false };
        let paths = excuses.objects.get(&object.address()).map(|index| &excuses.paths[*index]);
        paths.into_iter().flatten().any(|path| after_key(path, name) == Some(""))
    }
}

/// What follows `[]` or this index in a path.
fn after_index(path: &str, index: usize) -> Option<&str> {
    let (number, rest) = path.strip_prefix('[')?.split_once(']')?;
    (number.is_empty() || number.parse() == Ok(index)).then_some(rest)
}

/// Appends a value without the members at these addresses. Elements stay.
fn copy_without<'a>(value: Json<'a>, left_out: &HashSet<usize>, items: &mut Vec<Item<'a>>) {
    let (start, mut len) = (items.len(), 0);
    items.push(Item::Null);
    for (key, member) in value.members().filter(|(_, member)| !left_out.contains(&member.address())) {
        items.push(Item::Text(key.into()));
        copy_without(member, left_out, items);
        len += 1;
    }
    value.elements().for_each(|element| copy_without(element, left_out, items));
    let span = items.len() - start;
    items[start] = match value.item() {
        Item::Null => Item::Null,
        Item::Bool(value) => Item::Bool(*value),
        Item::Number(number) => Item::Number(number.clone()),
        Item::Text(text) => Item::Text((&**text).into()),
        Item::List { len, .. } => Item::List { len: *len, span },
        Item::Map { .. } => Item::Map { len, span },
    };
}
