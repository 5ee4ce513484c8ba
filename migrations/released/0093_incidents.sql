-- Incidents (src/domain/health/incident), and the failures that explain them. May run again. No unique keys, with which
-- restored rows could conflict.

create table if not exists incident (
    id             uuid not null,
    began_at       timestamptz not null,
    ended_at       timestamptz,
    -- Its findings are listed here, because earlier releases rewrite the rows of `finding` without new columns.
    record         jsonb not null,
    -- The time of the record's last change, and how many of its changes were posted or skipped.
    changed_at     timestamptz,
    posted         integer not null default 0,
    alert_due_at   timestamptz not null default now(),
    alert_attempts integer not null default 0
);
create index if not exists incident_id on incident (id);
create index if not exists incident_ended on incident (ended_at);
create index if not exists incident_changed on incident (changed_at);
alter table incident replica identity full;
comment on table incident is 'Findings grouped by their cause, and the state of their alerts. It has no keys, recipients or content.';

-- The provider's latest run of failures. An acceptance after `failing_since` has ended it. A provider that has never
-- accepted a request has the `requested_at` -infinity.
alter table last_acceptance
    add column if not exists failing_since timestamptz,
    add column if not exists failed_at timestamptz,
    add column if not exists failed_ids uuid[],
    add column if not exists failure_cause text,
    add column if not exists failure_code text;
