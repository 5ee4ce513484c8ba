-- Events on their way to the application.
--
-- Triggers on `entry` and `acceptance` record each change in `event`. They are created for each destination when a
-- process with `[events]` starts (crates/ledger/src/event/create_triggers.sql), because permanent ones would cost a
-- claim and its acceptance 8 to 10 % more CPU time. Opt-outs, replies and quarantined messages are recorded in
-- `recipient_event`. A destination's sender encodes the rows of both tables. Events that are retried singly then
-- move to `queued_event`: all those of a webhook, and those that the exchange refused.

-- Where events go. One process at a time sends to a destination, which keeps its events in order.
create table event_destination (
    destination text primary key,
    topics      text[] not null default '{}',
    is_enabled  boolean not null default false,
    owner       uuid,
    until       timestamptz,
    constraint event_destination_lease_is_whole check ((owner is null) = (until is null))
);
comment on table event_destination is
    'The exchange and the webhooks that receive events. Workers rebuild the rows from their configuration.';
comment on column event_destination.destination is 'exchange, webhook or webhook:NAME.';
comment on column event_destination.topics is 'The optional event topics that it receives.';
comment on column event_destination.is_enabled is
    'Whether its triggers were installed. Until then, no event is recorded for it.';
comment on column event_destination.owner is
    'The sender that holds the lease, which ends at `until`. Null if it was released.';

-- The destinations that receive an optional topic.
create function subscribed_destinations(of_topic text) returns setof text
    language sql stable as $$
    select destination from event_destination where is_enabled and of_topic = any(topics)
$$;

-- Changes that are not encoded yet. A row has no recipient or content: those are read when the event is sent. Each
-- destination has its own rows, so that none waits for another.
create table event (
    -- The order of the changes.
    id          bigint generated always as identity,
    destination text not null,
    at          timestamptz not null default now(),
    -- Several if the row records an `acceptance`.
    ids         uuid[] not null,
    attempt     integer not null,
    -- The new phase, or else the new delivery status and its time by the provider's clock.
    phase       text,
    settled_by  text,
    delivery    text,
    delivery_at timestamptz,
    -- With `at`, a restored row cannot collide with one of a new ledger.
    primary key (destination, id, at)
)
-- Keeps 500 ids on the page. Rows are deleted within moments, so the table needs frequent vacuums.
with (toast_tuple_target = 8160, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
alter table event alter ids set storage external;
comment on table event is 'Notification events that await delivery to the application. Empty without [events].';

-- The trigger function for a new row of `acceptance`. Like the next one, it runs with the owner's rights, so that
-- recording an outcome never fails for lack of a privilege on `event`.
create function note_acceptance() returns trigger
    language plpgsql security definer as $$
begin
    insert into event (destination, ids, attempt, phase, settled_by)
    values (tg_argv[0], new.ids, 1, 'sent', 'answer');
    return null;
end $$;
do $$ begin
    execute format('alter function note_acceptance() set search_path = %I, pg_temp', current_schema());
end $$;

-- The trigger function for a row of `entry` that has become final or parked, or has a new delivery status.
create function note_change() returns trigger
    language plpgsql security definer as $$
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
do $$ begin
    execute format('alter function note_change() set search_path = %I, pg_temp', current_schema());
end $$;

-- Events that describe no row of `entry`.
create table recipient_event (
    id          bigint generated always as identity,
    destination text not null,
    event_id    uuid not null,
    type        text not null,
    at          timestamptz not null default now(),
    -- What orders the events: the keyed hash of the suppression list, or the id that a quarantined message would have.
    recipient   bytea not null,
    data        jsonb not null,
    -- With `at`, a restored row cannot collide with one of a new ledger.
    primary key (destination, id, at)
);
comment on table recipient_event is
    'Events about suppressions, replies and quarantined messages, until they are sent to the application.';

-- Encoded events. Each is retried on its own, after the earlier events of its notification.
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
    -- The other indexes are partial, so only the key can serve a search for a notification's events. Otherwise a plan
    -- that was made for an empty queue could read a destination's whole backlog for each event.
    primary key (notification_id, destination, id, at),
    constraint queued_event_routing_key_is_for_exchange check ((routing_key is not null) = (destination = 'exchange')),
    constraint queued_event_request_is_due check (due_at is not null or not is_requested)
)
with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
create index queued_event_new on queued_event (destination, id) where tries = 0 and error is null;
create index queued_event_due on queued_event (destination, due_at, id) where due_at is not null;
create index queued_event_requested on queued_event (destination, id) where is_requested;
comment on table queued_event is
    'Encoded events that their destination has not accepted yet. The exchange has only those that a bound queue '
    'refused. Deleting a row discards the event.';
comment on column queued_event.id is 'The order of the events of one notification at one destination.';
comment on column queued_event.notification_id is 'For an event about a recipient, the start of the recipient''s hash.';
comment on column queued_event.event_id is 'The CloudEvent id, by which operators name the event.';
comment on column queued_event.at is
    'When the change happened. Part of the key, so that a restored row cannot collide with one of a new ledger.';
comment on column queued_event.due_at is
    'The earliest time of the next attempt. Null once the automatic retries are used up.';
comment on column queued_event.is_requested is
    'An operator has asked for the next attempt, which precedes the automatic retries.';
comment on column queued_event.error is
    'Why the last attempt of this event, or of an earlier one of its notification, failed.';
