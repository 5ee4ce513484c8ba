-- Receipts by which a provider cannot deliver a channel's SMS to a country: see src/domain/send/route.rs.
create table if not exists failing_route (
    channel       text not null,
    provider      text not null,
    country       text not null,
    -- Keyed hashes of the latest few recipients with such a receipt. A delivery empties it.
    recipients    bytea[] not null,
    last_at       timestamptz not null default now(),
    avoided_until timestamptz,

    primary key (channel, provider, country)
);
comment on table failing_route is 'Where receipts show that a provider does not deliver, so that a channel prefers another.';
