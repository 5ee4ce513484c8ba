-- Acknowledged findings and silent channels: see docs/operations/health.md. May run again. No unique keys, with which
-- restored rows could conflict: readers take the latest row.

create table if not exists acknowledgement (
    code     text not null,
    -- Those of the finding.
    channel  text,
    provider text,
    headline text not null,
    at       timestamptz not null default now(),
    actor    text not null,
    reason   text not null
);
alter table acknowledgement replica identity full;
comment on table acknowledgement is 'The latest acknowledgement of each finding. The audit log has them in bulk_action.';

create table if not exists silent_channel (
    channel     text not null,
    detected_at timestamptz not null,
    -- Messages a day: what it used to send, and what ends the silence.
    usual       bigint not null,
    threshold   bigint not null
);
alter table silent_channel replica identity full;
comment on table silent_channel is 'Channels that have fallen silent, so that the finding outlasts the hourly statistics.';
