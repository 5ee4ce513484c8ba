-- Messages with several recipients, and messages from SMTP. Each recipient has a notification of its own: a copy.
-- Idempotent, and without unique keys, because a restore may replace part of a ledger.

-- Written in the transaction that inserts the copies.
create table if not exists message_copy (
    notification_id uuid not null,
    -- The id that the message's key yields. Only the first copy of a list has it as its own.
    message_id      uuid not null,
    message_key     text collate "C" not null,
    position        integer not null,
    -- A keyed hash of the whole list. Null for SMTP, whose recipients are independent.
    recipients      bytea,
    -- Keyed hashes of the addresses in the copy's To and Cc, by which `nuncio forget` finds it.
    shown           text[],
    -- The fingerprint of the key that made these hashes, and the key of a copy from SMTP.
    list_key        bytea not null,
    stored_at       timestamptz not null default now()
);
alter table message_copy replica identity full;
create index if not exists message_copy_of_notification on message_copy (notification_id);
create index if not exists message_copy_of_message on message_copy (message_id, list_key);
create index if not exists message_copy_shown on message_copy using gin (shown) where shown is not null;
create index if not exists message_copy_shown_key on message_copy (list_key) where shown is not null;
create index if not exists message_copy_key on message_copy (message_key);
create index if not exists message_copy_stored on message_copy (stored_at);
comment on table message_copy is 'Which notifications are copies of one email, and the key of that message.';

-- Orders a cancellation ahead of a message (exclusive) and the insertion of its copies (shared), which need not collide
-- on any id. Messages share 64 locks, which are taken in order and held until the transaction ends.
create or replace function lock_messages(ids uuid[], is_exclusive boolean) returns void language plpgsql as $$
declare
    bucket integer;
begin
    for bucket in select distinct get_byte(uuid_send(id), 0) % 64 from unnest(ids) id order by 1 loop
        if is_exclusive then
            perform pg_advisory_xact_lock(4850270, bucket);
        else
            perform pg_advisory_xact_lock_shared(4850270, bucket);
        end if;
    end loop;
end $$;

-- Replaces the message's key in an encoded event, and the notification's own unless `new_key` is null.
create or replace function redact_event_keys(body text, new_message_key text, new_key text) returns text
language sql immutable as $$
    select jsonb_set(
        jsonb_set(body::jsonb, '{data,message_key}', to_jsonb(new_message_key), false),
        '{data,key}', coalesce(to_jsonb(new_key), body::jsonb #> '{data,key}', 'null'), false)::text
$$;
