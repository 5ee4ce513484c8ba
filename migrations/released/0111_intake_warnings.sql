-- What workers have observed for the findings `repeated_messages` and `foreign_consumers`. May run again.

alter table monitored_channel
    -- The latest time that one recipient was sent the same message too often: the last copy, and the number of copies.
    add column if not exists repeated_id uuid,
    add column if not exists repeated_at timestamptz,
    add column if not exists repeated_copies bigint,
    -- The latest period in which the channel's queue had more consumers than there were workers.
    add column if not exists foreign_consumers_since timestamptz,
    add column if not exists foreign_consumers_seen_at timestamptz;
