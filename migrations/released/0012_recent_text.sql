-- Texts that channels with same_text_within have sent lately, to find those that repeat one under another key.
create table recent_text (
    channel         text not null,
    -- SHA-256 of the recipient and of all that they read.
    hash            bytea not null,
    notification_id uuid not null,
    -- Until when an equal text is not sent.
    until           timestamptz not null,

    primary key (channel, hash)
);
create index recent_text_until on recent_text (until);

comment on table recent_text is
    'Texts that channels with same_text_within have sent lately. Forgotten as new ones come.';
