-- Counts each notification against its recipient's quota, unless others hold all of it. No recipient may appear twice.
-- The states are 'reserved', 'pending' and 'exhausted'. A tolerated reservation is kept, and does not count.
--
-- Most recipients are below their quota even if every reservation counts. The first pass reserves for them, and locks the
-- rows of the others. Only those need the second pass and quota_usage(), whose plan is slow to start.
create or replace function reserve_quotas(
    of_channel text, notifications uuid[], hashes bytea[], quota bigint, seconds float8, is_lenient boolean
) returns text[] language plpgsql set plan_cache_mode = force_generic_plan as $$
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
