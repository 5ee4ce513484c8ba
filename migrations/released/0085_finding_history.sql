-- The history of findings (src/domain/health/history.rs), and pruning by `nuncio run`. May run again. No unique keys,
-- with which restored rows could conflict.

create table if not exists finding (
    id            uuid not null,
    code          text not null,
    channel       text,
    provider      text,
    country       text,
    outbox        text,
    -- What an evaluation must have read to end it.
    sources       text[] not null,
    is_critical   boolean not null,
    was_critical  boolean not null,
    -- The highest count, and the total at that time.
    count         bigint not null,
    total         bigint not null,
    counted_since timestamptz,
    began_at      timestamptz not null,
    -- False until it has lasted long enough to be reported.
    is_confirmed  boolean not null,
    checked_at    timestamptz not null,
    milder_since  timestamptz,
    absent_since  timestamptz,
    ended_at      timestamptz
);
create index if not exists finding_id on finding (id);
create index if not exists finding_ended on finding (ended_at);
alter table finding replica identity full;
comment on table finding is 'When each finding began and ended. It has no keys, recipients or content.';

create table if not exists finding_change (
    finding_id     uuid not null,
    event          text not null,
    at             timestamptz not null,
    -- The finding after the change.
    is_critical    boolean not null,
    was_critical   boolean not null,
    count          bigint not null,
    total          bigint not null,
    -- Null once the webhook of `[alerts]` has accepted it.
    alert_due_at   timestamptz default now(),
    alert_attempts integer not null default 0
);
create index if not exists finding_change_finding on finding_change (finding_id, at);
create index if not exists finding_change_unposted on finding_change (at) where alert_due_at is not null;
alter table finding_change replica identity full;
comment on table finding_change is 'Each beginning, change of level and end of a finding, and the state of its alert.';

create table if not exists monitored_channel (
    channel      text not null,
    keep         interval not null,
    evaluated_at timestamptz not null default now()
) with (fillfactor = 20);
alter table monitored_channel replica identity full;
comment on table monitored_channel is 'When a process with this channel and retention.keep last evaluated its health.';

create table if not exists prune_schedule (
    started_at  timestamptz not null default now(),
    finished_at timestamptz not null default now()
);
alter table prune_schedule replica identity full;
comment on table prune_schedule is 'The last pass of retention.prune_every, or when that was first set.';
