-- Which requests a budget has paid for. Empty unless a channel has a budget. May run again.
-- No foreign key to `entry`, which would have to be locked for it.
create table if not exists budget_charge (
    notification_id uuid not null,
    -- Which of its requests: `entry.sends`, which a replay does not change.
    sends           integer not null,
    -- The latest attempt that relies on the charge. No other may refund it.
    attempt         integer not null,
    -- When the request can no longer be replayed.
    until           timestamptz not null,

    primary key (notification_id, sends)
);
create index if not exists budget_charge_until on budget_charge (until);
comment on table budget_charge is 'Recent requests that were charged to a budget, so that their replays are free.';
