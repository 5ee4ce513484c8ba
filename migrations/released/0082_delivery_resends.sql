-- Delivery resends: see src/domain/request/delivery_resend.rs. May run again. No unique keys, with which restored rows
-- could conflict: readers take the latest time.

create table if not exists resending_channel (
    channel           text not null,
    -- Null while `resend.undelivered` is off.
    undelivered_since timestamptz,
    -- Null while `resend.undelivered_after` is off.
    late_since        timestamptz
);
create index if not exists resending_channel_name on resending_channel (channel);
alter table resending_channel replica identity full;
comment on table resending_channel is 'Since when a channel resends after failed or late delivery. Earlier requests are not resent.';

create table if not exists receipt_uptime (
    provider text not null,
    since    timestamptz not null default now(),
    until    timestamptz not null default now()
) with (fillfactor = 10);
alter table receipt_uptime replica identity full;
comment on table receipt_uptime is 'The latest period in which nuncio could take all receipts of a provider.';
