-- Delivery receipts from providers.

-- A receipt can arrive before the response that has its provider id is recorded. It waits here, and is matched again at
-- doubling intervals for a day.
create table receipt (
    id              bigint generated always as identity primary key,
    -- From our reference, if the provider returned it.
    notification_id uuid,
    provider        text not null,
    provider_id     text,
    delivery        delivery not null,
    opted_out       boolean not null,
    -- By the provider's clock.
    at              timestamptz,
    -- The provider's text.
    said            text not null,
    received_at     timestamptz not null default now(),
    -- When it is next matched. Null once it only waits to be pruned.
    look_at         timestamptz default now() + interval '1 second',
    error_code      text,
    cause           text,
    blames_account  boolean not null default false,
    constraint receipt_names_a_message check (num_nonnulls(notification_id, provider_id) > 0)
);
create index receipt_look_at on receipt (look_at) where look_at is not null;
-- For retention. It stays small even if the account has many messages of other applications.
create index receipt_received on receipt using brin (received_at);
create index receipt_with_cause on receipt (coalesce(notification_id::text, provider_id)) where cause is not null;
comment on table receipt is 'Receipts that match no notification yet. For matched receipts, see notification.delivery.';
comment on column receipt.cause is
    'Why the message was undelivered, according to the error code. Null for another status.';
comment on column receipt.blames_account is 'Whether the provider dropped the message because of the account.';

-- What each notification's receipts reported, for searches and decisions.
create table receipt_code (
    notification_id uuid not null,
    provider        text not null,
    delivery        text not null,
    opted_out       boolean not null,
    -- The `result` label of `nuncio_receipts_total`.
    result          text not null,
    at              timestamptz not null default now(),
    primary key (notification_id, provider, delivery, opted_out, result)
);
-- Lists what did not arrive. An index of `entry` would make every receipt write all of that row's indexes.
create index receipt_code_delivery on receipt_code (delivery, at);
comment on table receipt_code is 'What the receipts in "history" reported, as codes. Holds no provider text.';
comment on column receipt_code.at is 'When the first such receipt arrived. An operator''s resend starts afresh.';

-- When receipts could arrive. A missing receipt means something only if nuncio was listening.
create table receipt_uptime (
    provider        text primary key,
    since           timestamptz not null default now(),
    until           timestamptz not null default now(),
    last_receipt_at timestamptz
)
with (fillfactor = 10);
comment on table receipt_uptime is 'The latest period in which nuncio could take all receipts of a provider.';

-- Reveals a wrong secret for receipts.
create table rejected_receipts (
    provider text primary key,
    -- The count starts again after an hour without such a request.
    requests bigint not null,
    last_at  timestamptz not null default now()
);
comment on table rejected_receipts is
    'How many requests to each provider''s receipt URL failed authentication recently.';
