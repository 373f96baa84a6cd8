//! The tables of keys that `octeliumctl import keys` reads.

#[allow(dead_code, reason = "the command uses the rest")]
#[path = "../../../../cli/src/commands/migrate/keys/table.rs"]
mod table;

/// Each row has its own line, and reads the same in a plain file, whatever the delimiter and the headings were.
pub fn table(text: &str) {
    let Ok(rows) = table::read(text, &[]) else { return };
    assert!(rows.is_sorted_by(|one, next| one.line < next.line));

    for row in rows {
        let lacking = [table::NAME, table::TOKEN].into_iter().filter(|column| row.get(column).is_none());
        let cells = row.cells.iter().map(|(column, cell)| (*column, format!("\" {}\"", cell.replace('"', "\"\""))));
        let (header, cells): (Vec<_>, Vec<_>) = cells.chain(lacking.map(|column| (column, String::new()))).unzip();
        let again = table::read(&format!("{}\n{}\n", header.join(","), cells.join(",")), &[]).expect("it is plain");
        assert_eq!(again[0].cells, row.cells);
    }
}
