-- Statistics by email domain and number prefix, and the reasons of deferrals: see docs/guides/statistics.md. Idempotent.

-- Rows are never updated, and are added only for times that are not counted yet. So a notification's contribution is
-- always subtracted under the name under which it was added.
create table if not exists stats_destination (
    name  text collate "C" not null,
    -- Applies to the notifications that were accepted in this range.
    since timestamptz not null,
    until timestamptz not null
);
alter table stats_destination replica identity full;
create index if not exists stats_destination_name on stats_destination (name, until);
comment on table stats_destination is 'The email domains and number prefixes that statistics count by name, and when.';

create or replace function destination(recipient text) returns text
language sql immutable parallel safe as $$
    select case when strpos(recipient, '@') > 0 then split_part(recipient, '@', -1) else phone_prefix(recipient) end
$$;
comment on function destination is 'The domain of an email address, or the prefix of a phone number.';

-- Named destinations have rollups of their own, at detail 4, with the country, a space and the name in `country`. "other"
-- is the rest of the ordinary rollups, so the groups add up even for periods that an earlier release counted.
create or replace function stats_rows(
    of_seconds integer, of_detail smallint, since timestamptz, until timestamptz, with_destinations boolean)
returns table (
    at timestamptz, channel text, provider text, country text, domain text, prefix text, error text, status text,
    sign integer, count bigint, segments bigint, time_to_send bytea)
language sql stable as $$
    select at, channel, provider, country,
        case when name = '' and country = '' then 'other' when name <> '' and not starts_with(name, '+') then name end,
        case when name = '' and country <> '' then 'other' when starts_with(name, '+') then name end,
        error, status, sign, sign * count, sign * segments, time_to_send
    from (
        select at, channel, provider, country, '' as name, error, status, 1 as sign, count, segments, time_to_send
        from stats_rollup where seconds = of_seconds and detail = of_detail and at >= since and at < until
        union all
        select at, channel, provider, split_part(country, ' ', 1),
            case when sign > 0 then split_part(country, ' ', 2) else '' end,
            error, status, sign, count, segments, time_to_send
        from stats_rollup, (values (1), (-1)) signs(sign)
        where with_destinations and seconds = of_seconds and detail = 4 and at >= since and at < until
    ) r
$$;
comment on function stats_rows is 'Rollups of a period. The histogram of a row with a negative sign must be subtracted.';

create or replace function notification_error(
    of_id uuid, of_attempt integer, phase text, settled_at timestamptz, delivery text, delivery_at timestamptz)
returns table (reason text, code text, is_recorded boolean)
language sql stable rows 1 as $$
    select coalesce(d.reason, s.status), d.code, d.reason is not null
    from (select delivery in ('undelivered', 'bounced', 'complained')
        or delivery = 'forwarded' and coalesce(phase not in ('failed', 'suppressed', 'expired'), true) as is_delivery) k
    cross join lateral (select
        case when is_delivery then delivery else phase end as status,
        case when is_delivery then delivery_at else settled_at end as at) s
    left join lateral (
        select reason, code from error_detail
        -- Spares the lookup for nearly all notifications.
        where (is_delivery or phase in ('failed', 'suppressed'))
            and notification_id = of_id and status = s.status and at = s.at and attempt <= of_attempt
        order by attempt desc, code limit 1
    ) d on true
    -- Only a deferred email has a detail for `forwarded`.
    where s.status in ('undelivered', 'bounced', 'complained', 'failed', 'suppressed', 'expired') or d.reason is not null
$$;
comment on function notification_error is
    'The reason and the provider''s error code of a notification in this state. No row unless it failed or is deferred.';
