-- The state of each provider that all workers share: circuit breakers, failover and rate limits.

-- The circuit breakers. An available provider has no row, unless it was throttled and has accepted nothing since.
create table closed_provider (
    provider      text primary key,
    cause         text not null,
    -- The status or the kind of failure, and never the provider's text. Two fixed values say that receipts or a run of
    -- refusals were the cause: see `RECEIPT_DETAIL` and `RUN_DETAIL`.
    detail        text not null,
    closed_since  timestamptz not null default now(),
    -- It gets no request before this time.
    opens_at      timestamptz not null,
    -- How often it became unavailable without an acceptance in between. The pause grows with it.
    times         integer not null,
    -- Until then, one worker makes the only request, to test whether it has recovered.
    probe_ends_at timestamptz,
    probed_at     timestamptz,
    constraint cause_is_known check (cause in ('account_refused', 'failing', 'throttled')),
    constraint closed_at_least_once check (times >= 1),
    constraint throttled_ones_open_by_themselves check (probe_ends_at is null or cause <> 'throttled')
);
comment on table closed_provider is 'Providers that are currently unavailable, with the reason.';
comment on column closed_provider.probed_at is
    'When its last probe began, which paces the early probes of latest_only.';

-- Tells a fault of the account from a fault of one message. Workers write a row up to once a second, so it is not part
-- of a table that claims read.
create table last_acceptance (
    provider         text primary key,
    -- `-infinity` if the provider has never accepted a request.
    requested_at     timestamptz not null,
    -- These five describe the latest run of failures. An acceptance after `failing_since` has ended it.
    failing_since    timestamptz,
    failed_at        timestamptz,
    failed_ids       uuid[],
    failure_cause    text,
    failure_code     text,
    -- Requests to its receipt URL that reached a process without a provider of that name.
    lost_callbacks   bigint,
    lost_callback_at timestamptz
);
comment on table last_acceptance is
    'The start time of each provider''s latest accepted request. Lags by up to a second.';

-- Evidence for attributing a refusal to the account or to the message.
create table refusal (
    notification_id uuid not null,
    provider        text not null,
    -- Equal for equal refusals. It is a hash, so that no response text is stored.
    signature       integer not null,
    names_account   boolean not null,
    first_at        timestamptz not null default now(),
    last_at         timestamptz not null default now(),
    -- How often the notification was refused again after the provider had accepted another one.
    strikes         integer not null default 0,
    -- When the provider accepted it after all.
    accepted_at     timestamptz,
    primary key (notification_id, provider)
);
create index refusal_recent on refusal (provider, signature, last_at);
create index refusal_accepted on refusal (provider, signature, accepted_at) where accepted_at is not null;
comment on table refusal is 'Recent refusals that may be about the account, per notification and provider.';

-- Runs of equal refusals that have tripped a circuit breaker.
create table refusal_run (
    provider   text not null,
    signature  integer not null,
    started_at timestamptz not null default now(),
    last_at    timestamptz not null default now(),
    primary key (provider, signature)
);
comment on table refusal_run is 'When a run of identical refusals first and last made a provider unavailable.';

create function run_members(of_provider text) returns table (channel text, fingerprint integer)
    language sql stable as $$
    select e.channel, content_fingerprint(e.content)
    from refusal_run run
    left join last_acceptance a using (provider)
    cross join lateral (
        select notification_id from refusal
        where provider = run.provider and signature = run.signature order by last_at desc limit 50
    ) r
    cross join lateral (select channel, content from entry where id = r.notification_id limit 1) e
    where run.provider = of_provider and run.last_at > coalesce(a.requested_at, '-infinity')
$$;
comment on function run_members(text) is 'The latest messages of the runs of refusals that no acceptance has ended.';

-- Providers whose receipts blame the account. Receipts write this while they hold other locks, so merging it into
-- another table would add a lock order.
create table account_refusal (
    provider   text primary key,
    refused_at timestamptz not null default now(),
    -- The notification whose resend `nuncio providers try` has released.
    probe      uuid
);
comment on table account_refusal is
    'Providers whose receipts blamed the account, and that have delivered no later message.';

-- Providers to which channels prefer a spare.
create table failing_provider (
    provider   text primary key,
    -- A `ProviderRecord`. Workers replace it by compare-and-set.
    record     jsonb not null,
    updated_at timestamptz not null default now()
);
comment on table failing_provider is 'Providers whose requests end in doubt, so that channels prefer a spare.';

-- The same for one channel and destination.
create table failing_route (
    channel       text not null,
    provider      text not null,
    -- A country, a well-known mailbox domain, or "other".
    country       text not null,
    -- Keyed hashes of the latest few recipients with such a receipt. A delivery empties it.
    recipients    bytea[] not null,
    last_at       timestamptz not null default now(),
    avoided_until timestamptz,
    primary key (channel, provider, country)
);
comment on table failing_route is
    'Where receipts show that a provider does not deliver, so that a channel prefers another.';

-- The usual delivery times, against which a delay is detected.
create table route_profile (
    provider    text not null,
    -- Like `failing_route.country`.
    destination text not null,
    record      jsonb not null,
    updated_at  timestamptz not null default now(),
    primary key (provider, destination)
);
comment on table route_profile is 'How promptly each route usually delivers, and whether it does now.';

-- Workers test the credentials of idle providers, and resolvers test an API while resends wait for it.
create table credentials_test (
    provider          text primary key,
    -- When a worker last claimed the test.
    tested_at         timestamptz not null default '-infinity',
    rejected_since    timestamptz,
    -- Why the vendor says that the account reaches no customer. Null if it does not.
    restriction       text,
    restricted_since  timestamptz,
    api_test_due_at   timestamptz,
    api_known_until   timestamptz,
    api_passes_needed integer,
    api_up_since      timestamptz
);
comment on table credentials_test is 'The last test of each provider''s credentials. It never affects routing.';
comment on column credentials_test.api_known_until is 'The last test of the API says nothing after this time.';
comment on column credentials_test.api_passes_needed is
    'The API counts as down until this many more tests pass in a row.';
comment on column credentials_test.api_up_since is 'When the first test passed after the last failed one.';

-- For providers with a configured `rate`. Unlogged, because a value is out of date within a second.
create unlogged table provider_pace (
    provider text primary key,
    free_at  timestamptz not null
);
comment on table provider_pace is 'How far ahead the capacity of each rate-limited provider is reserved.';

-- Rate limits that were learned from throttling. Unlogged, because a lost limit is learned again within seconds.
create unlogged table provider_limit (
    -- The provider's name, followed by `/log` for its log API.
    name         text primary key,
    -- Requests per second. Null while no limit is known.
    rate         float8,
    step         float8 not null default 0,
    peak         float8 not null default 0,
    congested    boolean not null default false,
    adjusted_at  timestamptz not null default now(),
    -- The start of the current sample, whose counts are summed over all processes.
    sampled_from timestamptz not null default now(),
    requests     integer not null,
    throttled    integer not null,
    served       integer not null,
    throttled_at timestamptz not null default now(),
    served_at    timestamptz not null default now(),
    paused_until timestamptz not null,
    -- The learned rate that is on trial, or was last confirmed. Null if the rate still needs a trial.
    tested_rate  float8,
    constraint rate_is_positive check (rate > 0)
);
comment on table provider_limit is 'The rate limits that workers have learned from throttled requests.';
