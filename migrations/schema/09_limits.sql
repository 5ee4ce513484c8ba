-- The channel settings `per_recipient`, `per_stream`, `budget` and `same_text_within`. These tables are empty unless a
-- channel uses them.
--
-- reserve_quotas() and charge_requests() handle a batch. Both take parallel arrays, skip the positions with a null, and
-- return an array of the same length, or null if they skipped all. Call them in this order, which is the lock order.

-- The notifications that count against `per_recipient`. A recipient's notifications share one row, so that its lock
-- makes the limit exact.
create table recipient_quota (
    channel   text not null,
    -- The keyed hash of the suppression list. For `per_stream`, one of the stream and the recipient.
    recipient bytea not null,
    -- The notifications that count, and when each last passed the send gate.
    ids       uuid[] not null,
    times     timestamptz[] not null,
    -- When the newest of them stops counting.
    until     timestamptz not null,
    primary key (channel, recipient)
);
create index recipient_quota_until on recipient_quota (until);
comment on table recipient_quota is
    'Recent notifications to each recipient for per_recipient, and to each recipient of a stream for per_stream.';

-- The reservations that other notifications hold in a recipient's quota, if there are enough to exhaust it. One whose
-- notification was pruned counts as used.
create function quota_reservations(
    of_channel text, recipient_hash bytea, except_id uuid, period_seconds float8, quota bigint)
returns table (id uuid, at timestamptz, state text)
    language sql stable as $$
    select other.id, other.at, coalesce((
        select case when n.phase = 'sent' or n.doubt_since is not null then 'used'
            when n.phase = 'sending' then 'in flight' else 'free' end
        from notification n where n.id = other.id), 'used')
    from recipient_quota q, unnest(q.ids, q.times) as other(id, at)
    where q.channel = of_channel and q.recipient = recipient_hash and cardinality(q.ids) >= quota
        and other.id <> except_id and other.at > now() - make_interval(secs => period_seconds)
$$;

-- Like quota_reservations(), but with `is_lenient`, these notifications are 'tolerated' instead of 'used':
--
-- - all whose requests failed because of the account;
-- - up to `quota` that are in doubt, or whose accepted requests all failed as route or unclear;
-- - if none was accepted, one more.
--
-- An outage may use up that extra one, so a last one follows once a provider has accepted a later request. Until then
-- it is 'in flight', which makes the next message wait.
create function quota_usage(
    of_channel text, recipient_hash bytea, except_id uuid, period_seconds float8, quota bigint, is_lenient boolean)
returns table (id uuid, at timestamptz, state text)
    language sql stable as $$
    select id, at, case
        when result = 'unpaid' or has_failed and number <= quota + has_none::int then 'tolerated'
        when has_failed and has_none and number = quota + 2 then
            case when (select true from last_acceptance a
                where a.provider = any(providers) and a.requested_at > last_at limit 1)
            then 'tolerated' else 'in flight' end
        else state end
    from (
        select r.*, result, has_failed, row_number() over (partition by has_failed order by r.at, r.id) as number,
            bool_and(r.state <> 'used' or (result in ('in doubt', 'unpaid')) is true) over () as has_none,
            max(r.at) filter (where has_failed) over () as last_at, array_agg(provider) over () as providers
        from quota_reservations(of_channel, recipient_hash, except_id, period_seconds, quota) r
        left join lateral (
            select n.provider, case when n.phase <> 'sent' then 'in doubt'
                when n.delivery is distinct from 'delivered' then (
                    select case
                        when bool_and((select blames_account from provider_request p
                            where p.notification_id = n.id and p.sends = request.sends) is true) then 'unpaid'
                        when bool_and((delivery = 'undelivered' and cause in ('route', 'unclear')) is true)
                            filter (where outcome = 'accepted') then 'undelivered' end
                    from notification_requests(n.id) request where outcome in ('accepted', 'unknown')) end as result
            from notification n where is_lenient and r.state = 'used' and n.id = r.id
            offset 0) known on true
        cross join lateral (select (result in ('in doubt', 'undelivered')) is true as has_failed) failure
        offset 0) reservations
$$;

-- Counts each notification against its recipient's quota, unless others hold all of it. No recipient may appear twice.
-- The states are 'reserved', 'pending' and 'exhausted'. A tolerated reservation is kept, but does not count.
--
-- Most recipients are below their quota even if every reservation counts. The first pass reserves for them, and locks
-- the rows of the others. Only those need the second pass and quota_usage(), whose plan is slow to start.
create function reserve_quotas(
    of_channel text, notifications uuid[], hashes bytea[], quota bigint, seconds float8, is_lenient boolean)
returns text[]
    language plpgsql set plan_cache_mode = force_generic_plan as $$
declare
    period constant interval := make_interval(secs => seconds);
    reserved bytea[];
    states text[];
begin
    if cardinality(array_remove(hashes, null)) = 0 then
        return null;
    end if;
    with counted as (
        insert into recipient_quota as q (channel, recipient, ids, times, until)
        select of_channel, hash, array[id], array[now()], now() + period from unnest(notifications, hashes) r(id, hash)
        where hash is not null
        order by hash
        on conflict (channel, recipient) do update set
            until = excluded.until,
            (ids, times) = (
                select excluded.ids || array_agg(id), excluded.times || array_agg(at) from unnest(q.ids, q.times) other(id, at)
                where id <> excluded.ids[1] and at > now() - period)
        where quota > (
            select count(*) from unnest(q.ids, q.times) other(id, at) where id <> excluded.ids[1] and at > now() - period)
        returning q.recipient
    )
    select array(select recipient from counted) into reserved;
    if cardinality(reserved) = cardinality(array_remove(hashes, null)) then
        return array(select case when hash is not null then 'reserved' end from unnest(hashes) hash);
    end if;

    with request as (
        select * from unnest(notifications, hashes) with ordinality r(id, hash, n)
    ), known as materialized (
        select r.n, k.* from request r, lateral (
            select * from quota_usage(of_channel, r.hash, r.id, seconds, quota, is_lenient) offset 0) k
        where r.hash <> all(reserved)
    ), recounted as (
        insert into recipient_quota as q (channel, recipient, ids, times, until)
        select of_channel, hash, array[id], array[now()], now() + period from request
        where hash is not null and hash <> all(reserved)
        on conflict (channel, recipient) do update set
            until = excluded.until,
            (ids, times) = (
                select excluded.ids || array_agg(id), excluded.times || array_agg(at) from unnest(q.ids, q.times) other(id, at)
                where id <> excluded.ids[1] and at > now() - period
                    and (id, at) not in (select id, at from known where state = 'free'))
        where quota > (
            select count(*) from unnest(q.ids, q.times) other(id, at)
            where id <> excluded.ids[1] and at > now() - period
                and (id, at) not in (select id, at from known where state in ('free', 'tolerated')))
        returning q.recipient
    )
    select array_agg(case
        when hash is null then null
        when hash = any(reserved) or hash in (select recipient from recounted) then 'reserved'
        when (select count(*) from known k where k.n = r.n and k.state = 'used') >= quota then 'exhausted'
        else 'pending' end order by n)
    into states from request r;
    return states;
end $$;

-- Counts a notification against `per_stream`, and returns null. If others hold the quota, it returns the seconds to wait:
-- until the oldest stops counting, or less if a request is in flight, which may still fail. That shorter wait doubles.
create function reserve_stream_quota(of_channel text, own uuid, counter bytea, quota bigint, seconds float8)
returns float8
    language plpgsql set plan_cache_mode = force_generic_plan as $$
begin
    if reserve_quotas(of_channel, array[own], array[counter], quota, seconds, false) = array['reserved'] then
        return null;
    end if;
    return (
        select coalesce(least(seconds - max(age), min(greatest(age, 1)) filter (where state = 'in flight')), 1)
        from (
            select extract(epoch from now() - at)::float8 as age, state
            from quota_reservations(of_channel, counter, own, seconds, quota)
            where state <> 'free' order by at desc limit quota) held);
end $$;

-- How much of each `budget` is used.
create table budget_usage (
    channel        text not null,
    period_seconds bigint not null,
    period_start   timestamptz not null,
    used           bigint not null,
    -- The units of the latest message if it did not fit, or else 0.
    rejected_units bigint not null default 0,
    primary key (channel, period_seconds)
)
-- Every batch of requests updates the row.
with (fillfactor = 10, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
comment on table budget_usage is 'Segments or emails that each channel with a budget has used in its latest period.';

-- The requests that a budget has paid for.
create table budget_charge (
    notification_id uuid not null,
    -- `entry.sends`, which a replay does not change.
    sends           integer not null,
    -- The latest attempt that relies on the charge. No other attempt may refund it.
    attempt         integer not null,
    -- When the request can no longer be replayed.
    until           timestamptz not null,
    primary key (notification_id, sends)
);
create index budget_charge_until on budget_charge (until);
comment on table budget_charge is 'Recent requests that were charged to a budget, so that their replays are free.';

-- Takes each request's units from the budget, in order. The states are 'charged', 'exhausted' if the units do not fit
-- into the period, and 'spent' if an earlier attempt has paid for the request.
create function charge_requests(
    of_channel text, notifications uuid[], send_numbers integer[], attempts integer[], units integer[], budget bigint,
    seconds bigint, keep_seconds float8, out states text[], out charged_period timestamptz)
returns record
    language plpgsql set plan_cache_mode = force_generic_plan as $$
declare
    requested constant integer := cardinality(array_remove(units, null));
    current_period constant timestamptz := to_timestamp(floor(extract(epoch from now()))::bigint / seconds * seconds);
    covered bigint[];
    usage_row tid;
    total bigint;
    rejected bigint;
begin
    if requested = 0 then
        return;
    end if;
    with updated as (
        update budget_charge c set attempt = greatest(c.attempt, r.attempt)
        from unnest(notifications, send_numbers, attempts, units) with ordinality r(id, sends, attempt, cost, n)
        where c.notification_id = r.id and c.sends = r.sends and r.cost is not null
        returning r.n
    )
    select array(select n from updated) into covered;

    while cardinality(covered) < requested loop
        -- While a snapshot is open, such as that of pg_dump, every version of the row stays in the index. The range
        -- makes Postgres scan backward, where it usually meets the newest first.
        select ctid, period_start, used into usage_row, charged_period, total from budget_usage
        where channel = of_channel and period_seconds between seconds and seconds
        order by period_seconds desc limit 1 for update;
        exit when found;
        insert into budget_usage (channel, period_seconds, period_start, used)
        values (of_channel, seconds, current_period, 0) on conflict do nothing;
    end loop;
    -- A statement that began in the previous period may arrive after the first of the next.
    if current_period > charged_period then
        charged_period := current_period;
        total := 0;
    end if;
    for i in 1 .. cardinality(units) loop
        if units[i] is null then
            states[i] := null;
        elsif i = any(covered) then
            states[i] := 'spent';
        elsif total + units[i] <= budget then
            states[i] := 'charged';
            total := total + units[i];
            rejected := 0;
        else
            states[i] := 'exhausted';
            rejected := units[i];
        end if;
    end loop;
    if charged_period is null then
        return;
    end if;

    with counted as (
        update budget_usage set period_start = charged_period, used = total, rejected_units = rejected
        where ctid = usage_row
    )
    insert into budget_charge as c (notification_id, sends, attempt, until)
    select id, sends, attempt, now() + make_interval(secs => keep_seconds)
    from unnest(notifications, send_numbers, attempts, states) r(id, sends, attempt, state) where state = 'charged'
    on conflict (notification_id, sends) do update set attempt = greatest(c.attempt, excluded.attempt);
end $$;

-- Finds a message that repeats another one under a different key.
create table recent_text (
    channel         text not null,
    -- The SHA-256 of the recipient and of everything that they read. After an erasure, it is keyed and has a prefix.
    hash            bytea not null,
    notification_id uuid not null,
    -- An equal text is not sent before this time.
    until           timestamptz not null,
    -- When the notification was due, if that is known. This and the next two columns are set only in a text's further
    -- reservations.
    due_at          timestamptz,
    -- A repeat has replaced the notification, so none waits for it any more.
    is_replaced     boolean,
    -- The reservation applies only to this repeat, which waits for the notification.
    awaited_by      uuid,
    primary key (channel, hash)
);
create index recent_text_until on recent_text (until);
comment on table recent_text is
    'Hashes of recent texts on channels with same_text_within. Old rows are deleted as new ones are added.';
