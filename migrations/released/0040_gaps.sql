-- What a gap does to rows, and changes of server that left no gap. Idempotent, because a restore may replace part of
-- a ledger.
--
-- entry.doubt_generation = 0 records that a row may have been sent in a gap: through any provider, under any send key,
-- at any time. It is below every generation, so older workers also accept no proof of absence for such a row.

-- Which rows an operator has declared unaffected: 'all', or the 'scheduled' ones.
alter table gap add column if not exists released text;

-- No foreign key to `entry`, which would have to be locked for it. Retention deletes old rows.
create table if not exists gap_row (
    notification_id uuid primary key,
    -- The start of the first gap that affected it.
    since           timestamptz not null,
    -- It was not due, so only a lost `reschedule` could have sent it.
    scheduled       boolean not null,
    -- As the gap set it on the entry. A later request, by a worker of any version, changes the entry's.
    last_request_at timestamptz not null
);
comment on table gap_row is 'Notifications that were neither claimed nor in doubt before a gap, and can be released.';

create or replace function gap_candidates(until timestamptz) returns table (id uuid, channel text)
language sql stable as $$
    select id, channel from (
        select id, channel, accepted_at, due_at from open_notification
        -- A row that waits for a retry cannot be rescheduled.
        where phase <> 'queued' or due_at <= until or sends = 0
        union all
        select id, channel, accepted_at, due_at from entry where waits_since is not null and phase = 'queued'
    ) open
    -- The margin covers rows written after the last heartbeat by a clock that was ahead.
    where due_at <= until or accepted_at <= until + interval '5 seconds'
$$;
comment on function gap_candidates is 'The notifications that may have been sent in a gap that ends at this time.';

create table if not exists switchover (
    -- The last heartbeat from before it. A worker that remembers a later one records a gap after all.
    identity     text not null,
    heartbeat_at timestamptz not null,
    noticed_at   timestamptz not null default now()
);
alter table switchover replica identity full;
comment on table switchover is 'Promotions and server upgrades for which no gap was recorded.';

create table if not exists orphaned_marker (
    name text not null
);
alter table orphaned_marker replica identity full;
comment on table orphaned_marker is 'Session markers of servers whose shutdown this database did not record.';
