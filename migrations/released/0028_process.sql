-- The processes of `nuncio run`, one row a start. Each is seen every few seconds; who was not for an hour has no row. No
-- key, and may run again: see `pause`.
create table if not exists process (
    -- With this the tokens of its claims begin.
    id          text not null,
    host        text not null,
    pid         bigint not null,
    version     text not null,
    -- Separated by commas.
    roles       text not null,
    started_at  timestamptz not null,
    seen_at     timestamptz not null default now(),
    -- It ended as it was told to.
    stopped_at  timestamptz,
    -- Claims whose lease ended before it said what became of them.
    lost_claims bigint not null default 0
)
-- Rows are written all the time, and few.
with (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
alter table process replica identity full;
comment on table process is 'Processes of nuncio: where they run, when they were last seen, and how they ended.';
