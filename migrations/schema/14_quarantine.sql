-- Incoming messages that could not become notifications.

-- The same message on the same queue for the same reason is one row, so redeliveries do not fill the table.
create table quarantine (
    id                    bigint generated always as identity primary key,
    queue                 text not null,
    reason                text not null,
    detail                text not null,
    body                  bytea not null,
    body_size             bigint not null,
    body_sha256           bytea not null,
    -- These five are the broker's properties that can give a message its key or its age.
    message_id            text,
    content_type          text,
    event_source          text,
    event_id              text,
    occurred_at           timestamptz,
    -- The SHA-256 of the body's hash, the first four of those properties, and an event's routing key, attributes and
    -- headers. Two messages may have equal bodies, and differ only in their ids.
    digest                bytea not null,
    first_at              timestamptz not null default now(),
    last_at               timestamptz not null default now(),
    seen                  bigint not null default 1,
    state                 text not null default 'held',
    person                integer,
    is_erasable           boolean not null default true,
    routing_key           text,
    attributes            text,
    headers               text,
    recipients            text,
    detail_without_hashes text,
    unique (queue, digest, reason),
    constraint seen_at_least_once check (seen >= 1),
    constraint hashes_are_sha256 check (octet_length(body_sha256) = 32 and octet_length(digest) = 32),
    constraint event_is_whole check ((event_source is null) = (event_id is null)),
    constraint state_is_known check (state in ('held', 'released', 'dropped')),
    constraint only_held_ones_keep_bytes check (state = 'held' or body = ''),
    constraint origin_is_whole check (num_nulls(routing_key, attributes, recipients) = 0
        or num_nonnulls(routing_key, attributes, headers, recipients) = 0),
    constraint only_held_ones_keep_origin check (state = 'held' or routing_key is null)
);
comment on table quarantine is 'Incoming messages that could not become notifications, with the reason.';
comment on column quarantine.body is
    'Empty if the message was too large, or has been released, dropped or erased by keep_content.';
comment on column quarantine.seen is 'The number of times that the message was received.';
comment on column quarantine.state is 'held, released or dropped. Returns to held if the message is received again.';
comment on column quarantine.person is
    'A 16-bit fingerprint of the recipient. Null if nobody is missing a message, or if an earlier release wrote the '
    'row.';
comment on column quarantine.is_erasable is
    'Whether keep_content may erase the body. False if it last arrived under release 0.10.0 or earlier, or was found '
    'to have its own times.';
comment on column quarantine.routing_key is
    'With attributes and headers, what rules see of a held event besides its body. Null for another message, and once '
    'the body is deleted.';
comment on column quarantine.attributes is 'The event''s CloudEvents attributes, as JSON.';
comment on column quarantine.headers is 'The event''s headers, as JSON. Null if there are none.';
comment on column quarantine.recipients is 'The recipients that the rules found in the event, one per line.';
comment on column quarantine.detail_without_hashes is
    'For a key conflict, the detail that is shown while content is hidden: a hash of a short code could be reversed.';

-- Who released or dropped a message, and why.
create table quarantine_history (
    id            bigint generated always as identity primary key,
    quarantine_id bigint not null references quarantine on delete cascade,
    at            timestamptz not null default clock_timestamp(),
    actor         text not null,
    event         text not null,
    detail        text not null
);
create index history_of_quarantined on quarantine_history (quarantine_id, id);
comment on table quarantine_history is 'Operators'' actions on quarantined messages.';

-- Lets a producer find a quarantined message by its key.
create table quarantined_key (
    notification_id uuid not null,
    channel         text not null,
    -- These three identify the row of `quarantine`.
    queue           text not null,
    digest          bytea not null,
    reason          text not null,
    event_id        uuid not null,
    primary key (digest, event_id)
);
create index quarantined_key_of_notification on quarantined_key (notification_id);
comment on table quarantined_key is 'The notification id that a quarantined message would have had. Holds no keys.';

-- Keeps a producer that sends thousands of bad messages from filling the disk.
create table quarantine_kept (
    queue      text not null,
    reason     text not null,
    -- The bodies and rows since they were last counted, including those that were released or dropped since.
    bytes      bigint not null,
    counted_at timestamptz not null default now(),
    primary key (queue, reason)
);
comment on table quarantine_kept is 'An upper bound on the bytes in quarantine, per queue and reason.';

-- AMQP cannot show a message's delivery count without raising it, so the count is tracked here.
create table queue_inspection (
    queue        text primary key,
    -- The highest delivery count among the messages that were left in the queue.
    deliveries   bigint not null,
    -- The last of those messages. Once it is in the ledger, workers have consumed them all.
    last_id      uuid,
    inspected_at timestamptz not null default now()
);
comment on table queue_inspection is 'How much of a queue''s delivery limit `nuncio quarantine take` has used.';
