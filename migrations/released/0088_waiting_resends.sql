-- What a delivery resend waits for, and when the timer rests. May run again. Earlier releases leave the new columns null.

alter table provider_request
    -- Its receipt blamed the account, so the same provider may take the resend.
    add column if not exists blames_account boolean,
    -- Only for a delivery resend: whether its provider takes receipts, and what it has waited for since when.
    add column if not exists expects_receipt boolean,
    add column if not exists wait text,
    add column if not exists waiting_since timestamptz;
create index if not exists provider_request_unreported on provider_request (provider, requested_at)
    where resend_reason = 'late' and expects_receipt and delivery is null;

alter table receipt_cause add column if not exists blames_account boolean;
alter table receipt_uptime add column if not exists last_receipt_at timestamptz;
alter table resending_channel add column if not exists has_spare boolean;

create table if not exists account_refusal (
    provider   text primary key,
    refused_at timestamptz not null default now(),
    -- The notification whose resend `nuncio providers try` has released.
    probe      uuid
);
comment on table account_refusal is 'Providers whose receipts blamed the account, and that have delivered no later message.';
