-- The causes of failed deliveries, and how each route delivers. May run again.
-- The first two tables take the place of new columns, which would wait for a running backup.

create table if not exists receipt_cause (
    provider    text not null,
    -- receipt.notification_id, or else receipt.provider_id.
    message     text not null,
    cause       text not null,
    received_at timestamptz not null default now()
);
alter table receipt_cause replica identity full;
create index if not exists receipt_cause_of_message on receipt_cause (message);
comment on table receipt_cause is 'Causes of "undelivered" receipts that matched no notification when they arrived.';

create table if not exists reconcile_cause (
    run      uuid not null,
    identity text collate "C" not null,
    cause    text not null,
    primary key (run, identity, cause)
);
alter table reconcile_cause set unlogged;
comment on table reconcile_cause is 'Causes of the "undelivered" records in reconcile_record.';

create table if not exists route_profile (
    provider    text not null,
    -- A country, a well-known mailbox domain, or "other". So is failing_route.country from now on.
    destination text not null,
    -- See src/domain/health/route/mod.rs.
    record      jsonb not null,
    updated_at  timestamptz not null default now(),
    primary key (provider, destination)
);
comment on table route_profile is 'How promptly each route usually delivers, and whether it does now.';
