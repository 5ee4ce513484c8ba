//! Rendering, and the parts that pages share.

pub mod chart;
pub mod control;
pub mod figures;
pub mod filters;
pub mod links;
pub mod notice;
pub mod overdue;
pub mod page;
pub mod paging;
pub mod period;
pub mod problem_card;
pub mod samples;
pub mod templates;
