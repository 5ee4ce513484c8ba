-- Counts of notifications: see docs/guides/statistics.md.
--
-- A collector counts notifications by the time of their acceptance. If one changes afterwards, a trigger logs its
-- previous state, which the collector subtracts before it adds the new one.

-- The counts. They outlive their notifications, so those of pruned days cannot be recomputed.
create table stats_rollup (
    -- The length of the period that begins at `at`: a minute, an hour or a day.
    seconds      integer not null,
    -- Everything is counted at four levels, so that a query reads few rows: 1 has countries, 2 errors, 3 both, and 0
    -- neither. Named destinations have a fifth, 4: see stats_rows().
    detail       smallint not null,
    at           timestamptz not null,
    channel      text collate "C" not null,
    provider     text collate "C" not null,
    -- Empty if there is none, like `error`.
    country      text collate "C" not null,
    error        text collate "C" not null,
    status       text collate "C" not null,
    count        bigint not null,
    segments     bigint not null,
    -- A histogram. Concatenating two of them adds them.
    time_to_send bytea not null,
    -- Part of the key, so that a restored row cannot collide with one of a new ledger.
    created_at   timestamptz not null default now(),
    primary key (seconds, detail, at, channel, provider, country, error, status, created_at)
)
with (fillfactor = 90);
comment on table stats_rollup is 'Counts of notifications per minute, hour and day, for `nuncio stats`.';

-- Named destinations have rollups of their own at detail 4, whose `country` holds the country, a space and the name.
-- "other" is the rest of the ordinary rollups, so the groups add up even for periods in which no name was counted.
create function stats_rows(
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
comment on function stats_rows(integer, smallint, timestamptz, timestamptz, boolean) is
    'Rollups of a period. The histogram of a row with a negative sign must be subtracted.';

create function last_send_at(of_channel text) returns timestamptz
    language sql stable as $$
    -- Statistics have the period of the last send, and a notification that was sent promptly has its time.
    select coalesce((
        select n.settled_at from (
            select id, channel from entry where accepted_at between start - interval '1 minute' and until
            order by accepted_at desc limit 10000) e
        cross join lateral (select phase, settled_at from notification where id = e.id offset 0) n
        where e.channel = of_channel and n.phase = 'sent' and n.settled_at >= start limit 1), until)
    from unnest('{60,3600,86400}'::int[]) length, lateral (
        select max(at) as start, max(at) + make_interval(secs => length) as until from stats_rollup
        where seconds = length and detail = 0 and channel = of_channel and count > 0
            and status in ('sent', 'forwarded', 'delivered', 'undelivered', 'bounced', 'complained')) period
    where start is not null order by length limit 1
$$;
comment on function last_send_at(text) is
    'When a provider last accepted a message of a channel, to within a minute. It is as current as the statistics.';

-- How far the collector has counted.
create table stats_state (
    -- The fence: every write to the rollups replaces it.
    version        uuid primary key default gen_random_uuid(),
    -- The trigger that has logged all changes since counting began. A restore creates another.
    trigger_oid    oid not null,
    -- Notifications that were accepted between this time and `counted_until` are counted.
    counted_from   timestamptz not null default now(),
    counted_until  timestamptz not null default now(),
    -- Notifications had been pruned up to this time when counting began. Earlier rollups are left as they are.
    frozen_before  timestamptz,
    missing_before timestamptz,
    updated_at     timestamptz not null default now()
);
comment on table stats_state is 'The progress of statistics collection. Delete its row to recompute the statistics.';

-- The log that the trigger below writes.
create table stats_change (
    notification_id uuid not null,
    -- The order of one notification's changes. 0 marks a first claim that was counted while it was in flight.
    position        bigint generated by default as identity,
    accepted_at     timestamptz not null,
    provider        text not null,
    phone_prefix    text,
    attempt         integer not null default 1,
    phase           text not null default 'sending',
    -- The token of a first claim, under which `acceptance` may list it.
    claim           uuid,
    send_at         timestamptz,
    last_request_at timestamptz,
    settled_at      timestamptz,
    delivery        text,
    delivery_at     timestamptz,
    primary key (notification_id, position)
)
with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
comment on table stats_change is 'The previous states of changed notifications, until statistics are corrected.';

-- Logs nothing after a week without a collector, because nothing would empty the table.
create function log_stats_change() returns trigger
    language plpgsql security definer as $$
begin
    insert into stats_change (
        notification_id, accepted_at, provider, phone_prefix, attempt, phase, claim,
        send_at, last_request_at, settled_at, delivery, delivery_at)
    select old.id, old.accepted_at, old.provider, phone_prefix(old.recipient), old.attempt, old.phase,
        case when old.phase = 'sending' and old.due_at is null then old.token end,
        old.send_at, old.last_request_at, old.settled_at, old.delivery, old.delivery_at
    where exists (select from stats_state where counted_until > now() - interval '7 days');
    return null;
end $$;
do $$ begin
    execute format('alter function log_stats_change() set search_path = %I, pg_temp', current_schema());
end $$;

-- A claim at the same provider and a first acceptance do not fire this trigger. Never recreate it in a migration,
-- because `stats_state` holds its oid.
create trigger stats_change after update on entry for each row
    when (old.settled_at is not null or new.settled_at is not null
        or old.phase = 'sending' and old.due_at is null
        or old.provider <> new.provider)
    execute function log_stats_change();

-- The destinations that have rollups of their own. A name is added only for times that are not counted yet. So a
-- notification is always subtracted under the name under which it was added.
create table stats_destination (
    name  text collate "C" not null,
    -- Applies to the notifications that were accepted between this time and `until`.
    since timestamptz not null,
    until timestamptz not null,
    primary key (name, until)
);
comment on table stats_destination is 'The email domains and number prefixes that statistics count by name, and when.';

-- What was last counted for a resent notification. Not a column of `entry`, where writing it would fire the trigger.
create table stats_resend (
    notification_id   uuid primary key,
    -- A JSON array of `AcceptedRequest`.
    accepted_requests text not null
);
comment on table stats_resend is 'The requests of resent notifications, as statistics last counted them.';

-- For the console's charts. Computing them from the notifications would read every row.
create table channel_minute (
    at       timestamptz not null,
    channel  text not null,
    -- In the minute that ended at `at`. The other counts are as of that time.
    accepted bigint not null,
    waiting  bigint not null,
    in_doubt bigint not null,
    parked   bigint not null,
    primary key (at, channel)
);
comment on table channel_minute is
    'Per-minute load of each channel over the last day. Recorded only while a console runs.';
