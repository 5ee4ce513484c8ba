-- Opt-outs by category, their order relative to opt-ins, and events about them. May run again.
--
-- In these tables and functions, `recipient` is the keyed hash of the suppression list, and the category '' is the list
-- for all messages, whose entries stay in `suppression`.

create table if not exists category_suppression (
    kind      text not null,
    category  text not null,
    recipient bytea not null,
    reason    text not null,
    told_by   text not null,
    detail    text not null,
    since     timestamptz not null default now(),

    primary key (recipient, kind, category)
);
comment on table category_suppression is 'Recipients who get no messages of one category. Holds no addresses.';

-- An entry shows only its first cause, but must stay until every cause is lifted.
create table if not exists suppression_cause (
    kind        text not null,
    category    text not null,
    recipient   bytea not null,
    reason      text not null,
    told_by     text not null,
    detail      text not null,
    happened_at timestamptz not null,

    primary key (recipient, kind, category, told_by, reason)
);
comment on table suppression_cause is 'When each source last reported a suppressed recipient. Holds no addresses.';

create table if not exists opt_in (
    kind        text not null,
    category    text not null,
    recipient   bytea not null,
    provider    text not null,
    happened_at timestamptz not null,

    primary key (recipient, kind, category, provider)
);
comment on table opt_in is 'The latest opt-in that each provider has reported for a recipient. Holds no addresses.';

-- A past entry of a category has the kind 'KIND:CATEGORY', which earlier versions never look up.
alter table suppression_past add column if not exists by_opt_in boolean;
comment on column suppression_past.by_opt_in is 'True if an opt-in ended the entry. Its time is in opt_in.';

create table if not exists event_subscription (
    destination text not null,
    -- 'suppression' or 'reply'.
    topic       text not null
);
alter table event_subscription replica identity full;
comment on table event_subscription is 'The optional event topics that each destination receives.';

-- Separate from `event`, whose rows earlier versions would delete without sending them.
create table if not exists recipient_event (
    id          bigint generated always as identity,
    destination text not null,
    event_id    uuid not null,
    type        text not null,
    at          timestamptz not null default now(),
    recipient   bytea not null,
    data        jsonb not null
);
create index if not exists recipient_event_waiting on recipient_event (destination, id);
alter table recipient_event replica identity full;
comment on table recipient_event is 'Suppression changes and replies, until they are sent to the application.';

create or replace function subscribed_destinations(of_topic text) returns setof text language sql stable as $$
    select distinct s.destination from event_subscription s
    where s.topic = of_topic and exists (select from event_sender e where e.destination = s.destination)
$$;

-- The current entries of one list under these hashes.
create or replace function suppression_entries(of_kind text, of_category text, hashes bytea[])
    returns table (recipient bytea, reason text, told_by text, detail text, since timestamptz)
    language sql stable
as $$
    select s.recipient, s.reason, s.told_by, s.detail, s.since from suppression s
    where of_category = '' and s.kind = of_kind and s.recipient = any(hashes)
    union all
    select c.recipient, c.reason, c.told_by, c.detail, c.since from category_suppression c
    where of_category <> '' and c.kind = of_kind and c.category = of_category and c.recipient = any(hashes)
$$;

-- A provider's opt-in lifts whatever that provider reported for an email address, but only a STOP for a phone number.
create or replace function opt_in_lifts(of_kind text, reason text) returns boolean language sql immutable as $$
    select reason = 'opted_out' or (of_kind = 'email' and reason <> 'by_hand')
$$;

-- Serializes changes until the end of the statement, so that an opt-out and an opt-in always see each other.
create or replace function lock_suppressions() returns void language sql as $$
    select pg_advisory_xact_lock(hashtext('nuncio suppressions'), hashtext(current_schema))
$$;

-- Entries that earlier versions wrote have no cause yet. An operator's entry needs none: no opt-in lifts it.
create or replace function backfill_suppression_causes(of_kind text, of_category text, hashes bytea[]) returns void
    language sql
as $$
    -- They also leave causes behind when they remove an entry, which must not date a later one.
    delete from suppression_cause c using suppression_past p
    where of_category = '' and c.recipient = any(hashes) and (c.kind, c.category) = (of_kind, of_category)
        and (p.kind, p.recipient) = (c.kind, c.recipient) and p.by_opt_in is null and p.until > c.happened_at;
    insert into suppression_cause
    select of_kind, of_category, e.recipient, e.reason, e.told_by, e.detail, e.since
    from suppression_entries(of_kind, of_category, hashes) e where e.reason <> 'by_hand'
    on conflict do nothing
$$;

-- Adds recipients to one list, and returns how many were new. The arrays are parallel, and may be short or have nulls,
-- except `hashes`. A report is ignored if it is older than the recipient's removal, or than an opt-in that lifts it.
-- `times` are the times of the opt-outs; `first_reports` stand in for missing ones, to recognize a redelivery.
create or replace function add_suppressions(
    of_kind text, of_category text, of_reason text, source text, of_detail text,
    hashes bytea[], addresses text[], notifications uuid[], times timestamptz[], first_reports timestamptz[]
) returns bigint language plpgsql set plan_cache_mode = force_custom_plan as $$
declare
    valid bytea[];
    valid_times timestamptz[];
    added bytea[];
begin
    perform lock_suppressions();
    select array_agg(hash order by hash), array_agg(at order by hash) into valid, valid_times from (
        -- A time far in the future would outrank every later opt-in.
        select u.hash, max(least(coalesce(u.at, now()), now() + interval '5 minutes')) as at
        from unnest(hashes, times, first_reports) u(hash, at, first_report)
        where coalesce(u.at, u.first_report) is null or (
            not exists (select from suppression_past p
                where p.kind = concat_ws(':', of_kind, nullif(of_category, '')) and p.recipient = u.hash
                    and p.by_opt_in is not true and p.until > coalesce(u.at, u.first_report))
            and not exists (select from opt_in i
                where (i.recipient, i.kind, i.category, i.provider) = (u.hash, of_kind, of_category, source)
                    and opt_in_lifts(of_kind, of_reason) and i.happened_at > coalesce(u.at, u.first_report)))
        group by u.hash) reports;
    perform backfill_suppression_causes(of_kind, of_category, valid);
    if of_category = '' then
        with inserted as (
            insert into suppression (kind, recipient, reason, told_by, detail)
            select of_kind, unnest(valid), of_reason, source, of_detail
            on conflict do nothing returning recipient)
        select array_agg(recipient) into added from inserted;
    else
        with inserted as (
            insert into category_suppression (kind, category, recipient, reason, told_by, detail)
            select of_kind, of_category, unnest(valid), of_reason, source, of_detail
            on conflict do nothing returning recipient)
        select array_agg(recipient) into added from inserted;
    end if;
    -- Earlier versions leave causes behind when they remove an entry.
    delete from suppression_cause where kind = of_kind and category = of_category and recipient = any(added);
    insert into suppression_cause as c
    select of_kind, of_category, u.hash, of_reason, source, of_detail, u.at
    from unnest(valid, valid_times) u(hash, at)
    where of_reason <> 'by_hand' or exists (select from suppression_cause o
        where (o.recipient, o.kind, o.category) = (u.hash, of_kind, of_category))
    on conflict (recipient, kind, category, told_by, reason) do update set happened_at = excluded.happened_at
        where c.happened_at < excluded.happened_at;
    if added is not null and exists (select from subscribed_destinations('suppression')) then
        insert into recipient_event (destination, event_id, type, recipient, data)
        with changes as materialized (
            select distinct on (u.hash) gen_random_uuid() as event_id, u.hash, jsonb_strip_nulls(jsonb_build_object(
                'kind', of_kind, 'category', nullif(of_category, ''), 'reason', of_reason, 'source', source,
                'to', coalesce(u.address, (select nullif(recipient, '') from entry where id = u.notification)),
                'notification_id', u.notification)) as data
            from unnest(hashes, addresses, notifications) u(hash, address, notification)
            where u.hash = any(added))
        select destination, event_id, 'suppression.added', hash, data
        from changes, subscribed_destinations('suppression') destination;
    end if;
    return coalesce(cardinality(added), 0);
end $$;

-- Moves entries of one list to `suppression_past`, and returns their ids there.
create or replace function remove_suppressions(
    of_kind text, of_category text, actor text, explanation text, is_opt_in boolean, hashes bytea[], addresses text[]
) returns bigint[] language plpgsql set plan_cache_mode = force_custom_plan as $$
declare
    ids bigint[];
    removed bytea[];
begin
    perform lock_suppressions();
    with from_all as (
        delete from suppression where of_category = '' and kind = of_kind and recipient = any(hashes)
        returning recipient, reason, told_by, detail, since
    ), from_category as (
        delete from category_suppression where kind = of_kind and category = of_category and recipient = any(hashes)
        returning recipient, reason, told_by, detail, since
    ), past as (
        insert into suppression_past (kind, recipient, reason, told_by, detail, since, removed_by, why, by_opt_in)
        select concat_ws(':', of_kind, nullif(of_category, '')), gone.*, actor, explanation, is_opt_in
        from (select * from from_all union all select * from from_category) gone
        returning id, recipient
    )
    select array_agg(id), array_agg(recipient) into ids, removed from past;
    delete from suppression_cause where kind = of_kind and category = of_category and recipient = any(removed);
    if removed is not null and exists (select from subscribed_destinations('suppression')) then
        insert into recipient_event (destination, event_id, type, recipient, data)
        with changes as materialized (
            select distinct on (u.hash) gen_random_uuid() as event_id, u.hash, jsonb_strip_nulls(jsonb_build_object(
                'kind', of_kind, 'category', nullif(of_category, ''), 'source', actor, 'to', u.address)) as data
            from unnest(hashes, addresses) u(hash, address) where u.hash = any(removed))
        select destination, event_id, 'suppression.removed', hash, data
        from changes, subscribed_destinations('suppression') destination;
    end if;
    return coalesce(ids, '{}');
end $$;

-- Records a provider's opt-in and lifts its earlier causes. Returns whether that ended the entry.
create or replace function record_opt_in(
    of_kind text, of_category text, source text, explanation text, hash bytea, address text, reported_at timestamptz
) returns boolean language plpgsql set plan_cache_mode = force_custom_plan as $$
declare
    -- A time far in the future would outrank every later opt-out.
    at timestamptz := least(coalesce(reported_at, now()), now() + interval '5 minutes');
    shown record;
    remaining suppression_cause;
begin
    perform lock_suppressions();
    insert into opt_in as i values (of_kind, of_category, hash, source, at)
    on conflict (recipient, kind, category, provider) do update set happened_at = excluded.happened_at
        where i.happened_at < excluded.happened_at;
    perform backfill_suppression_causes(of_kind, of_category, array[hash]);
    delete from suppression_cause
    where (recipient, kind, category, told_by) = (hash, of_kind, of_category, source)
        and opt_in_lifts(of_kind, reason) and happened_at < at;
    select * into shown from suppression_entries(of_kind, of_category, array[hash]) where reason <> 'by_hand';
    if not found then
        return false;
    end if;
    select * into remaining from suppression_cause where (recipient, kind, category) = (hash, of_kind, of_category)
    order by (told_by, reason) <> (shown.told_by, shown.reason), happened_at limit 1;
    if not found then
        perform remove_suppressions(of_kind, of_category, source, explanation, true, array[hash], array[address]);
        return true;
    end if;
    update suppression set reason = remaining.reason, told_by = remaining.told_by, detail = remaining.detail
    where of_category = '' and (recipient, kind) = (hash, of_kind);
    update category_suppression set reason = remaining.reason, told_by = remaining.told_by, detail = remaining.detail
    where (recipient, kind, category) = (hash, of_kind, of_category);
    return false;
end $$;
