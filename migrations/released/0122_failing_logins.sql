alter table process add column if not exists failing_logins text[];
comment on column process.failing_logins is 'The sections of its configuration whose URL file has a new login that keeps failing its test.';
