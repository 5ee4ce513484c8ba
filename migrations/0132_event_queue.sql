-- One queue holds the encoded events of all destinations, and one row describes each destination.

create table queued_event (
    id              bigint generated always as identity,
    destination     text not null,
    notification_id uuid not null,
    event_id        text not null,
    routing_key     text,
    at              timestamptz not null,
    body            text not null,
    tries           integer not null default 0,
    due_at          timestamptz default now(),
    is_requested    boolean not null default false,
    error           text,
    constraint queued_event_routing_key_is_for_exchange check ((routing_key is not null) = (destination = 'exchange')),
    constraint queued_event_request_is_due check (due_at is not null or not is_requested)
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
comment on table queued_event is 'Encoded events that their destination has not accepted yet. The exchange has only those that a bound queue refused. Deleting a row discards the event.';
comment on column queued_event.id is 'The order of the events of one notification at one destination.';
comment on column queued_event.notification_id is 'For an event about a recipient, the start of the recipient''s hash.';
comment on column queued_event.event_id is 'The CloudEvent id, by which operators name the event.';
comment on column queued_event.at is 'When the change happened. Part of the key, so that a restored row cannot collide with one of a new ledger.';
comment on column queued_event.due_at is 'The earliest time of the next attempt. Null once the automatic retries are used up.';
comment on column queued_event.is_requested is 'An operator has asked for the next attempt, which precedes the automatic retries.';
comment on column queued_event.error is 'Why the last attempt of this event, or of an earlier one of its notification, failed.';

-- A restore may have repeated ids, so the rows get new ones in the same order.
insert into queued_event (destination, notification_id, event_id, routing_key, at, body, tries, due_at, is_requested, error)
select destination, notification_id, event_id, routing_key, at, body, tries,
    case due_at when '-infinity' then now() when 'infinity' then null else due_at end, due_at = '-infinity', error
from (
    select id, 'webhook' as destination, notification_id, event_id, null as routing_key, at, body, tries, due_at, error
    from webhook_event
    union all
    select id, destination, notification_id, event_id, null, at, body, tries, due_at, error from named_webhook_event
    union all
    select id, 'exchange', notification_id, event_id, routing_key, at, body, tries, due_at,
        'a queue bound to the exchange refused it, and may be full'
    from refused_event
) events
order by id, at;

-- Only the key can serve a search for a notification's events, because the other indexes are partial. Otherwise a plan
-- that was made for an empty queue could read a destination's whole backlog for each event.
alter table queued_event add primary key (notification_id, destination, id, at);
create index queued_event_new on queued_event (destination, id) where tries = 0 and error is null;
create index queued_event_due on queued_event (destination, due_at, id) where due_at is not null;
create index queued_event_requested on queued_event (destination, id) where is_requested;

create table event_destination (
    destination text primary key,
    topics      text[] not null default '{}',
    is_enabled  boolean not null default false,
    owner       uuid,
    until       timestamptz,
    constraint event_destination_lease_is_whole check ((owner is null) = (until is null))
);
comment on table event_destination is 'The exchange and the webhooks that receive events. Workers rebuild the rows from their configuration.';
comment on column event_destination.destination is 'exchange, webhook or webhook:NAME.';
comment on column event_destination.topics is 'The optional event topics that it receives.';
comment on column event_destination.is_enabled is 'Whether its triggers were installed. Until then, no event is recorded for it.';
comment on column event_destination.owner is 'The sender that holds the lease, which ends at `until`. Null if it was released.';

insert into event_destination (destination, topics, is_enabled, owner, until)
select destination, coalesce(topics, '{}'), until is not null,
    case when until > '-infinity' then owner end, nullif(until, '-infinity')
from (select distinct on (destination) * from event_sender order by destination, until desc) leases
full join (select destination, array_agg(distinct topic) as topics from event_subscription group by 1) subscriptions
    using (destination);

do $$ declare item record; begin
    for item in
        select privilege_type, case grantee when 0 then 'public' else grantee::regrole::text end as role,
            case when is_grantable then 'with grant option' else '' end as option
        from pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
        where oid = 'entry'::regclass and grantee <> (select relowner from pg_class where oid = 'queued_event'::regclass)
    loop
        execute format('grant %s on queued_event, event_destination to %s %s', item.privilege_type, item.role, item.option);
        -- pg_dump reads the sequence.
        if item.privilege_type = 'SELECT' then
            execute format('grant select on sequence queued_event_id_seq to %s', item.role);
        end if;
    end loop;
end $$;

drop table webhook_event, named_webhook_event, refused_event, event_sender, event_subscription;
drop function manual_retry_time;

comment on table recipient_event is
    'Events about suppressions, replies and quarantined messages, until they are sent to the application.';

create or replace function subscribed_destinations(of_topic text) returns setof text language sql stable as $$
    select destination from event_destination where is_enabled and of_topic = any(topics)
$$;

-- An event's body, without the provider's text if the notification was erased after the event was encoded. Use it in
-- every insert into `queued_event` of an event about a notification.
create function without_erased_text(notification uuid, body text) returns text language plpgsql as $$
begin
    if strpos(body, '"reason_text"') = 0 then
        return body;
    end if;
    -- The lock sends a later erasure to the backlog: see scrub_erased(). It can return the row as it was before an
    -- erasure for which it waited, so a second statement reads the content.
    perform from entry where id = notification for key share;
    if (select is_erased(content) from entry where id = notification) then
        return without_reason_text(body);
    end if;
    return body;
end $$;

-- Scrubs what is written after the erasure, such as a late receipt or response.
create or replace function guard_erased_text() returns trigger language plpgsql as $$
begin
    if tg_table_name = 'entry' then
        new.last_text := null;
        return new;
    end if;
    -- Two statements, as in without_erased_text().
    perform from entry where id = new.notification_id for key share;
    if (select is_erased(content) from entry where id = new.notification_id) then
        case tg_table_name
            when 'history' then new.detail := without_provider_text(new.event, new.detail);
            when 'unread_answer' then return null;
        end case;
    end if;
    return new;
end $$;

-- As in 0125, without the event queues.
create or replace function install_erasure_trigger() returns boolean
    language plpgsql security definer set lock_timeout = '2s' as $$
declare
    missing record;
begin
    select * into missing from (values
        ('entry', 'update of last_text', $w$new.last_text is not null and new.request_hash = 'erased'$w$),
        ('history', 'insert', $w$new.event <> 'person'$w$),
        ('unread_answer', 'insert', 'true')
    ) as t(on_table, event, condition)
    where not exists (select from pg_trigger where tgrelid = on_table::regclass and tgname = 'guard_erased_text')
    limit 1;
    -- pg_restore would fail on a trigger that exists. It adds foreign keys after triggers.
    if not found or not exists (select from pg_constraint where confrelid = 'entry'::regclass) then
        return false;
    end if;
    -- This lock blocks no writer while it waits for autovacuum or an index build. The next must be granted promptly.
    execute format('lock table %I in share update exclusive mode', missing.on_table);
    perform set_config('lock_timeout', '200ms', true);
    execute format(
        'create trigger guard_erased_text before %s on %I for each row when (%s) execute function guard_erased_text()',
        missing.event, missing.on_table, missing.condition);
    return true;
exception when duplicate_object then
    return true; -- Another process was first.
end $$;
do $$ begin
    execute format('alter function guard_erased_text() set search_path = %I, pg_temp', current_schema());
    execute format('alter function install_erasure_trigger() set search_path = %I, pg_temp', current_schema());
end $$;

-- As in 0096, with one event queue.
create or replace function scrub_erased(ids uuid[], text_hashes bytea[], inner_key bytea, outer_key bytea)
returns void language plpgsql as $$
declare
    wanted constant uuid[] := array(select id from entry where id = any(ids) and is_erased(content));
    -- Excludes guard_erased_text() and without_erased_text(), so that the statements below see what they let through.
    -- Waiting for them could deadlock, because they lock rows in any order. Rows that they hold go to the backlog instead.
    erased constant uuid[] := array(select id from entry where id = any(wanted) for update skip locked);
    skipped constant uuid[] := array(select unnest(wanted) except select unnest(erased));
begin
    insert into erasure_backlog select id from unnest(skipped) id
    where not exists (select from erasure_backlog where notification_id = id)
    order by id on conflict do nothing;
    delete from erasure_backlog where notification_id in (
        select notification_id from erasure_backlog
        where notification_id = any(ids) and notification_id <> all(skipped) for update skip locked);
    update entry set request_hash = 'erased', last_text = null
    where id = any(erased) and (request_hash is distinct from 'erased' or last_text is not null);
    update history set detail = without_provider_text(event, detail)
    where notification_id = any(erased) and detail <> without_provider_text(event, detail);
    delete from unread_answer where notification_id = any(erased);
    update queued_event set body = without_reason_text(body)
    where notification_id = any(erased) and strpos(body, '"reason_text"') > 0;
    -- Receipts that arrived before their notification was known by that id.
    update receipt r set said = ''
    from (select array_agg(provider_id) as provider_ids from notification where id = any(erased)) n
    where r.said <> '' and (r.notification_id = any(erased) or r.provider_id = any(n.provider_ids))
        and r.received_at between (select min(accepted_at) from entry where id = any(erased))
            and (select max(settled_at) + interval '1 minute' from notification where id = any(erased));
    if text_hashes is null then
        -- Earlier releases did not key the signature.
        delete from refusal where notification_id = any(erased);
    end if;

    -- same_text_within goes on under a keyed hash, which has a prefix.
    with unkeyed as (
        delete from recent_text where ctid = any(case when text_hashes is null
            then array(select ctid from recent_text where notification_id = any(erased) and octet_length(hash) = 32)
            else array(select ctid from recent_text
                where channel = any(array(select distinct channel from entry where id = any(erased)))
                    and hash = any(text_hashes) and notification_id = any(erased)) end)
        returning *
    )
    insert into recent_text as r (channel, hash, notification_id, until)
    select u.channel, 'k'::bytea || sha256(outer_key || sha256(inner_key || u.hash)), u.notification_id, u.until
    from unkeyed u join notification n on n.id = u.notification_id
    where u.until > now() and n.phase in ('sent', 'unconfirmed')
    on conflict (channel, hash) do update set notification_id = excluded.notification_id, until = excluded.until
    where excluded.until > r.until;
end $$;
