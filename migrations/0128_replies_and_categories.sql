-- Replies are kept, and a channel is held if its opt-outs no longer apply.

alter table inbound_text
    add column sender bytea,
    add column own_number text,
    add column channels text[],
    add column reply text,
    add constraint inbound_text_reply_is_whole check (num_nulls(sender, channels, reply) in (0, 3));
create index inbound_text_sender on inbound_text (sender, received_at) where reply is not null;
create index inbound_text_reply_expiry on inbound_text (received_at) where reply is not null;
comment on table inbound_text is 'When each recent inbound text first arrived. A reply also has its text, for 30 days.';
comment on column inbound_text.sender is 'The keyed hash of the number that sent the reply.';
comment on column inbound_text.channels is 'The channels that used own_number when the reply arrived.';

create table channel_category (
    channel  text primary key,
    category text not null
);
comment on table channel_category is 'The category whose opt-outs each channel last obeyed.';

alter table pause
    add column old_category text,
    add column new_category text,
    add constraint pause_new_category_has_old check (new_category is null or old_category is not null);
comment on column pause.old_category is
    'Set if nuncio holds the channel because it has left this category. The processes that have new_category renew `until`.';
comment on column pause.new_category is 'Null if the category was removed.';
