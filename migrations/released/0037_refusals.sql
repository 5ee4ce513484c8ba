-- Evidence for attributing a refusal to the account or the message: see src/domain/attribution.rs.
-- No foreign key to `entry`, which would have to be locked for it. Retention deletes old rows.
create table if not exists refusal (
    notification_id uuid not null,
    provider        text not null,
    -- Equal for equal refusals. A hash, so that no response text is stored.
    signature       integer not null,
    names_account   boolean not null,
    first_at        timestamptz not null default now(),
    last_at         timestamptz not null default now(),
    -- How often it was refused again after the provider had accepted another message.
    strikes         integer not null default 0,
    -- When the provider accepted it after all.
    accepted_at     timestamptz,

    primary key (notification_id, provider)
);
create index if not exists refusal_recent on refusal (provider, signature, last_at);
create index if not exists refusal_accepted on refusal (provider, signature, accepted_at) where accepted_at is not null;
comment on table refusal is 'Recent refusals that may be about the account, per notification and provider.';

create table if not exists refusal_run (
    provider   text not null,
    signature  integer not null,
    started_at timestamptz not null default now(),
    last_at    timestamptz not null default now(),

    primary key (provider, signature)
);
comment on table refusal_run is 'When a run of equal refusals first and last made a provider unavailable.';

create table if not exists last_acceptance (
    provider     text primary key,
    requested_at timestamptz not null
);
comment on table last_acceptance is 'When the latest request that a provider accepted began. Up to a second behind.';

create or replace function content_fingerprint(content bytea) returns integer
language sql immutable strict parallel safe as $$
    select hashtext(translate(split_part(encode(substring(content for 256), 'escape'), '","', 1), '0123456789', ''))
$$;
comment on function content_fingerprint is 'Equal for messages whose text begins alike, digits aside.';

create or replace function run_members(of_provider text) returns table (channel text, fingerprint integer)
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
comment on function run_members is 'The latest messages of the runs of refusals that no acceptance has ended.';
