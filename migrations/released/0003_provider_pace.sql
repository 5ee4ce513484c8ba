-- Until when the time of a provider with a rate is given away, to all workers together. Not logged:
-- a value is out of date within a second, and a server that has lost it begins with the present.
create unlogged table provider_pace (
    provider text primary key,
    free_at  timestamptz not null
);
