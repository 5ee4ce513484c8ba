-- What `keep_content` and `nuncio forget` remove besides the content: provider text, which may quote it, and hashes
-- against which a guess could be tested. May run again.

create table if not exists erasure_backlog (
    notification_id uuid primary key
);
comment on table erasure_backlog is 'Erased notifications whose provider text and unkeyed hashes are still to be removed.';

create or replace function is_erased(content bytea) returns boolean
language sql immutable parallel safe as $$
    select substring(content for 18) = '{"content_erased":'::bytea or substring(content for 10) = '{"erased":'::bytea
$$;
comment on function is_erased is 'Whether keep_content or nuncio forget has replaced this value of notification.content.';

-- In every release, a receipt's line has the provider's text in parentheses, and other lines have it after a colon.
-- Lines about operators and repeated messages have none, nor have those about an empty lookup.
create or replace function without_provider_text(event text, detail text) returns text
language sql immutable parallel safe as $$
    select case when event in ('person', 'repeat') or detail ~ '^asked [^ :]+ for [0-9a-f-]{36}: 0 messages, ' then detail
        when event = 'receipt' then split_part(detail, ' (', 1)
        else regexp_replace(detail, ':.*', ': erased') end
$$;

create or replace function without_reason_text(body text) returns text
language sql immutable parallel safe as $$
    -- jsonb cannot hold NUL.
    select (replace(body, '\u0000', '\ufffd')::jsonb #- '{data,reason_text}')::text
$$;

-- Scrubs those of these notifications that are erased. Call it in the transaction that erases them. A scrubbed row has
-- the request_hash 'erased'; released workers cannot read a null there.
--
-- `text_hashes` are their hashes in recent_text. If they are unknown (null), tables without a suitable index are
-- scanned. The keys are those of suppression_hash().
create or replace function scrub_erased(ids uuid[], text_hashes bytea[], inner_key bytea, outer_key bytea)
returns void language plpgsql as $$
declare
    wanted constant uuid[] := array(select id from entry where id = any(ids) and is_erased(content));
    -- Excludes guard_erased_text(), so that the statements below see what it let through. Waiting for it could
    -- deadlock, because it locks rows in any order. Rows that it holds go to the backlog instead.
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
    update webhook_event set body = without_reason_text(body)
    where notification_id = any(erased) and strpos(body, '"reason_text"') > 0;
    update refused_event set body = without_reason_text(body)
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

-- Scrubs what is written after the erasure, by any release: a late receipt or response, or an event that was being
-- encoded.
create or replace function guard_erased_text() returns trigger language plpgsql as $$
begin
    if tg_table_name = 'entry' then
        new.last_text := null;
    elsif (select is_erased(content) from entry where id = new.notification_id for key share) then
        case tg_table_name
            when 'history' then new.detail := without_provider_text(new.event, new.detail);
            when 'unread_answer' then return null;
            else new.body := without_reason_text(new.body);
        end case;
    end if;
    return new;
end $$;

-- Runs with the owner's rights: the role of an earlier release may have none on the table.
create or replace function queue_for_scrubbing() returns trigger language plpgsql security definer as $$
begin
    insert into erasure_backlog values (new.id) on conflict do nothing;
    return null;
end $$;

-- Installs one missing trigger, and returns whether there was one. Only one, because a transaction that locks several
-- of these tables could deadlock with the send path. The guards are installed before the first erasure, so other
-- ledgers do not pay for them. Runs with the owner's rights.
create or replace function install_erasure_trigger(with_guards boolean) returns boolean
    language plpgsql security definer set lock_timeout = '2s' as $$
declare
    missing record;
begin
    select * into missing from (values
        ('queue_for_scrubbing', 'entry', 'after update of content', $w$new.request_hash is distinct from 'erased'$w$),
        ('guard_erased_text', 'entry', 'before update of last_text',
            $w$new.last_text is not null and new.request_hash = 'erased'$w$),
        ('guard_erased_text', 'history', 'before insert', $w$new.event <> 'person'$w$),
        ('guard_erased_text', 'unread_answer', 'before insert', 'true'),
        ('guard_erased_text', 'webhook_event', 'before insert', $w$strpos(new.body, '"reason_text"') > 0$w$),
        ('guard_erased_text', 'refused_event', 'before insert', $w$strpos(new.body, '"reason_text"') > 0$w$)
    ) as t(name, on_table, timing, condition)
    where (with_guards or name = 'queue_for_scrubbing')
        and not exists (select from pg_trigger where tgrelid = on_table::regclass and tgname = name)
    limit 1;
    -- pg_restore would fail on a trigger that exists. It adds foreign keys after triggers.
    if not found or not exists (select from pg_constraint where confrelid = 'entry'::regclass) then
        return false;
    end if;
    -- This lock blocks no writer while it waits for autovacuum or an index build. The next must be granted promptly.
    execute format('lock table %I in share update exclusive mode', missing.on_table);
    perform set_config('lock_timeout', '200ms', true);
    execute format('create trigger %1$I %2$s on %3$I for each row when (%4$s) execute function %1$I()',
        missing.name, missing.timing, missing.on_table, missing.condition);
    if missing.name = 'queue_for_scrubbing' then
        -- Erasures until now were not queued. The cursor without a channel searches for them.
        delete from content_cursor where channel = '';
    end if;
    return true;
exception when duplicate_object then
    return true; -- Another process was first.
end $$;

do $$
declare
    signature text;
begin
    foreach signature in array array['guard_erased_text()', 'queue_for_scrubbing()', 'install_erasure_trigger(boolean)']
    loop
        execute format('alter function %s set search_path = %I, pg_temp', signature, current_schema());
    end loop;
end $$;
