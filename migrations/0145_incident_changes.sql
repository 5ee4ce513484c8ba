-- One log for the changes of incidents and findings.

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

insert into incident_change
select finding_id, false, event, at, is_critical, was_critical, count, total, alert_states from finding_change;

-- A destination counted the changes that it had posted or skipped. Its lease or retry belongs to the next one.
insert into incident_change
select id, true, change->>'event', (change->>'at')::timestamptz,
    change->>'level' = 'critical', change->>'highest_level' = 'critical',
    coalesce((record->>'count')::bigint, 0), coalesce((record->>'total')::bigint, 0),
    (select jsonb_object_agg(destination, case when number <= posted then '{"due_at": null}' else state - 'posted' end)
     from jsonb_each(alert_states) s (destination, state), coalesce((state->>'posted')::int, 0) posted
     where number <= posted or number = posted + 1 and state->>'due_at' is not null)
from incident, jsonb_array_elements(record->'changes') with ordinality c (change, number)
on conflict do nothing;

drop table finding_change;
alter table incident drop column changed_at, drop column alert_states;
comment on table incident is 'Findings grouped by their cause. It has no keys, recipients or content.';
update incident set record = record - 'changes';

-- An incident's record, with its changes.
create function with_changes(incident_id uuid, record jsonb) returns jsonb
    language sql stable parallel safe as $$
    select record || jsonb_build_object('changes', coalesce(jsonb_agg(jsonb_build_object(
        'event', event, 'at', at,
        'level', case when is_critical then 'critical' else 'warning' end,
        'highest_level', case when was_critical then 'critical' else 'warning' end) order by at), '[]'))
    from incident_change where subject_id = incident_id
$$;
