//! The table of docs/reference/schedule.md.

use nuncio::periodic::schedule::{ALL, Runner};

use super::{assert_current, row, table_header};

#[test]
fn the_schedule_page_is_current() {
    let mut page = table_header(&["task", "period", "runs in", "pool", "purpose"]);
    for task in ALL {
        page += &row(&[
            &task.name.to_lowercase().replace('_', " "),
            &format!("{} s", task.period.as_secs_f64()),
            match task.runner {
                Runner::Each => "every process",
                Runner::Holder => "the lease holder",
                Runner::First => "one at a time",
            },
            if task.is_background { "half" } else { "all" },
            task.description,
        ]);
    }
    assert_current("docs/reference/schedule.md", &page);
}
