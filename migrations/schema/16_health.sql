-- Findings, incidents and their alerts, and the observations behind them: see docs/operations/health.md.

-- The history of findings.
create table finding (
    id            uuid primary key,
    code          text not null,
    channel       text,
    provider      text,
    country       text,
    outbox        text,
    -- What an evaluation must have read to end it.
    sources       text[] not null,
    is_critical   boolean not null,
    was_critical  boolean not null,
    -- The highest count, and the total at that time.
    count         bigint not null,
    total         bigint not null,
    counted_since timestamptz,
    began_at      timestamptz not null,
    -- False until it has lasted long enough to be reported.
    is_confirmed  boolean not null,
    checked_at    timestamptz not null,
    milder_since  timestamptz,
    absent_since  timestamptz,
    ended_at      timestamptz
);
create index finding_ended on finding (ended_at);
comment on table finding is 'When each finding began and ended. It has no keys, recipients or content.';

-- Findings with a common cause.
create table incident (
    id              uuid primary key,
    began_at        timestamptz not null,
    ended_at        timestamptz,
    -- Its fault and findings.
    record          jsonb not null,
    acknowledged_at timestamptz
);
create index incident_ended on incident (ended_at);
comment on table incident is 'Findings grouped by their cause. It has no keys, recipients or content.';
comment on column incident.acknowledged_at is 'When an operator declined to resend its failed messages.';

-- The log from which all alerts are posted.
create table incident_change (
    -- An incident, or a finding.
    subject_id   uuid not null,
    is_incident  boolean not null,
    event        text not null,
    at           timestamptz not null,
    -- These four describe the subject after the change.
    is_critical  boolean not null,
    was_critical boolean not null,
    count        bigint not null,
    total        bigint not null,
    -- By the destination's name: `due_at` and `attempts`.
    alert_states jsonb,
    primary key (subject_id, at, event)
);
create index incident_change_at on incident_change (at);
comment on table incident_change is
    'Each beginning, change of level and end of an incident or a finding, and the state of its alerts.';

-- An incident's record, with its changes.
create function with_changes(incident_id uuid, record jsonb) returns jsonb
    language sql stable parallel safe as $$
    select record || jsonb_build_object('changes', coalesce(jsonb_agg(jsonb_build_object(
        'event', event, 'at', at,
        'level', case when is_critical then 'critical' else 'warning' end,
        'highest_level', case when was_critical then 'critical' else 'warning' end) order by at), '[]'))
    from incident_change where subject_id = incident_id
$$;

-- When a destination may post a change. Null once it has.
create function alert_due_at(states jsonb, destination text) returns timestamptz
    language sql stable parallel safe
    as $$ select case when states ? destination then (states->destination->>'due_at')::timestamptz else '-infinity' end $$;

-- Merges `fields` into a destination's state.
create function with_alert_state(states jsonb, destination text, fields jsonb) returns jsonb
    language sql stable parallel safe
    as $$ select jsonb_set(coalesce(states, '{}'), array[destination], coalesce(states->destination, '{}') || fields) $$;

-- Findings that an operator has handled.
create table acknowledgement (
    -- These three identify the finding.
    code     text not null,
    channel  text,
    provider text,
    headline text not null,
    at       timestamptz not null default now(),
    actor    text not null,
    reason   text not null,
    row_id   uuid primary key default gen_random_uuid()
);
comment on table acknowledgement is
    'The latest acknowledgement of each finding. The audit log has them in bulk_action.';

-- The channels of all processes, and what workers have observed on them.
create table monitored_channel (
    channel                   text not null,
    keep                      interval not null,
    evaluated_at              timestamptz not null default now(),
    -- When a worker first saw each of the latest messages in the dead-letter queue, oldest first.
    dead_lettered_at          timestamptz[],
    -- The latest time that one recipient was sent the same message too often: the last copy, its time, and the number
    -- of copies.
    repeated_id               uuid,
    repeated_at               timestamptz,
    repeated_copies           bigint,
    -- The latest period in which the queue had more consumers than there were workers.
    foreign_consumers_since   timestamptz,
    foreign_consumers_seen_at timestamptz,
    send_window               text,
    primary key (channel, keep)
)
with (fillfactor = 20);
comment on table monitored_channel is 'When a process with this channel and retention.keep last evaluated its health.';
comment on column monitored_channel.send_window is
    'The send_window of the latest worker to start, by which others detect a change.';

-- Channels that have stopped sending.
create table silent_channel (
    channel     text primary key,
    detected_at timestamptz not null,
    -- Messages per day: what the channel used to send, and what ends the silence.
    usual       bigint not null,
    threshold   bigint not null
);
comment on table silent_channel is
    'Channels that have fallen silent, so that the finding outlasts the hourly statistics.';

-- Messages that the HTTP API or SMTP submission refused permanently.
create table intake_refusal (
    channel  text not null,
    reason   text not null,
    -- The start of the period, which is a minute. Rows of early releases span an hour.
    hour     timestamptz not null,
    count    bigint not null,
    -- When each of the latest messages was refused, by a 16-bit fingerprint that identifies nobody.
    messages jsonb,
    -- The refusals that did not fit into `messages`.
    overflow bigint,
    -- The file and line of the template or rule that failed last.
    location text,
    people   jsonb,
    primary key (channel, reason, hour)
);
comment on table intake_refusal is 'How many messages of the last day were refused over HTTP and SMTP, per minute.';
comment on column intake_refusal.people is
    'The 16-bit fingerprints of the recipients, each with the time of its first refusal in this period.';

-- What workers have noticed about RabbitMQ.
create table broker_incident (
    process    text not null,
    code       text not null,
    channel    text,
    detail     text not null,
    seen_at    timestamptz not null default now(),
    expires_at timestamptz not null,
    row_id     uuid primary key default gen_random_uuid()
);
comment on table broker_incident is
    'Broker alarms, refused declarations, and queues and exchanges that were recreated.';
