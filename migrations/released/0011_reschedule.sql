-- Whose times stand, of notifications that a message has said "reschedule" about. Nothing here refers to `entry`, which
-- would have to be locked for that while others write to it: retention finds what is left over.
create table reschedule (
    notification_id uuid primary key,
    -- When the message happened whose times stand, or else when it came. '-infinity' where nobody knows.
    as_of           timestamptz not null,
    -- What the last of such messages said: one that is delivered again, and does not say when it happened, is known by it.
    said            text[] not null,
    first_at        timestamptz not null default now()
);
-- For retention.
create index reschedule_first_at on reschedule (first_at);

comment on table reschedule is
    'Which message set the times of a notification, where one has said "reschedule": an older one must not set them back.';
