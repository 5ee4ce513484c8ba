//! Statistics, filters and findings by email domain and number prefix.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::stats::Dimension::{self, Domain, Error, Prefix};
use nuncio::domain::stats::GroupKey;
use nuncio::ledger::query::filter::Filter;
use nuncio::ledger::stats::StatsQuery;
use uuid::Uuid;

use super::{DAY, forget, receipt, recorder, report};
use crate::harness::execute;
use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::ledger::stats::{collect, insert};

/// Records a receipt with an SMTP reply for each notification.
pub async fn receive(h: &Harness, ids: &[Uuid], delivery: Delivery, code: Option<&str>) {
    let receipts: Vec<_> = ids.iter().map(|id| receipt(*id, delivery, code)).collect();
    let recorder = recorder(&h.ledger);
    recorder.receive(&receipts).await.expect("recorded");
}

/// Each group's name, and how many were sent and deferred.
async fn groups(h: &Harness, by: Dimension) -> Vec<String> {
    h.ledger.catch_up_stats().await.unwrap();
    let grouped = report(&h.ledger, 1, &[by]).await;
    assert_eq!(grouped.total(), report(&h.ledger, 1, &[]).await.total());
    let groups = grouped.groups.iter().map(|group| {
        let name = group.key.get(by).unwrap_or("-");
        format!("{name} {} {}", group.totals.sent, group.totals.deferred)
    });
    groups.collect()
}

#[test]
fn only_destinations_with_many_recipients_are_named_and_the_rest_is_other() {
    on_a_fresh_ledger(async |h| {
        insert(&h, 20, "n || '@large.example'", 5).await;
        insert(&h, 19, "n || '@small.example'", 5).await;
        insert(&h, 50, "'ann+' || n || '@ann-smith.example'", 5).await;
        insert(&h, 30, "'+4917112' || 10000 + n", 5).await;
        insert(&h, 4, "'+3361234567' || n", 5).await;
        let domains = ["- 34 0", "large.example 20 0", "other 69 0"];
        assert_eq!(groups(&h, Domain).await, domains);
        assert_eq!(
            groups(&h, Prefix).await,
            ["- 89 0", "+4917112 30 0", "other 4 0"]
        );
        let stored =
            "select count(*) from (select name from stats_destination union all select country from stats_rollup) s
             where name like '%sm%'";
        let stored = sqlx::query_scalar::<_, i64>(stored).fetch_one(&h.pool);
        assert_eq!(stored.await.unwrap(), 0);

        let small = StatsQuery {
            scope: GroupKey {
                domain: Some("small.example".into()),
                ..GroupKey::default()
            },
            ..StatsQuery::last(DAY, &[])
        };
        let coverage = h.ledger.stats(&small).await.unwrap().coverage;
        assert!(!coverage.is_complete() && coverage.warnings().concat().contains("nuncio list"));
        for (domain, prefix, count) in [
            (Some("small.example"), None, 19),
            (Some("example"), None, 0),
            (None, Some("+49171121001"), 10),
        ] {
            let filter = Filter {
                domain: domain.map(str::to_owned),
                prefix: prefix.map(str::to_owned),
                ..Filter::default()
            };
            assert_eq!(h.ledger.rows(&filter, 100).await.unwrap().len(), count);
        }

        forget(&h, "+491711210000").await;
        assert_eq!(
            groups(&h, Prefix).await,
            ["- 90 0", "+4917112 29 0", "other 4 0"]
        );
    });
}

#[test]
fn a_notification_stays_in_the_group_in_which_it_was_first_counted() {
    on_a_fresh_ledger(async |h| {
        let early = insert(&h, 15, "n || '@grows.example'", 5).await;
        assert_eq!(groups(&h, Domain).await, ["other 15 0"]);
        let late = insert(&h, 10, "'late' || n || '@grows.example'", 0).await;
        assert_eq!(
            groups(&h, Domain).await,
            ["grows.example 10 0", "other 15 0"]
        );
        let all = [early, late].concat();
        receive(&h, &all, Delivery::Forwarded, Some("deferred")).await;
        assert_eq!(
            groups(&h, Domain).await,
            ["grows.example 10 10", "other 15 15"]
        );
    });
}

#[test]
fn an_email_is_deferred_with_its_reason_until_it_is_delivered_and_an_sms_never_is() {
    on_a_fresh_ledger(async |h| {
        let emails = insert(&h, 2, "n || '@example.org'", 5).await;
        let sms = insert(&h, 1, "'+33612345678'", 5).await;
        h.ledger.catch_up_stats().await.unwrap();
        let all = [emails.clone(), sms.clone()].concat();
        receive(&h, &all, Delivery::Forwarded, Some("4.7.28")).await;
        assert_eq!(groups(&h, Error).await, ["- 1 0", "4.7.28 2 2"]);
        receive(&h, &emails[..1], Delivery::Delivered, None).await;
        assert_eq!(groups(&h, Error).await, ["- 2 0", "4.7.28 1 1"]);
        for id in all {
            let row = h.ledger.rows_by_id(vec![id]).await.unwrap().remove(0);
            let expected = [Some("deferred"), Some("4.7.28"), Some("error 4.7.28")];
            assert_eq!(
                [&row.reason, &row.error_code, &row.last_text].map(Option::as_deref),
                if id == emails[1] { expected } else { [None; 3] }
            );
        }
    });
}

#[test]
fn a_forwarded_email_is_deferred_only_if_its_receipt_has_a_code() {
    on_a_fresh_ledger(async |h| {
        let emails = insert(&h, 3, "n || '@example.org'", 5).await;
        receive(&h, &emails[..2], Delivery::Forwarded, None).await;
        receive(&h, &emails[2..], Delivery::Forwarded, Some("deferred")).await;
        assert_eq!(groups(&h, Error).await, ["- 2 0", "deferred 1 1"]);
        let row = h
            .ledger
            .rows_by_id(vec![emails[2]])
            .await
            .unwrap()
            .remove(0);
        assert_eq!(row.error_code, None);
    });
}

#[test]
fn consecutive_numbers_are_a_dense_range_until_it_is_blocked_and_a_campaign_is_none() {
    on_a_fresh_ledger(async |h| {
        // A customer in every fifth number, and a company's 300 phones.
        insert(&h, 2000, "'+3361234' || lpad((n * 5)::text, 4, '0')", 5).await;
        insert(&h, 300, "'+44740012' || 1000 + n", 5).await;
        let found = async || {
            let channels = ["sms".to_owned()];
            let rule = nuncio::health::findings::pumping::RULE;
            let ranges = h
                .ledger
                .dense_ranges(&channels, rule)
                .await
                .unwrap()
                .into_iter();
            Vec::from_iter(ranges.map(|range| format!("{} {}", range.prefix, range.numbers)))
        };
        collect(&h).await;
        assert!(found().await.is_empty());
        insert(&h, 1000, "'+491711234' || 1500 + n", 5).await;
        // A later newsletter, larger than the scan, with one code in the same minute.
        insert(&h, 1, "'+33700000000'", 2).await;
        collect(&h).await;
        let newsletter = "
            with code as (select accepted_at as at from entry where recipient = '+33700000000'), counted as (
                insert into stats_rollup
                select 60, 0, date_trunc('minute', at), 'mail', 'relay', '', '', 'accepted', 50000, 0, '' from code)
            insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, settled_at)
            select gen_random_uuid(), 'mail', n::text, n || '@example.org', '{}', at, 'expired', 0, 0, 'relay', at
            from code, generate_series(1, 50000) n";
        execute(&h.pool, newsletter).await;
        assert_eq!(found().await, ["+491711234 1000"]);
        h.ledger.block_range("+4917", "ann", "fraud").await.unwrap();
        assert!(found().await.is_empty());
        let unblocked = h.ledger.unblock_range("+4917", "ann", "too wide").await;
        assert!(unblocked.unwrap());
        assert_eq!(found().await.len(), 1);
        let audit = h.ledger.audit_log(None, None, 10).await.unwrap();
        assert_eq!(
            Vec::from_iter(audit.iter().map(|entry| &*entry.detail)),
            [
                "unblocked the prefix +4917: too wide",
                "blocked the prefix +4917: fraud"
            ]
        );
        let yesterday =
            "update entry set accepted_at = accepted_at - interval '1 day' where channel = 'sms'";
        execute(&h.pool, yesterday).await;
        assert!(found().await.is_empty());
    });
}
