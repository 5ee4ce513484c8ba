-- Erasure by `keep_content` and `nuncio forget`.
--
-- Besides the content, both remove provider text, which may quote it, and unkeyed hashes, against which a guess could
-- be tested. That is called scrubbing.

-- A scan by `accepted_at` adds each channel's notifications to `content_expiry`.
create table content_cursor (
    channel  text not null,
    -- A second scan follows minutes later, and finds the rows that were committed late.
    is_sweep boolean not null,
    position timestamptz not null,
    primary key (channel, is_sweep)
)
with (fillfactor = 50);
comment on table content_cursor is 'How far workers have searched each channel with keep_content for content to erase.';

-- The queue of pending erasures.
create table content_expiry (
    notification_id uuid primary key,
    channel         text not null,
    -- It is checked again `keep_content` after this time.
    check_from      timestamptz not null
)
with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
create index content_expiry_due on content_expiry (channel, check_from);
comment on table content_expiry is 'Notifications whose content is still to be erased.';

-- The record of each `nuncio forget`.
create table erasure (
    at            timestamptz not null default now(),
    kind          text not null,
    recipient     bytea not null,
    actor         text not null,
    reason        text not null,
    notifications bigint not null,
    quarantined   bigint not null,
    row_id        uuid primary key default gen_random_uuid()
);
comment on table erasure is 'Audit log of erasure requests: who made them and why. Holds no addresses.';
comment on column erasure.recipient is 'A keyed hash of the address, as on the suppression list.';

-- Rows that were locked when they should have been scrubbed.
create table erasure_backlog (
    notification_id uuid primary key
);
comment on table erasure_backlog is
    'Erased notifications whose provider text and unkeyed hashes are still to be removed.';

-- Removes a provider's text from a history line, by its position: a receipt's line has it in parentheses, and other
-- lines after a colon. Lines about operators, repeated messages and empty lookups have none.
create function without_provider_text(event text, detail text) returns text
    language sql immutable parallel safe as $$
    select case when event in ('person', 'repeat') or detail ~ '^asked [^ :]+ for [0-9a-f-]{36}: 0 messages, ' then detail
        when event = 'receipt' then split_part(detail, ' (', 1)
        else regexp_replace(detail, ':.*', ': erased') end
$$;

-- Removes a provider's text from an encoded event.
create function without_reason_text(body text) returns text
    language sql immutable parallel safe as $$
    -- jsonb cannot hold NUL.
    select (replace(body, '\u0000', '\ufffd')::jsonb #- '{data,reason_text}')::text
$$;

-- An event's body, without the provider's text if the notification was erased after the event was encoded. Every insert
-- into `queued_event` of an event about a notification uses it.
create function without_erased_text(notification uuid, body text) returns text
    language plpgsql as $$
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

-- Removes personal data from an encoded event about a notification.
create function erase_event_body(body text, new_key text, new_stream text) returns text
    language sql immutable as $$
    select (jsonb_set(jsonb_set(jsonb_set(
        body::jsonb #- '{data,to}' #- '{data,reason_text}', '{data,metadata}', '{}', false),
        '{data,key}', to_jsonb(new_key), false),
        '{data,stream}', coalesce(to_jsonb(new_stream), 'null'), false))::text
$$;

-- Replaces the message's key in an encoded event, and the notification's own key unless `new_key` is null.
create function redact_event_keys(body text, new_message_key text, new_key text) returns text
    language sql immutable as $$
    select jsonb_set(
        jsonb_set(body::jsonb, '{data,message_key}', to_jsonb(new_message_key), false),
        '{data,key}', coalesce(to_jsonb(new_key), body::jsonb #> '{data,key}', 'null'), false)::text
$$;

-- Scrubs those of these notifications that are erased. Call it in the transaction that erases them.
--
-- `text_hashes` are their hashes in `recent_text`. If they are unknown (null), tables without a suitable index are
-- scanned. The keys are those of suppression_hash().
create function scrub_erased(ids uuid[], text_hashes bytea[], inner_key bytea, outer_key bytea) returns void
    language plpgsql as $$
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

-- Scrubs what is written after the erasure, such as a late receipt or response.
create function guard_erased_text() returns trigger
    language plpgsql as $$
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
do $$ begin
    execute format('alter function guard_erased_text() set search_path = %I, pg_temp', current_schema());
end $$;

-- Installs one missing trigger `guard_erased_text`, and returns whether one was missing. It installs only one, because
-- a transaction that locks several of these tables could deadlock with the send path. Runs with the owner's rights.
--
-- The triggers are installed before the first erasure, so that other ledgers do not pay for them: they made inserts
-- into `history` take about twice as long.
create function install_erasure_trigger() returns boolean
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
    execute format('alter function install_erasure_trigger() set search_path = %I, pg_temp', current_schema());
end $$;
