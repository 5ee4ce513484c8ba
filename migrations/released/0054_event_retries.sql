-- Retries of single events, and the keys of quarantined messages. Idempotent, and without unique keys, because a restore
-- may replace part of a ledger.

-- Only the event sender writes this table, so these locks do not delay notifications.
alter table webhook_event add column if not exists error text;
comment on column webhook_event.error is
    'Why the last attempt of this event, or of an earlier one of its notification, failed. Earlier versions leave it null.';
create index if not exists webhook_event_new on webhook_event (id) where tries = 0 and error is null;

-- Separate from `event`, where they would block later events, and from `webhook_event`, which earlier versions post.
create table if not exists refused_event (
    id              bigint generated always as identity,
    notification_id uuid not null,
    event_id        text not null,
    routing_key     text not null,
    at              timestamptz not null,
    body            text not null,
    tries           integer not null default 1,
    due_at          timestamptz not null
);
create index if not exists refused_event_of_notification on refused_event (notification_id, id);
create index if not exists refused_event_due on refused_event (due_at, id);
alter table refused_event replica identity full;
comment on table refused_event is 'Events that a queue bound to the exchange refused. The other queues have received them.';
comment on column refused_event.due_at is 'infinity once the automatic retries are used up; -infinity after `nuncio events retry`.';

-- A column on `quarantine` would need an index, which cannot be built here on a large table.
create table if not exists quarantined_key (
    notification_id uuid not null,
    channel         text not null,
    -- These three identify the row of `quarantine`.
    queue           text not null,
    digest          bytea not null,
    reason          text not null,
    event_id        uuid not null
);
create index if not exists quarantined_key_of_notification on quarantined_key (notification_id);
create index if not exists quarantined_key_of_message on quarantined_key (digest);
alter table quarantined_key replica identity full;
comment on table quarantined_key is 'The notification id that a quarantined message would have had. Holds no keys.';

-- Removes personal data from an encoded event about a notification.
create or replace function erase_event_body(body text, new_key text, new_stream text) returns text
language sql immutable as $$
    select (jsonb_set(jsonb_set(jsonb_set(
        body::jsonb #- '{data,to}' #- '{data,reason_text}', '{data,metadata}', '{}', false),
        '{data,key}', to_jsonb(new_key), false),
        '{data,stream}', coalesce(to_jsonb(new_stream), 'null'), false))::text
$$;
