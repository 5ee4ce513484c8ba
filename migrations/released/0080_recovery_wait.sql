create table if not exists recovery_wait (
    notification_id uuid primary key,
    -- The row's values at the resolver's takeover. It waits, rather than being held, once it has one more check.
    attempt         integer not null,
    checks          integer not null,
    -- The other providers that its resend may use.
    spares          text[] not null,
    -- From its last request to the resend.
    delay           interval not null
);
comment on table recovery_wait is 'Notifications in doubt whose next resend comes sooner if a provider accepts messages again.';
