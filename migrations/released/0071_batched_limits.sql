-- per_recipient and budget for a batch of requests. Both functions take parallel arrays, skip the positions with a
-- null, and return an array of the same length, or null if they skipped all. They lock the rows that released workers
-- lock, so the limits stay exact beside those. Call them in this order, which is the lock order. May run again.

-- Counts each notification against its recipient's quota, unless others hold all of it. No recipient may appear twice.
-- The states are 'reserved', 'pending' and 'exhausted'.
create or replace function reserve_recipients(
    of_channel text, notifications uuid[], hashes bytea[], quota bigint, seconds float8
) returns text[] language plpgsql set plan_cache_mode = force_generic_plan as $$
declare
    period constant interval := make_interval(secs => seconds);
    states text[];
begin
    if cardinality(array_remove(hashes, null)) = 0 then
        return null;
    end if;
    with request as (
        select * from unnest(notifications, hashes) with ordinality r(id, hash, n)
    ), known as materialized (
        select r.n, k.* from request r, lateral (
            select * from quota_reservations(of_channel, r.hash, r.id, seconds, quota) offset 0) k
    ), reserved as (
        insert into recipient_quota as q (channel, recipient, ids, times, until)
        select of_channel, hash, array[id], array[now()], now() + period from request where hash is not null
        order by hash
        -- `q` may be newer than `known`. A reservation that was renewed in between has another time.
        on conflict (channel, recipient) do update set
            until = excluded.until,
            (ids, times) = (
                select array_agg(id order by n), array_agg(at order by n) from (
                    select * from unnest(q.ids, q.times) with ordinality as other(id, at, n)
                    where id <> excluded.ids[1] and at > now() - period
                        and (id, at) not in (select id, at from known where state = 'free')
                    union all select excluded.ids[1], now(), 0) kept)
        where quota > (
            select count(*) from unnest(q.ids, q.times) as other(id, at)
            where id <> excluded.ids[1] and at > now() - period
                and (id, at) not in (select id, at from known where state = 'free'))
        returning q.recipient
    )
    select array_agg(case
        when hash is null then null
        when hash in (select recipient from reserved) then 'reserved'
        when (select count(*) from known k where k.n = r.n and k.state = 'used') >= quota then 'exhausted'
        else 'pending' end order by n)
    into states from request r;
    return states;
end $$;

-- Takes each request's units from the budget, in order. The states are 'charged', 'exhausted' if the units do not fit
-- into the period, and 'spent' if an earlier attempt has paid for the request.
create or replace function charge_requests(
    of_channel text, notifications uuid[], send_numbers integer[], attempts integer[], units integer[],
    budget bigint, seconds bigint, keep_seconds float8, out states text[], out charged_period timestamptz
) language plpgsql set plan_cache_mode = force_generic_plan as $$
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
