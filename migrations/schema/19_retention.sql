-- Pruning of old notifications.

-- How far back notifications may have been pruned. `prune` writes the horizon before it deletes anything. Until then
-- there is no row.
create table forgotten (
    before  timestamptz not null,
    one_row boolean primary key default true,
    constraint there_is_one_row check (one_row)
);
comment on table forgotten is 'The retention horizon: earlier notifications may have been pruned.';

-- When workers last pruned. Not part of `forgotten`, where a new worker's row would block the horizon of a restored
-- backup.
create table prune_schedule (
    started_at  timestamptz not null default now(),
    finished_at timestamptz not null default now(),
    one_row     boolean primary key default true,
    constraint prune_schedule_one_row_check check (one_row)
);
comment on table prune_schedule is 'The last pass of retention.prune_every, or when that was first set.';
