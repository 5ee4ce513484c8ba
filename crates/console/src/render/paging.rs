//! Pagination for every list. The parameter `after` is an opaque cursor: the sort key of the previous page's last row,
//! or an offset for lists that are small enough to read from their start.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::links;
use super::page::ConsoleError;

/// Enough rows to show what they have in common.
const PAGE_SIZE: usize = 100;

/// The limit for a keyset query. The extra row shows whether there is a next page.
pub const FETCH: u32 = PAGE_SIZE as u32 + 1;

/// A page by offset reads all rows before it. No bulk decision has more.
const MAX_OFFSET: u32 = 100_000;

/// The cursor in a URL.
#[derive(Deserialize)]
pub struct PageQuery {
    pub after: Option<String>,
}

/// The requested page of a list.
pub struct Paging<'a> {
    path: &'a str,
    /// The parameters that select the list.
    params: Vec<(&'a str, &'a str)>,
    cursor: Option<&'a str>,
    /// Rows per page. A keyset query must fetch one more.
    pub size: usize,
}

/// The links to other pages, rendered by `parts/pager.html`.
#[derive(Serialize)]
pub struct Pager {
    /// The value of `after` for the next page, if there is one.
    pub after: Option<String>,
    next: Option<String>,
    /// `None` on the first page.
    first: Option<String>,
}

impl<'a> Paging<'a> {
    pub fn new(
        path: &'a str,
        params: impl IntoIterator<Item = (&'a str, &'a str)>,
        cursor: Option<&'a str>,
    ) -> Self {
        Self {
            path,
            params: params.into_iter().collect(),
            cursor: cursor.filter(|cursor| !cursor.is_empty()),
            size: PAGE_SIZE,
        }
    }

    /// The sort key after which this page starts.
    pub fn position<Key: DeserializeOwned>(&self) -> Result<Option<Key>, ConsoleError> {
        let decode = |cursor| serde_json::from_slice(&URL_SAFE_NO_PAD.decode(cursor).ok()?).ok();
        let position = self
            .cursor
            .map(|cursor| decode(cursor).ok_or_else(invalid_cursor));
        position.transpose()
    }

    /// Cuts the [`FETCH`] rows after [`Paging::position`] to one page.
    pub fn cut<Row, Key: Serialize>(
        &self,
        rows: &mut Vec<Row>,
        key: impl FnOnce(&Row) -> Key,
    ) -> Pager {
        let has_more = rows.len() > self.size;
        rows.truncate(self.size);
        let last = rows.last().filter(|_| has_more);
        let after = last.and_then(|row| serde_json::to_vec(&key(row)).ok());
        let after = after.map(|key| URL_SAFE_NO_PAD.encode(key));
        let href = |extra| {
            let params = self.params.iter().copied().chain(extra);
            links::href(self.path, &params.collect::<Vec<_>>())
        };
        Pager {
            next: after.as_deref().map(|after| href(Some(("after", after)))),
            first: self.cursor.map(|_| href(None)),
            after,
        }
    }

    /// How many rows [`Paging::slice`] needs.
    pub fn limit(&self) -> Result<u32, ConsoleError> {
        Ok(self.offset()? + FETCH)
    }

    /// Cuts a list that was read from its start to one page.
    pub fn slice<Row>(&self, rows: &mut Vec<Row>) -> Result<Pager, ConsoleError> {
        rows.drain(..rows.len().min(self.offset()? as usize));
        self.cut_at_offset(rows)
    }

    /// Cuts the [`FETCH`] rows from [`Paging::offset`] to one page.
    pub fn cut_at_offset<Row>(&self, rows: &mut Vec<Row>) -> Result<Pager, ConsoleError> {
        let next = self.offset()? as usize + self.size;
        Ok(self.cut(rows, |_| next))
    }

    pub fn offset(&self) -> Result<u32, ConsoleError> {
        match self.position()?.unwrap_or(0) {
            offset @ 0..=MAX_OFFSET => Ok(offset),
            _ => Err(invalid_cursor()),
        }
    }
}

impl Pager {
    /// Whether this page is the whole list.
    pub fn is_only_page(&self) -> bool {
        self.first.is_none() && self.next.is_none()
    }
}

pub fn invalid_cursor() -> ConsoleError {
    ConsoleError::bad_request("`after` is not a cursor of this list. Start from the first page.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn following_the_cursors_visits_every_row_once() {
        for total in [0, 1, 100, 101, 200, 250] {
            let all: Vec<usize> = (0..total).collect();
            let (mut seen, mut cursor, mut pages) = (Vec::new(), None::<String>, 0);
            while pages == 0 || cursor.is_some() {
                let paging = Paging::new("/list", [("to", "a&b")], cursor.as_deref());
                let mut rows = all.clone();
                let pager = paging.slice(&mut rows).expect("a page");
                let first = (pages > 0).then_some("/list?to=a%26b");
                assert_eq!(pager.first.as_deref(), first);
                seen.extend(rows);
                (cursor, pages) = (pager.after, pages + 1);
            }
            assert_eq!((seen, pages), (all, total.div_ceil(100).max(1)));
        }
    }

    #[test]
    fn a_malformed_or_foreign_cursor_is_rejected() {
        let foreign = ["[1,2]", "-1", "100001"].map(|key| URL_SAFE_NO_PAD.encode(key));
        for cursor in foreign.iter().map(String::as_str).chain(["%", "AAAA"]) {
            let paging = Paging::new("/", [], Some(cursor));
            assert!(paging.limit().is_err(), "{cursor}");
        }
    }
}
