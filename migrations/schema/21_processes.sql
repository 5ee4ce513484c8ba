-- The running processes, and the ledger's version.

-- One row for each start of `nuncio run`. It is renewed every few seconds, and deleted an hour after that stops.
create table process (
    -- The tokens of its claims begin with this.
    id             text primary key,
    host           text not null,
    pid            bigint not null,
    version        text not null,
    -- Separated by commas.
    roles          text not null,
    started_at     timestamptz not null,
    seen_at        timestamptz not null default now(),
    -- Set if it shut down cleanly.
    stopped_at     timestamptz,
    -- Its claims whose lease ended before it recorded an outcome.
    lost_claims    bigint not null default 0,
    schema_version bigint,
    tzdata_version text,
    tasks          text[],
    failing_logins text[]
)
-- There are few rows, and they are updated constantly.
with (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
comment on table process is 'nuncio processes: where they run, when they were last seen, and how they exited.';
comment on column process.schema_version is
    'The last migration that the process knows. Null for versions before this column.';
comment on column process.tzdata_version is
    'The release of the IANA time zone data that the process uses. Null for versions before this column.';
comment on column process.tasks is
    'The housekeeping that it is configured for. Of the running processes that list a task, the oldest runs it.';
comment on column process.failing_logins is
    'The sections of its configuration whose URL file has a new login that keeps failing its test.';

-- One row for each outbox and process that relays it.
create table outbox_relay (
    outbox         text not null,
    process        text not null,
    -- Relays with the same scope see the same rows, and elect one reader.
    scope          text not null,
    -- The reader is the relay that has been eligible the longest. Null while it is failing or stuck.
    eligible_since timestamptz,
    seen_at        timestamptz not null,
    poll_seconds   float8 not null,
    -- Null while the table cannot be inspected.
    waiting        bigint,
    oldest_seconds float8,
    -- Row-level security may hide some rows.
    is_restricted  boolean not null,
    error          text,
    failing_since  timestamptz,
    primary key (outbox, process)
)
with (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
comment on table outbox_relay is
    'Which process reads each outbox, and what its relays report. Rows expire after an hour.';

-- The ledger's version. A release refuses to start if this table has a version that it does not know, unless
-- `oldest_schema` admits it. A version below 125 can only come from an old dump that was restored over the ledger.
create table _sqlx_migrations (
    version        bigint not null,
    description    text not null,
    installed_on   timestamptz not null default now(),
    success        boolean not null,
    checksum       bytea not null,
    execution_time bigint not null,
    oldest_schema  bigint,
    primary key (version, installed_on)
);
comment on table _sqlx_migrations is 'The migrations that have been applied, from 125 on.';
comment on column _sqlx_migrations.oldest_schema is
    'A program may run if it knows at least this migration. If null, it must know the migration of this row.';

-- Without this name, `nuncio check` of releases up to 0.10.0 would pass and advise `nuncio migrate`. The view also
-- keeps `pg_restore --clean` from dropping the table, and with it the proof that the dump is older than the ledger.
create view nuncio_migration as select version, checksum, success, oldest_schema from _sqlx_migrations;
comment on view nuncio_migration is
    'The ledger''s _sqlx_migrations, under a name that no other application on the search path uses.';
