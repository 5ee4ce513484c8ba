-- The resolvers' last listing of each provider's log: see src/resolver/listing.rs.
alter table resolver_progress
    add column if not exists listed_due_by timestamptz,
    add column if not exists lookups_held_until timestamptz;
comment on column resolver_progress.listed_due_by is 'No listing is started for rows that were due by this time.';
comment on column resolver_progress.lookups_held_until is 'Set while a listing is in progress that lookups wait for.';
