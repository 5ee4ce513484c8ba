-- Receipts for which no row was found: the provider's id may be known a moment later, when the answer
-- to the request is written. Looked at again after as much time as has passed since they came, for a
-- day; then they only wait to be forgotten.
create table receipt (
    id              bigint generated always as identity primary key,
    -- The row that our reference names, where the provider gave it back.
    notification_id uuid,
    provider        text not null,
    provider_id     text,
    delivery        delivery not null,
    opted_out       boolean not null,
    at              timestamptz,
    said            text not null,
    received_at     timestamptz not null default now(),
    look_at         timestamptz default now() + interval '1 second',

    constraint receipt_names_a_message check (num_nonnulls(notification_id, provider_id) > 0)
);
create index receipt_look_at on receipt (look_at) where look_at is not null;
-- For retention: a few pages, however many strangers there are.
create index receipt_received on receipt using brin (received_at);
