-- Providers whose requests have lately ended in doubt: see src/domain/send/avoidance.rs.
create table if not exists failing_provider (
    provider   text primary key,
    -- A `ProviderRecord`. Workers replace it by compare-and-set.
    record     jsonb not null,
    updated_at timestamptz not null default now()
);
comment on table failing_provider is 'Providers whose requests end in doubt, so that channels prefer a spare.';

create table if not exists pinned_resend (
    notification_id uuid primary key
);
comment on table pinned_resend is
    'Notifications in doubt that a provider has refused, as for an opt-out or fraud. No spare may resend them.';
