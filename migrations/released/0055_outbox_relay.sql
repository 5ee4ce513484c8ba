-- One row per outbox and process that relays it. It has no key, so that a restore cannot conflict with it. May run again.
create table if not exists outbox_relay (
    outbox         text not null,
    -- process.id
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
    failing_since  timestamptz
)
with (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
alter table outbox_relay replica identity full;
comment on table outbox_relay is 'Which process reads each outbox, and what its relays report. Rows expire after an hour.';
