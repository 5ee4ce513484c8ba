-- How much is kept of each kind of bad message, so that a producer that errs a thousand times a second does not fill
-- the disk. May run again, on a ledger of which an older backup has replaced a part.
create table if not exists quarantine_kept (
    queue      text not null,
    reason     text not null,
    -- Bodies, and what the rows take, since they were last counted. What was let go since then is still in it.
    bytes      bigint not null,
    counted_at timestamptz not null default now(),
    primary key (queue, reason)
);
comment on table quarantine_kept is
    'How many bytes the quarantined messages of a queue and reason take, at most.';
