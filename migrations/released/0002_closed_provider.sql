-- Providers that no worker sends anything to for now, and why. An open one has no row, but for one
-- that was throttled and has taken nothing since.

create table closed_provider (
    provider       text primary key,
    cause          text not null,
    -- The status or the kind of failure that closed it; never the provider's words.
    detail         text not null,
    closed_since   timestamptz not null default now(),
    -- Not before this.
    opens_at       timestamptz not null,
    -- How often it was closed without taking a message in between: the pauses grow with it.
    times          integer not null,
    -- Until when one worker has the only request that may be made, to find out whether it is well.
    probe_ends_at  timestamptz,

    constraint cause_is_known check (cause in ('account_refused', 'failing', 'throttled')),
    constraint closed_at_least_once check (times >= 1),
    constraint throttled_ones_open_by_themselves check (probe_ends_at is null or cause <> 'throttled')
);
