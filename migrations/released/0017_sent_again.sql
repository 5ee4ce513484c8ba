-- Notifications that a person has sent again, after the provider had accepted them and reported that they did not arrive.
-- What it says of the earlier messages may still come, or come twice, and is not about the new one. Nothing here refers
-- to `entry`, which would have to be locked for that while others write to it: retention finds what is left over.
create table sent_again (
    notification_id uuid primary key,
    -- Of the send key of the new message. Receipts under earlier ones do not count.
    generation      integer not null,
    at              timestamptz not null default now()
);

comment on table sent_again is
    'Notifications that a person has sent again since they were not delivered, and under which generation.';
