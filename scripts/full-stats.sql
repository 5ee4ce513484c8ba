-- Fills an empty ledger with the rollups of :sent notifications in 30 days, without the notifications: three SMS channels
-- to 100 countries, two email channels, two providers each, and 18 error codes. Countries and codes follow Zipf's law.
\set ON_ERROR_STOP on
set work_mem = '256MB';
select setseed(0.28) \gset

create temp table share as
with destination as (
    select 'sms-' || c as channel, chr(65 + (n + 147) / 26) || chr(65 + (n + 147) % 26) as country,
        0.25 / n / 5.187 as share
    from generate_series(1, 3) c, generate_series(1, 100) n
    union all
    select 'mail-' || c, '', 0.125 from generate_series(1, 2) c
), result (status, error, share) as (
    values ('delivered', '', 0.88), ('sent', '', 0.05), ('forwarded', '', 0.02)
    union all select 'undelivered', (30000 + n)::text, 0.04 / n / 3.103 from generate_series(1, 12) n
    union all select 'failed', (21200 + n)::text, 0.01 / n / 2.45 from generate_series(1, 6) n
)
select channel, provider, country, error, status, (d.share * r.share * p.share)::float8 as share
from destination d, (values ('first', 0.9), ('second', 0.1)) p(provider, share), (
    select * from result union all select 'accepted', error, sum(share) from result group by error) r;

-- Each bucket has as many rows as its notifications would fill. A histogram has up to 24 buckets.
insert into stats_rollup
select seconds, detail, at, channel, provider, country, error, status, count,
    count * (status not in ('accepted', 'failed') and channel like 'sms%')::int,
    case when status in ('accepted', 'failed') then '' else substring(h.all for 5 * least(count, 24)::int) end
from (
    select seconds, detail, at, channel, provider, country, error, status, greatest(round(expected), 1) as count
    from (
        select seconds, days, s.*, share * :sent * seconds / (30 * 86400) as expected, random() as drawn
        from (values (60, 2), (3600, 30), (86400, 30)) resolution(seconds, days), (
            select 3 - grouping(error, country) as detail, channel, provider, coalesce(country, '') as country,
                coalesce(error, '') as error, status, sum(share) as share
            from share group by channel, provider, status, cube (country, error)) s
        offset 0
    ) kind
    cross join lateral (
        select to_timestamp((floor(date_part('epoch', now()) / seconds) - back) * seconds) as at
        from generate_series(0, days * 86400 / seconds - 1) back) bucket
    where drawn < expected
) present, (select string_agg(set_byte('\x00'::bytea, 0, bucket) || int4send(1), '') as all from generate_series(28, 51) bucket) h
order by seconds, detail, at;

insert into stats_state (trigger_oid) select oid from pg_trigger where tgname = 'stats_change';
vacuum analyze stats_rollup;
select seconds, detail, count(*) as rows, sum(count) filter (where status = 'accepted') as notifications
from stats_rollup group by 1, 2 order by 1, 2;
select pg_size_pretty(pg_total_relation_size('stats_rollup')) as size;
