-- A decision from a proof file also records refusals, opt-outs and failed deliveries. May run again.

alter table decided add column if not exists logged_failure text;
comment on column decided.logged_failure is
    'The failure that the provider''s export or listing reports, as JSON: its status, code and time. No recipient or content.';
