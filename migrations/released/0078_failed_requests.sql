create table if not exists failed_request (
    notification_id uuid primary key,
    channel         text not null,
    first_at        timestamptz not null default now(),
    -- These three describe the latest failure.
    last_at         timestamptz not null default now(),
    attempt         integer not null,
    reason          text not null
);
create index if not exists failed_request_of_channel on failed_request (channel, first_at);
comment on table failed_request is 'Notifications that stayed open after a failed request or connection, for findings.';
