-- The resolver's deadline for each resend, and its tests of an API while resends wait. May run again.

alter table recovery_wait
    add column if not exists deadline timestamptz,
    add column if not exists has_resend boolean,
    add column if not exists awaits_api boolean,
    add column if not exists api_up_since timestamptz;

comment on table recovery_wait is 'Notifications in doubt that wait for a resend: its deadline, and what brings it forward.';
comment on column recovery_wait.deadline is 'Infinity if the resend has no deadline. Null if an earlier release wrote the row.';
comment on column recovery_wait.awaits_api is 'The return of the provider''s API ends the wait.';
comment on column recovery_wait.api_up_since is 'The last return of the API that the resolver has considered.';

alter table credentials_test
    add column if not exists api_test_due_at timestamptz,
    add column if not exists api_known_until timestamptz,
    add column if not exists api_passes_needed integer,
    add column if not exists api_up_since timestamptz;

comment on column credentials_test.api_known_until is 'The last test of the API says nothing after this time.';
comment on column credentials_test.api_passes_needed is 'The API counts as down until this many more tests pass in a row.';
comment on column credentials_test.api_up_since is 'When the first test passed after the last failed one.';
