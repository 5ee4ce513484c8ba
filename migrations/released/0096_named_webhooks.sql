-- The queues of named webhooks. Not in `webhook_event`, all of whose rows earlier releases post to `[events.webhook]`.
-- Idempotent, and without unique keys, because a restore may replace part of a ledger.

create table if not exists named_webhook_event (
    id              bigint generated always as identity,
    destination     text not null,
    notification_id uuid not null,
    event_id        text not null,
    at              timestamptz not null,
    body            text not null,
    tries           integer not null default 0,
    due_at          timestamptz not null default now(),
    error           text
)
with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
create index if not exists named_webhook_event_of_notification on named_webhook_event (notification_id, destination, id);
create index if not exists named_webhook_event_due on named_webhook_event (destination, due_at);
create index if not exists named_webhook_event_new on named_webhook_event (destination, id) where tries = 0 and error is null;
alter table named_webhook_event replica identity full;
comment on table named_webhook_event is 'Like webhook_event, for each [events.webhooks.NAME].';
comment on column named_webhook_event.destination is 'webhook:NAME';

-- As in 0059, and covers the new table.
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
    update named_webhook_event set body = without_reason_text(body)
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
