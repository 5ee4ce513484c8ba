-- Rows that are inserted after a gap was recorded can be claimed while the earlier ones are being marked.
alter table gap add last_accepted_at timestamptz not null default 'infinity';
