-- Reconciliation of a provider's whole log. Idempotent, because a restore may replace part of a ledger. All keys are
-- random, so restored rows conflict with none.

create table if not exists reconciliation (
    id            uuid primary key,
    provider      text not null,
    is_continuous boolean not null,
    finished_at   timestamptz not null default now(),
    -- Where the next continuous run starts its scan of `entry`.
    scan_from     timestamptz,
    report        json not null
);
comment on table reconciliation is
    'Per provider: the last manual and continuous reconciliations, and the last that found a broken guarantee.';

create table if not exists reconciliation_finding (
    reconciliation_id uuid not null,
    number            integer not null,
    kind              text not null,
    notification_id   uuid,
    finding           json not null,
    primary key (reconciliation_id, number)
);
comment on table reconciliation_finding is 'The findings of a reconciliation, without recipients, keys or content.';

-- The remaining tables are the working state of runs in progress. They are unlogged: a database crash or a failover
-- empties all three together, and the run starts again.

create table if not exists reconcile_run (
    id         uuid primary key,
    provider   text not null,
    -- A run with the same name resumes this one.
    name       text not null,
    -- The fencing token of the process that works on it.
    owner      uuid not null,
    lease_ends timestamptz not null,
    started_at timestamptz not null default now(),
    checkpoint json not null
);
alter table reconcile_run set unlogged;
comment on table reconcile_run is 'Reconciliations that are in progress or were interrupted.';

-- Sorts a recipient's notifications and records next to each other. The upper 20 bits are a hash of the recipient, too
-- short to identify one, and the lower 32 are a hash of the id.
create or replace function reconcile_position(recipient text, id text) returns bigint
language sql immutable parallel safe as $$
    select ((hashtextextended(coalesce(nullif(lower(recipient collate "C"), ''), id collate "C"), 0) & 1048575) << 32)
        | (hashtextextended(id collate "C", 0) & 4294967295)
$$;
comment on function reconcile_position is 'The order in which a reconciliation compares notifications and records.';

create table if not exists reconcile_row (
    run             uuid not null,
    notification_id uuid not null,
    position        bigint not null,
    -- Null for notifications of other providers.
    provider_id     text collate "C",
    primary key (run, position, notification_id)
);
create index if not exists reconcile_row_provider_id on reconcile_row (provider_id) where provider_id is not null;
alter table reconcile_row set unlogged;
comment on table reconcile_row is 'The notifications that a reconciliation in progress compares.';

create table if not exists reconcile_record (
    run          uuid not null,
    -- The provider's id, or a substitute. Records with the same identity are merged.
    identity     text collate "C" not null,
    position     bigint not null,
    has_id       boolean not null,
    is_rejected  boolean not null,
    reference    uuid,
    -- The notification that has its reference or id.
    owner        uuid,
    -- These two are kept only without an owner. `nuncio forget` erases them.
    recipient    text,
    content      text,
    sender       text,
    at           timestamptz not null,
    -- Not the enum, which the restore of an older backup must be able to drop.
    delivery     text,
    delivery_at  timestamptz not null,
    error_code   text,
    opted_out_at timestamptz,
    segments     integer,
    cost_micros  bigint,
    currency     text,
    primary key (identity, run)
);
create index if not exists reconcile_record_position on reconcile_record (run, position);
alter table reconcile_record set unlogged;
comment on table reconcile_record is 'The provider''s log, as listed by a reconciliation in progress.';
