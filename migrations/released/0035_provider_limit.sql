-- Unlogged: a lost limit is learned again within seconds. Idempotent, because a restore may replace part of a ledger.
create unlogged table if not exists provider_limit (
    -- The provider's name, followed by '/log' for its log API.
    name         text primary key,

    -- The rate controller. `rate` is in requests per second, and null while no limit is known.
    rate         float8,
    step         float8 not null default 0,
    peak         float8 not null default 0,
    congested    boolean not null default false,
    adjusted_at  timestamptz not null default now(),

    -- The current sample, summed over all processes.
    sampled_from timestamptz not null default now(),
    requests     integer not null,
    throttled    integer not null,
    served       integer not null,

    throttled_at timestamptz not null default now(),
    served_at    timestamptz not null default now(),
    paused_until timestamptz not null,

    constraint rate_is_positive check (rate > 0)
);

comment on table provider_limit is 'The rate limits that workers have learned from throttled requests.';
