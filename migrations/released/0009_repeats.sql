-- What repeats: requests that were made by an earlier configuration, and lines of a history.

-- How a channel's requests to a provider were made, whenever the configuration said something else. What is
-- in doubt when a template changes is then repeated with the bytes that it had, which a provider that
-- dedupes takes for the same message.
create table request_form (
    channel   text not null,
    provider  text not null,
    -- SHA-256 of the form.
    hash      bytea not null,
    -- JSON: the part of the configuration that makes the bytes. What is secret in it stays out, where it is
    -- in its place: `auth`.
    form      text not null,
    -- A process that makes such requests says so every hour.
    last_used timestamptz not null default now(),

    primary key (channel, provider, hash)
);

-- Lines of a history that were said again, word for word, instead of a line each. Not in the history itself:
-- a new column there would wait for every reader, a backup for instance, and hold up all writers meanwhile.
create table history_repeat (
    notification_id uuid not null references entry (id) on delete cascade,
    history_id      bigint not null,
    -- The first time included.
    times           integer not null default 2,
    last_at         timestamptz not null default clock_timestamp(),

    primary key (notification_id, history_id)
);

-- Queued notifications for which the provider had no form at their last attempt: they wait until the
-- configuration has one. Of one that has had a later attempt this says nothing any more.
create table without_form (
    notification_id uuid primary key references entry (id) on delete cascade,
    attempt         integer not null,
    since           timestamptz not null default now()
);
