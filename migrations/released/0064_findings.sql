-- Data for the health findings. May run again.

-- No unique key, with which restored rows could conflict. A provider may therefore have several rows.
create table if not exists rejected_receipts (
    provider text not null,
    -- Starts again after an hour without any.
    requests bigint not null,
    last_at  timestamptz not null default now()
);
alter table rejected_receipts replica identity full;
comment on table rejected_receipts is 'How many requests to each provider''s receipt URL failed authentication recently.';

-- Whether a row in `sending` is on the stuck list: its lease has ended, or its doubt is five minutes old, even if the
-- resolver is waiting before its next check. Inlined, like the functions of 0063.
create or replace function is_stuck(lease_ends timestamptz, doubt_since timestamptz) returns boolean
language sql stable parallel safe as $$ select lease_ends <= now() or doubt_since <= now() - interval '5 minutes' $$;
