-- AMQP cannot show a message's delivery count without raising it, so it is tracked here: see src/intake/pick.rs.
create table if not exists queue_inspection (
    queue        text primary key,
    -- The highest delivery count among the messages that were left in the queue.
    deliveries   bigint not null,
    -- The last of those messages. Once it is in the ledger, workers have consumed them all.
    last_id      uuid,
    inspected_at timestamptz not null default now()
);
comment on table queue_inspection is 'How much of a queue''s delivery limit `nuncio quarantine take` has used.';
