//! Times as people and spreadsheets write them.

use super::*;

fn at(text: &str, zone: &str) -> Option<String> {
    let zone = super::zone(zone).ok();
    let stamp = parse_time_parts(text)?;
    let order = order_of(std::iter::once(stamp)).ok()?;
    Some(stamp.at(order, zone)?.format("%F %T").to_string())
}

#[test]
fn common_export_time_formats_are_parsed() {
    for text in [
        "2026-12-24T04:10:11Z",
        "2026-12-24 04:10:11",
        "2026-12-24 04:10:11.123456 UTC",
        "2026-12-24T05:10:11+01:00",
        "2026-12-24T05:10:11,500+0100",
        "2026/12/24 04:10:11",
        "24.12.2026 04:10:11",
        "24.12.2026, 04:10:11 Uhr",
        "24.12.26 04:10:11",
        "24/12/2026 04:10:11",
        "12/24/2026 4:10:11 AM",
        "12/24/26, 4:10:11 a.m.",
        "Dec 24, 2026, 4:10:11 AM",
        "24 Dec 2026 04:10:11",
        "24-Dez-2026 04:10:11",
        "Thu, 24 Dec 2026 04:10:11 +0000",
        "1798085411",
        "1798085411000",
        "20261224041011",
        "46380.173738",
        "46380,173738",
        "'2026-12-24 04:10:11",
        "2026-12-24 05:10:11 (GMT+1)",
        "Thursday, December 24, 2026 04:10:11",
    ] {
        assert_eq!(
            at(text, "UTC").as_deref(),
            Some("2026-12-24 04:10:11"),
            "{text}"
        );
    }
    assert_eq!(
        at("12/24/2026 12:05 AM", "UTC").as_deref(),
        Some("2026-12-24 00:05:00")
    );
    assert_eq!(
        at("12/24/2026 12:05 PM", "UTC").as_deref(),
        Some("2026-12-24 12:05:00")
    );
}

#[test]
fn invalid_and_ambiguous_times_are_refused() {
    for text in [
        "",
        "delivered",
        "447700900123",
        "+447700900123",
        "0.05",
        "0,05",
        "10",
        "12345",
        "SM0123456789",
        "1445da01-3fe1-86b4-8a97-707d52970001",
        "05/06/2026 04:10",
        "31/31/2026 04:10",
        "26-12-24 04:10",
        "2026-13-24 04:10",
        "25:10",
        "Your code is 12:30",
    ] {
        assert_eq!(at(text, "UTC"), None, "{text}");
    }
    // The hour that there are two of, and the one that there is none of.
    assert_eq!(at("2026-10-25 02:30", "Europe/Berlin"), None);
    assert_eq!(at("2026-03-29 02:30", "Europe/Berlin"), None);
    assert_eq!(
        at("2026-12-24 05:10:11", "Europe/Berlin").as_deref(),
        Some("2026-12-24 04:10:11")
    );
}

#[test]
fn one_unambiguous_date_sets_the_order_of_the_column() {
    let order = |texts: &[&str]| order_of(texts.iter().filter_map(|text| parse_time_parts(text)));
    assert_eq!(
        order(&["05/06/2026", "13/06/2026"]),
        Ok(Some(DateOrder::DayFirst))
    );
    assert_eq!(
        order(&["05/06/2026", "06/13/2026"]),
        Ok(Some(DateOrder::MonthFirst))
    );
    assert_eq!(order(&["05/06/2026"]), Err(()));
    assert_eq!(order(&["05/05/2026"]), Ok(None));
    assert_eq!(order(&["13/06/2026", "06/13/2026"]), Err(()));
    assert_eq!(order(&["2026-05-06"]), Ok(None));
}

#[test]
fn a_heading_may_name_the_zone() {
    assert_eq!(zone_in("Sent (UTC)"), zone("+00:00").ok());
    assert_eq!(zone_in("sent_at_utc"), zone("+00:00").ok());
    assert_eq!(zone_in("Zeit [UTC+1]"), zone("+01:00").ok());
    assert_eq!(zone_in("Status"), None);
}
