-- State that resolvers share across processes and restarts. Idempotent, because a restore may replace part of a ledger.
create table if not exists lookup_failure (
    provider        text not null,
    -- The nil UUID stands for the provider's log as a whole.
    notification_id uuid not null,
    -- Seconds of failures since the last success. Long gaps between two look-ups count only in part.
    failing_for     float8 not null default 0,
    failed_at       timestamptz not null default now(),
    primary key (provider, notification_id)
);
comment on table lookup_failure is 'How long look-ups have been failing, per provider and per notification in doubt.';

create table if not exists resolver_progress (
    provider   text primary key,
    -- Exponentially decaying sums. Their quotient is the recent rate of all resolvers together.
    checked    float8 not null,
    seconds    float8 not null,
    updated_at timestamptz not null default now()
);
comment on table resolver_progress is 'How fast resolvers check the notifications in doubt at each provider.';
