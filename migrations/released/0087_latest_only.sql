-- The channel setting latest_only: see src/ledger/claim/latest_only.rs. May run again. No unique keys, with which
-- restored rows could conflict. Statements call these functions instead of naming the table, so that other channels do
-- not even open it.

create table if not exists recipient_message (
    notification_id uuid not null,
    channel         text not null,
    -- The keyed hash of the suppression list.
    recipient       bytea not null,
    -- The message's timestamp, and at most its arrival.
    asked_at        timestamptz not null,
    -- Set if it started at this provider because a request of that earlier notification had not arrived.
    diverted_to     text,
    diverted_after  uuid,
    constraint diversion_is_whole check ((diverted_to is null) = (diverted_after is null))
);
alter table recipient_message replica identity full;
create index if not exists recipient_message_of_recipient on recipient_message (recipient, asked_at);
create index if not exists recipient_message_asked on recipient_message (asked_at);
create index if not exists recipient_message_diverted on recipient_message (notification_id) where diverted_to is not null;
create index if not exists recipient_message_rescue on recipient_message (diverted_after) where diverted_after is not null;
comment on table recipient_message is 'When each notification of a channel with latest_only was asked for, by recipient.';

-- Records those of a batch that were inserted. The first three arrays are parallel. Always returns true.
create or replace function record_recipient_messages(
    of_channel text, notifications uuid[], hashes bytea[], timestamps timestamptz[], inserted uuid[]
) returns boolean language plpgsql set plan_cache_mode = force_generic_plan as $$
begin
    insert into recipient_message (notification_id, channel, recipient, asked_at)
    select id, of_channel, hash, least(occurred_at, now())
    from unnest(notifications, hashes, timestamps) u(id, hash, occurred_at) where id = any(inserted);
    return true;
end $$;

-- Those of these recipients whose latest message is recent, and not known to be delivered.
create or replace function waiting_recipients(of_channel text, hashes bytea[], seconds float8)
returns bytea[] language plpgsql stable set plan_cache_mode = force_generic_plan as $$
begin
    return array(
        select hash from unnest(hashes) hash, lateral (
            select notification_id from recipient_message
            where recipient = hash and asked_at > now() - make_interval(secs => seconds) and channel = of_channel
            order by asked_at desc limit 1) latest
        where (select delivery from entry where id = latest.notification_id) is distinct from 'delivered');
end $$;

-- Whether a newer message to its recipient overtakes a notification.
create or replace function has_newer_message(of_channel text, hash bytea, own uuid)
returns boolean language plpgsql stable set plan_cache_mode = force_generic_plan as $$
declare
    -- Messages that are posted together arrive within this time, and AMQP timestamps have whole seconds.
    margin constant interval := interval '3 seconds';
    latest record;
begin
    select notification_id, asked_at into latest from recipient_message
    where recipient = hash and channel = of_channel order by asked_at desc limit 1;
    if not found or latest.notification_id = own then
        return false;
    end if;
    return exists (
        select from entry older, lateral (
            select notification_id from recipient_message
            where recipient = hash and channel = of_channel
                -- One that had expired by then was lost, not overtaken.
                and asked_at <= coalesce(older.expires_at, 'infinity')
                -- It has no record if it arrived before the setting.
                and asked_at >= margin + coalesce((
                    select asked_at from recipient_message where recipient = hash and notification_id = own
                    order by asked_at desc limit 1), older.accepted_at)
            offset 0) newer
        where older.id = own and (
            select phase not in ('failed', 'suppressed', 'cancelled') and coalesce(send_at <= now(), true)
            from entry where id = newer.notification_id));
end $$;

-- Like quota_reservations(), which earlier releases call. With `is_lenient`, up to `quota` notifications are
-- 'tolerated' instead of 'used': those in doubt, and those whose accepted requests all failed as route or unclear.
create or replace function quota_usage(
    of_channel text, recipient_hash bytea, except_id uuid, period_seconds float8, quota bigint, is_lenient boolean
) returns table (id uuid, at timestamptz, state text) language sql stable as $$
    select id, at, case when has_failed and row_number() over (partition by has_failed order by at, id) <= quota
        then 'tolerated' else state end
    from (
        select r.*, case when is_lenient and r.state = 'used' then (
            select n.phase <> 'sent' or n.delivery is distinct from 'delivered' and (
                select bool_and((delivery = 'undelivered' and cause in ('route', 'unclear')) is true)
                from notification_requests(n.id) where outcome = 'accepted')
            from notification n where n.id = r.id) end as has_failed
        from quota_reservations(of_channel, recipient_hash, except_id, period_seconds, quota) r
        offset 0) reservations
$$;

-- Like reserve_recipients(), which earlier releases call. A tolerated reservation is kept, and does not count.
create or replace function reserve_quotas(
    of_channel text, notifications uuid[], hashes bytea[], quota bigint, seconds float8, is_lenient boolean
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
            select * from quota_usage(of_channel, r.hash, r.id, seconds, quota, is_lenient) offset 0) k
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
                and (id, at) not in (select id, at from known where state in ('free', 'tolerated')))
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
