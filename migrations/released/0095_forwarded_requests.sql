alter table process add column if not exists forwarded_at timestamptz;
comment on column process.forwarded_at is 'When its HTTP API, without tokens, last served a request that came through a proxy.';
