-- Compares a provider's whole log with the ledger.
--
-- The `reconcile_` tables are the working state of runs in progress. They are unlogged: a database crash or a failover
-- empties all of them together, and the run starts again.

-- The reports of finished runs.
create table reconciliation (
    id                  uuid primary key,
    provider            text not null,
    is_continuous       boolean not null,
    finished_at         timestamptz not null default now(),
    -- Where the next continuous run starts its scan of `entry`.
    scan_from           timestamptz,
    report              json not null,
    discrepancies_from  timestamptz,
    discrepancies_until timestamptz
);
comment on table reconciliation is
    'Per provider: the last manual and continuous reconciliations, and earlier ones whose findings still apply.';
comment on column reconciliation.discrepancies_from is
    'The start of the period that has its discrepancies. Null if it has none, or a later run has covered them.';

-- Their findings.
create table reconciliation_finding (
    reconciliation_id uuid not null,
    number            integer not null,
    kind              text not null,
    notification_id   uuid,
    finding           json not null,
    primary key (reconciliation_id, number)
);
comment on table reconciliation_finding is 'The findings of a reconciliation, without recipients, keys or content.';

-- Lets a reconciliation recognize test messages, which have no notification.
create table test_message (
    id          uuid primary key default gen_random_uuid(),
    send_key    uuid not null,
    provider_id text,
    sent_at     timestamptz not null default now()
);
comment on table test_message is 'The requests of `nuncio check --send-to`, without recipients or content.';

-- The runs in progress.
create unlogged table reconcile_run (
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
comment on table reconcile_run is 'Reconciliations that are in progress or were interrupted.';

-- Sorts a recipient's notifications and records next to each other. The upper 20 bits are a hash of the recipient, too
-- short to identify anyone, and the lower 32 bits are a hash of the id.
create function reconcile_position(recipient text, id text) returns bigint
    language sql immutable parallel safe as $$
    select ((hashtextextended(coalesce(nullif(lower(recipient collate "C"), ''), id collate "C"), 0) & 1048575) << 32)
        | (hashtextextended(id collate "C", 0) & 4294967295)
$$;
comment on function reconcile_position(text, text) is
    'The order in which a reconciliation compares notifications and records.';

-- The ledger's side of the comparison.
create unlogged table reconcile_row (
    run             uuid not null,
    notification_id uuid not null,
    position        bigint not null,
    -- Null for the notifications of other providers.
    provider_id     text collate "C",
    primary key (run, position, notification_id)
);
create index reconcile_row_provider_id on reconcile_row (provider_id) where provider_id is not null;
-- Finds a row's position after an erasure has removed the recipient that determined it. It is on an expression so that
-- the planner cannot prefer a scan of the primary key, which looks cheap while the statistics say that the table is
-- empty.
create index reconcile_row_notification on reconcile_row (uuid_send(notification_id));
comment on table reconcile_row is 'The notifications that a reconciliation in progress compares.';

-- The provider's side.
create unlogged table reconcile_record (
    run          uuid not null,
    -- The provider's id, or a substitute. Records with the same identity are merged.
    identity     text collate "C" not null,
    position     bigint not null,
    has_id       boolean not null,
    is_rejected  boolean not null,
    reference    uuid,
    -- The notification that has its reference or id.
    owner        uuid,
    -- The recipient and the content are kept only for a record without an owner. `nuncio forget` erases them.
    recipient    text,
    content      text,
    sender       text,
    at           timestamptz not null,
    delivery     text,
    delivery_at  timestamptz not null,
    error_code   text,
    opted_out_at timestamptz,
    segments     integer,
    cost_micros  bigint,
    currency     text,
    cause        text,
    primary key (identity, run)
);
create index reconcile_record_position on reconcile_record (run, position);
comment on table reconcile_record is 'The provider''s log, as listed by a reconciliation in progress.';
comment on column reconcile_record.cause is
    'Why the message was undelivered. Of several causes, one that forbids a resend is kept.';
