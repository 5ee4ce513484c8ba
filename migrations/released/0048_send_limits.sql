-- Counters for the channel settings per_recipient and budget. Empty unless a channel uses them. May run again.

create table if not exists recipient_quota (
    channel   text not null,
    -- The keyed hash of the suppression list.
    recipient bytea not null,
    -- The notifications that count, and when each last passed the send gate. They share a row, so that its lock makes
    -- the limit exact.
    ids       uuid[] not null,
    times     timestamptz[] not null,
    -- When the newest of them stops counting.
    until     timestamptz not null,

    primary key (channel, recipient)
);
create index if not exists recipient_quota_until on recipient_quota (until);
comment on table recipient_quota is 'Recent notifications to each recipient, on channels with per_recipient.';

create table if not exists budget_usage (
    channel        text not null,
    period_seconds bigint not null,
    period_start   timestamptz not null,
    used           bigint not null,
    -- The units of the latest message if it did not fit, or 0.
    rejected_units bigint not null default 0,

    primary key (channel, period_seconds)
)
-- Each send updates the row.
with (fillfactor = 10, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
comment on table budget_usage is 'Segments or emails that each channel with a budget has used in its latest period.';

alter table process add column if not exists schema_version bigint;
comment on column process.schema_version is 'The last migration that the process knows. Null for versions before this column.';
