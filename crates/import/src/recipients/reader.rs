//! Streams the recipients of a file of any size, in batches.

use std::collections::BTreeSet;
use std::io::{self, BufRead};

use encoding_rs::Encoding;
use rlibphonenumber::Region;

use super::addresses::{AddressBatch, AddressParser};
use super::ambiguity::AmbiguitySurvey;
use super::columns::{RecipientColumns, may_be_recipient};
use super::consent::{ColumnValues, RowFilter, RowMatch, RowSelection};
use crate::sheet::columns::{Column, TableHead};
use crate::sheet::headings::is_heading;
use crate::sheet::lines::Lines;
use crate::sheet::rows::{RowReader, SheetRow};
use nuncio_domain::message::notification::Kind;

/// Addresses in one statement.
const BATCH: usize = 1000;

/// Rows used to detect the columns.
const SAMPLE: usize = 1000;

/// Recipients shown per column.
const EXAMPLES: usize = 3;

const OPEN_QUOTE: &str =
    "has a quote that is not closed, so the following lines were read separately";
const WRONG_COLUMN: &str = "has a recipient in an unexpected column";

/// An open file of recipients.
pub struct RecipientFile<'a> {
    rows: RowReader<'a>,
    filter: RowFilter,
    /// The columns that are read, each with its first recipients.
    pub columns: Vec<(Column, Vec<String>)>,
    /// Unread columns that may contain phone numbers.
    pub ignored: Vec<Column>,
    /// How many of the skipped recipients were a `RowMatch::OtherKind`.
    pub other_kind: u64,
    /// Why the selected rows may be the wrong ones, and the remedy.
    pub ambiguity: Option<String>,
    header: Option<Vec<String>>,
    /// No header or recipient has been read yet, so a row may be a title.
    is_at_top: bool,
    /// The columns were detected, so a recipient in another column is reported.
    is_detected: bool,
    /// The number of the last line read.
    pub line: u64,
}

impl<'a> RecipientFile<'a> {
    /// Opens `source` several times, to judge the whole file before the first recipient is returned.
    ///
    /// # Errors
    /// If the file cannot be read, or it is unclear which columns or rows are meant.
    pub fn open(
        source: impl Fn() -> io::Result<Box<dyn BufRead + 'a>>,
        encoding: Option<&'static Encoding>,
        wanted: &[String],
        selection: RowSelection<'_>,
        region: Option<Region>,
    ) -> io::Result<Self> {
        let is_recipient = move |cell: &str| may_be_recipient(cell, region);
        // `ann@example.org,` is a valid recipient, but also a row whose flag is blank, and the flag must be seen.
        let is_whole_cell = |cell: &str| {
            is_recipient(cell) && (cell.contains('<') || !cell.ends_with([',', ';', '\t']))
        };
        let open_rows = || {
            RowReader::new(
                Lines::new(source()?, encoding)?,
                &is_whole_cell,
                is_recipient,
            )
        };
        let mut rows = open_rows()?;
        let sample = rows.sample(SAMPLE)?;
        let detector = RecipientColumns::of(&sample, region);
        let columns = match wanted {
            [] => detector.with_recipients(),
            wanted => wanted.iter().map(|name| detector.top.pick(name)).collect(),
        };
        let columns: Vec<Column> = columns.map_err(io::Error::other)?;
        let ignored = match wanted {
            [] => detector.ignored(&columns),
            _ => Vec::new(),
        };
        let header = detector.top.header.map(<[String]>::to_vec);
        let mut values = vec![ColumnValues::default(); detector.top.columns.len()];
        for_each_row(open_rows()?, &detector.top, &columns, |row, kinds| {
            for (index, column) in values.iter_mut().enumerate() {
                column.record(
                    row.cells.get(index).map_or("", |cell| cell.trim()),
                    !kinds.is_empty(),
                );
            }
        })?;
        let filter = RowFilter::new(&detector.top, &values, &columns, selection)
            .map_err(io::Error::other)?;
        let mut ambiguity = None;
        if let Some(mut survey) = AmbiguitySurvey::new(&filter, &detector.top.columns, &columns) {
            for_each_row(open_rows()?, &detector.top, &columns, |row, kinds| {
                if !kinds.is_empty() {
                    survey.record(row, kinds);
                }
            })?;
            ambiguity = survey.finish();
        }
        rows.push_back(sample);
        Ok(Self {
            rows,
            filter,
            columns: columns
                .into_iter()
                .map(|column| (column, Vec::new()))
                .collect(),
            ignored,
            other_kind: 0,
            ambiguity,
            header,
            is_at_top: true,
            is_detected: wanted.is_empty(),
            line: 0,
        })
    }

    /// Reads the next batch, which is empty at the end of the file.
    pub fn next(&mut self, parser: &mut AddressParser) -> io::Result<AddressBatch> {
        let mut batch = AddressBatch::new();
        while batch.values().map(BTreeSet::len).sum::<usize>() < BATCH
            && let Some(row) = self.rows.next()?
        {
            self.line = row.line;
            self.read(&row, parser, &mut batch);
        }
        Ok(batch)
    }

    fn read(&mut self, row: &SheetRow, parser: &mut AddressParser, batch: &mut AddressBatch) {
        if row.has_open_quote {
            parser.refuse(row.line, OPEN_QUOTE);
        }
        // Concatenated files repeat the header.
        if self.header.as_ref() == Some(&row.cells) {
            self.is_at_top = false;
            return;
        }
        let (mut is_empty, mut is_selected, mut unclear) = (true, false, None);
        for (column, examples) in &mut self.columns {
            let cell = row.cells.get(column.index).map_or("", |cell| cell.trim());
            if cell.is_empty() || (self.is_at_top && is_heading(cell)) {
                continue;
            }
            is_empty = false;
            match self.filter.decide(row, Kind::of(cell)) {
                Ok(RowMatch::Selected) => is_selected = true,
                Ok(skipped) => {
                    parser.skipped += 1;
                    self.other_kind += u64::from(skipped == RowMatch::OtherKind);
                    continue;
                }
                Err(why) => {
                    unclear = Some(why);
                    continue;
                }
            }
            let Some(address) = parser.read(row.line, cell, batch) else {
                continue;
            };
            self.is_at_top = false;
            if examples.len() < EXAMPLES && !examples.contains(&address) {
                examples.push(address);
            }
        }
        if let Some(why) = unclear {
            return parser.refuse(row.line, why);
        }
        if !is_empty && !is_selected {
            return;
        }
        // Another email address beside a recipient may be a referrer's; a number with a plus is almost always the
        // recipient's.
        let is_read = |index| self.columns.iter().any(|(column, _)| column.index == index);
        let mut others = row
            .cells
            .iter()
            .enumerate()
            .filter(|(index, _)| !is_read(*index));
        let is_missed = |(_, cell): (usize, &String)| {
            (cell.contains('@') && is_empty || cell.contains(['+', '＋']))
                && may_be_recipient(cell, None)
        };
        if self.is_detected && others.any(is_missed) {
            parser.refuse(row.line, WRONG_COLUMN);
        }
    }

    /// Whether some lines were read as Windows-1252.
    pub fn is_legacy(&self) -> bool {
        self.rows.lines.is_legacy
    }
}

/// Visits each data row, with the kinds of its recipients.
fn for_each_row(
    mut rows: RowReader<'_>,
    top: &TableHead<'_>,
    recipients: &[Column],
    mut visit: impl FnMut(&SheetRow, Vec<Kind>),
) -> io::Result<()> {
    for _ in 0..top.first {
        rows.next()?;
    }
    while let Some(row) = rows.next()? {
        if top.header != Some(&row.cells[..]) {
            let cell = |index: usize| row.cells.get(index).map_or("", |cell| cell.trim());
            let cells = recipients.iter().map(|it| cell(it.index));
            visit(
                &row,
                cells
                    .filter(|it| !it.is_empty() && !is_heading(it))
                    .map(Kind::of)
                    .collect(),
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::region::region;

    /// The recipients, and the numbers of the refused lines.
    fn read(file: &[u8], code: &str) -> Result<(Vec<String>, Vec<u64>), String> {
        select(file, code, RowSelection::OptOuts)
    }

    fn select(
        file: &[u8],
        code: &str,
        selection: RowSelection<'_>,
    ) -> Result<(Vec<String>, Vec<u64>), String> {
        let region = region(code).ok();
        let source = || Ok(Box::new(file) as Box<dyn BufRead + '_>);
        let sheet = RecipientFile::open(source, None, &[], selection, region);
        let mut sheet = sheet.map_err(|error| error.to_string())?;
        let mut parser = AddressParser::new(region, true);
        let mut recipients = Vec::new();
        loop {
            let batch = sheet.next(&mut parser).expect("readable");
            if batch.is_empty() {
                break;
            }
            recipients.extend(batch.into_values().flatten());
        }
        let refused = parser.refused.into_iter().flatten();
        Ok((recipients, refused.map(|(line, _)| line).collect()))
    }

    #[test]
    fn recipients_are_found_in_every_export_format() {
        let (ann, bob) = ("ann@example.org", "bob@example.com");
        let utf16 = "\u{feff}ann@example.org\r\nbob@example.com".encode_utf16();
        let utf16: Vec<u8> = utf16.flat_map(u16::to_le_bytes).collect();
        for file in [
            "ann@example.org\rbob@example.com".as_bytes(),
            "\u{200b}ann@example.org\n'bob@example.com".as_bytes(),
            b"ann@example.org|2026-02-10\nbob@example.com|2026-02-10\n",
            b"7|ann@example.org\n8|bob@example.com\n",
            b"\"email\"\n\"ann@example.org\"\n\"bob@example.com\"\n",
            b"email,created\nann@example.org,1760000000\nbob@example.com,1760000001\n",
            b"code,why,email\n5.1.1,\"550 no, see https://a.example\",ann@example.org\n5.1.1,\"no\",bob@example.com\n",
            b"Opt-outs of 2026\n\nname;mail\nJ\xf6rg;ann@example.org\n;bob@example.com\n",
            b"mail\nann@example.org\nmail\nbob@example.com\n",
            b"Ann <ann@example.org>\nBob <bob@example.com>",
            b"ann@example.org?subject=unsubscribe\nmailto:bob@example.com?subject=unsubscribe\n",
            b"Ann <ann@example.org>, Bob <bob@example.com>",
            &utf16,
        ] {
            let found = read(file, "DE").expect("one column");
            let expected = (vec![ann.to_owned(), bob.to_owned()], vec![]);
            assert_eq!(found, expected, "{}", String::from_utf8_lossy(file));
        }
    }

    #[test]
    fn opt_ins_are_skipped_and_unclear_consent_is_refused() {
        for (header, out, other, refused) in [
            ("status", "OPTED_OUT", "Opt-In", vec![]),
            ("subscribed", "false", "true", vec![]),
            ("Unsubscribed", "yes", "no", vec![]),
            ("status", "unsubscribed", "pending", vec![3]),
            ("sms_opt_out,email_opt_out", "0,1", "1,0", vec![]),
            ("opted_out,bounced", "1,0", "0,0", vec![]),
            ("subscribed,bounced", "0,0", "1,1", vec![3]),
            ("source,status", "opt-in,opt-out", "opt-in,opt-in", vec![]),
        ] {
            let file = format!("email,{header}\nann@example.org,{out}\nbob@example.org,{other}\n");
            assert_eq!(
                read(file.as_bytes(), "GB"),
                Ok((vec!["ann@example.org".to_owned()], refused)),
                "{file}"
            );
        }
        let hubspot = b"Email,Portal Bounce,Portal Unsubscribe,Portal Spam Report,News\nann@example.org,f,f,f,t\n";
        assert_eq!(read(hubspot, "GB").expect("a list").0.len(), 1);
        let reasons = b"email,reason\nann@example.org,unsubscribed\nbob@example.org,too many\n";
        assert_eq!(read(reasons, "GB").expect("a list").0.len(), 2);
    }

    #[test]
    fn an_unknown_yes_or_no_column_anywhere_in_the_file_needs_a_selection() {
        for (most, last, is_refused) in [
            ("no", "Yes", true),
            ("TRUE", "TRUE", true),
            ("", "x", true),
            ("1", "0", true),
            ("no", "no", false),
            ("1", "1", false),
            ("0", "2", false),
            ("yes", "later", false),
        ] {
            let rows = format!("ann@example.org,{most}\n").repeat(SAMPLE);
            let file = format!("email,news\n{rows}email,news\nbob@example.org,{last}\n");
            let error = read(file.as_bytes(), "GB").err();
            let names_column = error.map(|error| error.contains("column 2, \"news\""));
            assert_eq!(names_column, is_refused.then_some(true), "{most} {last}");
        }
        let file = b"email,news\nann@example.org,yes\n";
        assert!(select(file, "GB", RowSelection::OptIns).is_err());
        assert!(select(file, "GB", RowSelection::All).is_ok());
        assert!(read(b"email,vip,unsubscribed\nann@example.org,yes,yes\n", "GB").is_ok());
    }

    #[test]
    fn a_consent_column_without_statuses_needs_the_date_of_every_opt_out() {
        let (day, days) = ("2026-02-10", "2025-01-01 09:00:00,2026-02-10T09:00:00Z");
        for (header, ann, bob, expected) in [
            ("unsubscribed", "", "", Err("blank in every row")),
            ("sms_consent", "", "NULL", Err("blank in every row")),
            ("Accepts SMS", "", "", Err("blank in every row")),
            ("status", "", "", Err("blank in every row")),
            ("unsubscribed_at", day, "", Err("only some rows")),
            ("unsubscribed_at", day, "0000-00-00", Err("only some rows")),
            ("unsubscribed_at", day, "never", Err("only some rows")),
            ("name,opt_out", "Ann,10.02.26", "Bob", Err("only some rows")),
            (
                "unsubscribed,opt_out_updated_at",
                ",2026-02-10",
                ",2026-02-10",
                Err("blank in every row"),
            ),
            ("OPTIN_TIME", day, day, Err("no opt-out")),
            ("consent", "oui", "non", Err("unknown")),
            ("Accepts SMS", "no", "no", Err("unknown")),
            ("unsubscribed_at", "10 Feb 2026", "1760000000", Ok(2)),
            ("OPTIN_TIME,UNSUB_TIME", days, days, Ok(2)),
            ("sms_opt_out", day, day, Ok(0)),
            ("sms_opt_out,email_opt_out", days, days, Ok(2)),
            ("opt_in_at,unsubscribed", ",yes", ",no", Ok(1)),
            ("complained_at,reason", ",bounce", ",bounce", Ok(2)),
            ("subscriber_id,bounce_type", "1001,hard", "1002,", Ok(2)),
            ("unsubscribe_reason", "", "", Ok(2)),
        ] {
            let file = format!("email,{header}\nann@example.org,{ann}\nbob@example.org,{bob}\n,\n");
            match (read(file.as_bytes(), "GB"), expected) {
                (Ok((read, _)), Ok(count)) => assert_eq!(read.len(), count, "{file}"),
                (Err(error), Err(cause)) => assert!(error.contains(cause), "{file}{error}"),
                (result, _) => panic!("{file}{result:?}"),
            }
        }
        let opt_ins = format!("email,opt_in\nann@example.org,{day}\n");
        assert!(select(opt_ins.as_bytes(), "GB", RowSelection::OptIns).is_ok());
        for header in ["subscribed_at,unsubscribed_at", "start_date,opt_in"] {
            let file = format!("email,{header}\nann@example.org,{day},\nbob@example.org,{days}\n");
            let result = select(file.as_bytes(), "GB", RowSelection::OptIns);
            assert!(
                result.is_err_and(|error| error.contains("only some rows")),
                "{header}"
            );
        }
        let mixed = opt_ins + "bob@example.org,\n";
        assert!(select(mixed.as_bytes(), "GB", RowSelection::OptIns).is_err());
    }

    /// `rows` has the cells after each address, separated by spaces.
    fn ambiguity(header: &str, rows: &str) -> Option<String> {
        let rows = rows
            .split(' ')
            .enumerate()
            .map(|(n, row)| format!("p{n}@example.org,{row}\n"));
        let file = format!("address,{header}\n{}", String::from_iter(rows));
        let source = || Ok(Box::new(file.as_bytes()) as Box<dyn BufRead + '_>);
        RecipientFile::open(source, None, &[], RowSelection::OptOuts, None)
            .expect(header)
            .ambiguity
    }

    #[test]
    fn an_unknown_column_with_few_values_is_named_as_ambiguous() {
        #[rustfmt::skip]
        let table = [
            ("status", "active cancelled", r#""status" ("active", "cancelled")"#),
            ("status,reason", "active,signup cancelled,moved", r#""status" ("active", "cancelled")"#),
            ("plan", "active active", r#""plan" ("active")"#),
            ("Lettre", "Oui Non Oui", r#""Lettre" ("Non", "Oui")"#),
            ("Abonné", "Oui Non", r#"("Non", "Oui")"#),
            ("no_consent", "true false false", "its heading"),
            ("hasNoMarketingConsent", "true false", "its heading"),
            ("Consent withheld", "yes no no", "its heading"),
            ("opt_out_revoked", "yes no", "its heading"),
            ("unblocked", "yes no", "its heading"),
            ("unstop", "yes no", "its heading"),
            ("opt_out_lifted_at", "2026-02-10 2026-02-11", "its heading"),
            ("NOOPTOUT", "1 0", "its heading"),
            ("tags", "a b c d e g h i j k l m o|unsubscribed", "only some rows mention an opt-out"),
            ("tags", "shop opt-out", "only some rows mention an opt-out"),
            ("status,tags", "subscribed,a subscribed,b|opt-out", "only some rows mention an opt-out"),
            ("news", "✓ ✗ ✓", r#""news" ("✓", "✗")"#),
            ("news", "+ - +", r#""news" ("+", blank)"#),
            ("state", "active paused", r#""state" ("active", "paused")"#),
            ("source,Lettre", "unsubscribe-page,Oui unsubscribe-page,Non unsubscribe-page,Oui", r#""Lettre" ("Non", "Oui")"#),
            ("type", "suppressed not_suppressed not_suppressed", r#""type" ("not_suppressed", "suppressed")"#),
            ("type", "bounce active active", r#""type" ("active", "bounce")"#),
            ("left_at", "2026-02-10  2026-02-11", r#""left_at" (a date, blank)"#),
            ("reason", "moved  ", r#""reason" ("moved", blank)"#),
            ("news,blocked", "t,f f,f t,t", r#""news" ("f", "t")"#),
            ("status,blocked", "subscribed,f cancelled,f", r#""status" ("cancelled", "subscribed")"#),
            ("consent,suppressions", "subscribed,[] subscribed,[HARD]", r#""suppressions" ("[HARD]", blank)"#),
        ];
        for (header, rows, expected) in table {
            let found = ambiguity(header, rows).expect(header);
            assert!(found.contains(expected), "{found}");
        }
    }

    #[test]
    fn suppression_exports_and_understood_files_are_not_ambiguous() {
        #[rustfmt::skip]
        let table = [
            ("SuppressionReason,Origin,Stream", "HardBounce,Recipient,a HardBounce,Recipient,a ManualSuppression,Customer,b"),
            ("status,reason", "5.1.1,unknown 550,full 550,full"),
            ("type,source", "transactional,Bounce_Rule transactional,Unsubscribe_Link"),
            ("reason", "invalid invalid moved"),
            ("code,error", "550,unknown 550,unknown 552,full"),
            ("tags,created_at", "*,2026-02-10 news,2026-02-10 *,2026-02-10"),
            ("MEMBER_RATING,UNSUB_TIME", "2,2026-02-10 2,2026-02-11 3,2026-02-12"),
            ("country,status", "DE,unsubscribed DE,unsubscribed FR,bounced"),
            ("status,unsubscribed_at", "subscribed, subscribed, unsubscribed,2026-02-10"),
            ("HasOptedOutOfEmail,DoNotCall", "false,false true,false false,true"),
            ("first_name,id,created", "Ann,a,2026-02-10 Ann,b,2026-02-10 Bo,c,2026-02-10"),
            ("not_subscribed", "true false"),
            ("casino_notice_consent", "subscribed unsubscribed"),
            ("Consent withdrawn", "yes no"),
            ("Unsubscribed from all email,Opted out of email: One to One", "true,true false,false"),
            ("Unsubscribed from Emails,Has hard bounced", "true,false false,false"),
            ("EMAILBLACKLISTED,SMS_Opt_Out__c", "true,false false,false"),
            ("subscribed_to_emails", "true false"),
            ("Abgemeldet am", "10.02.2026 11.02.2026"),
            ("tags", "a|unsubscribed b|unsubscribed"),
            ("status,tags", "subscribed,a unsubscribed,b|opt-out"),
            ("town", "a a b c d e g h i j k l"),
        ];
        for (header, rows) in table {
            assert_eq!(ambiguity(header, rows), None);
        }
    }

    #[test]
    fn a_flag_is_found_whatever_its_words_and_wherever_it_changes() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20 {
            let [heading, most, one] =
                [(); 3].map(|()| String::from_iter((0..8).map(|_| random.alphabetic())));
            let mut rows = vec![format!("no,{most}"); random.usize(3..40)];
            let at = random.usize(..rows.len());
            rows[at] = format!("no,{one}");
            let found = ambiguity(&format!("blocked,{heading}"), &rows.join(" "));
            assert!(found.is_some_and(|it| it.contains(&one)), "{rows:?}");
        }
    }

    #[test]
    fn an_opt_in_after_the_sample_is_skipped() {
        let rows = "ann@example.org,\n".repeat(SAMPLE);
        let file = format!("email,status\n{rows}bob@example.org,subscribed\n");
        assert!(read(file.as_bytes(), "GB").expect("a list").0.is_empty());
    }

    #[test]
    fn a_column_about_sms_or_email_selects_only_that_kind_of_recipient() {
        let (phone, email) = ("+442079460013", "cy@example.org");
        let by_sms = [("Accepts SMS".to_owned(), "no".to_owned())];
        let by_address = [("email".to_owned(), email.to_owned())];
        for (header, cells, selection, expected) in [
            ("sms_opt_out", "yes", RowSelection::OptOuts, vec![phone]),
            ("sms_opt_out", "yes", RowSelection::OptIns, vec![phone]),
            ("sms_opt_out", "yes", RowSelection::All, vec![phone, email]),
            (
                "E-Mail status",
                "bounced",
                RowSelection::OptOuts,
                vec![email],
            ),
            (
                "sms_opt_out,email_opt_out",
                "0,1",
                RowSelection::OptOuts,
                vec![email],
            ),
            ("opt_out", "yes", RowSelection::OptOuts, vec![phone, email]),
            (
                "Accepts SMS",
                "no",
                RowSelection::Where(&by_sms),
                vec![phone],
            ),
            (
                "name",
                "Cy",
                RowSelection::Where(&by_address),
                vec![phone, email],
            ),
        ] {
            let file = format!("email,phone,{header}\n{email},{phone},{cells}\n");
            let (recipients, refused) = select(file.as_bytes(), "GB", selection).expect(header);
            assert_eq!(recipients, expected, "{header}");
            assert!(refused.is_empty(), "{header}");
        }
    }

    #[test]
    fn refused_recipients_are_reported_by_line() {
        let mut list = "mail;phone\nnone;\nann@example.org;+442079460018\n;0171\n".to_owned();
        list += &"ann@example.org;\n".repeat(20);
        list += ";;bob@example.com\n";
        let (recipients, refused) = read(list.as_bytes(), "GB").expect("two columns");
        assert_eq!(recipients, ["+442079460018", "ann@example.org"]);
        assert_eq!(refused, [2, 4, 25]);
        let list = "ann@example.org;\n".repeat(20) + ";+447700900123\n";
        let (recipients, refused) = read(list.as_bytes(), "GB").expect("one column");
        assert_eq!(
            (recipients, refused),
            (vec!["ann@example.org".to_owned()], vec![21])
        );
        // A malformed first line is not a header.
        let list = b"ann@example,org\nbob@example.com\n";
        assert_eq!(
            read(list, "GB"),
            Ok((vec!["bob@example.com".to_owned()], vec![1]))
        );
        let list = b"from,to\nann@example.org,bob@example.com\n";
        assert!(read(list, "GB").expect_err("two").contains("--column 1"));
    }
}
