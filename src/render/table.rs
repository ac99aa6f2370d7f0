//! Text tables without borders.

use comfy_table::{Table, presets};

pub(crate) fn new<const N: usize>(header: [&str; N]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table
}

/// One line per row, without trailing spaces.
pub(crate) fn text(table: &Table) -> String {
    table.trim_fmt() + "\n"
}
