-- Lets a reconciliation recognize the messages of `nuncio check --send-to`. May run again.

create table if not exists test_message (
    id          uuid primary key default gen_random_uuid(),
    send_key    uuid not null,
    provider_id text,
    sent_at     timestamptz not null default now()
);
comment on table test_message is 'The requests of `nuncio check --send-to`, without recipients or content.';
