-- Workers test the credentials of idle providers: see docs/operations/health.md. May run again. No unique key, with
-- which restored rows could conflict: writers change all rows of a provider.

create table if not exists credentials_test (
    provider       text not null,
    -- When a worker last claimed the test.
    tested_at      timestamptz not null default '-infinity',
    rejected_since timestamptz
);
alter table credentials_test replica identity full;
comment on table credentials_test is 'The last test of each provider''s credentials. It never affects routing.';
