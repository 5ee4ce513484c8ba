-- What became of notifications, on its way to the application. Nobody writes here unless a start with `[events]` has put
-- triggers on the ledger's tables, which call the functions below: see migrations/long/events.sql. So the writes of
-- every version are seen. No content and no recipient is here; the rest is read when an event goes out. May run again, on a ledger of
-- which an older backup has replaced a part.

create table if not exists event (
    -- The order of the changes of one notification.
    id          bigint generated always as identity,
    -- 'exchange' or 'webhook': each has rows of its own, so neither waits for the other.
    destination text not null,
    at          timestamptz not null default now(),
    -- Of which notifications: of many, where one record says that they were accepted.
    ids         uuid[] not null,
    attempt     integer not null,
    -- The phase that they came to, or else what a receipt said, and when, by the provider's clock.
    -- Texts, since a restore drops the types of the ledger's columns.
    phase       text,
    settled_by  text,
    delivery    text,
    delivery_at timestamptz
)
-- 500 ids stay on the page. Rows live for a moment.
with (toast_tuple_target = 8160, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
alter table event alter ids set storage external;
-- No key here and below: a worker may have started before somebody restores a backup, whose rows must find their place.
create index if not exists event_waiting on event (destination, id);
alter table event replica identity full;

-- Events on their way to the webhook, one a row. Each is tried again by itself, and after those of the same notification
-- that are older.
create table if not exists webhook_event (
    id              bigint generated always as identity,
    notification_id uuid not null,
    event_id        text not null,
    -- When it happened.
    at              timestamptz not null,
    body            text not null,
    tries           integer not null default 0,
    due_at          timestamptz not null default now()
)
with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
create index if not exists webhook_event_of_notification on webhook_event (notification_id, id);
create index if not exists webhook_event_due on webhook_event (due_at);
alter table webhook_event replica identity full;

-- Which process sends to a destination, and until when nobody else does: with one at a time there is one order.
create table if not exists event_sender (
    destination text not null,
    owner       uuid not null,
    until       timestamptz not null
);
alter table event_sender replica identity full;

-- First attempts that were accepted, many in a row of `acceptance`.
create or replace function note_acceptance() returns trigger language plpgsql as $$
begin
    insert into event (destination, ids, attempt, phase, settled_by)
    values (tg_argv[0], new.ids, 1, 'sent', 'answer');
    return null;
end $$;

-- A row of `entry` that has come to rest, is parked, or has another delivery.
create or replace function note_change() returns trigger language plpgsql as $$
begin
    if new.phase not in ('queued', 'sending') and (tg_op = 'INSERT' or new.phase <> old.phase) then
        insert into event (destination, ids, attempt, phase, settled_by)
        values (tg_argv[0], array[new.id], new.attempt, new.phase, new.settled_by);
    end if;
    if tg_op = 'UPDATE' and new.delivery is not null and new.delivery is distinct from old.delivery then
        insert into event (destination, ids, attempt, delivery, delivery_at)
        values (tg_argv[0], array[new.id], new.attempt, new.delivery, new.delivery_at);
    end if;
    return null;
end $$;

-- They run with the rights of who owns them: a worker's may end at the tables that were there when it got them, and no
-- outcome may fail for want of a right to tell of it.
do $$ begin
    execute format('alter function note_acceptance() security definer set search_path = %I, pg_temp', current_schema);
    execute format('alter function note_change() security definer set search_path = %I, pg_temp', current_schema);
end $$;

comment on table event is 'What became of notifications, until the application was told. Empty without [events].';
comment on table webhook_event is 'Events that the webhook has not taken yet. One that is deleted here is not sent.';
comment on table event_sender is 'Which process sends events just now.';
