-- Incidents, alerts and reconciliation findings each keep a fact in one place.

-- An incident's record names its fault. Some records showed it only by their key: see `Fault::of_key`.
update incident set record = jsonb_set(record, '{fault}', case
        when record->'key'->>'code' in ('broker_unreachable', 'broker_blocked') then '{"kind": "broker"}'
        when record->'key'->>'code' in ('database_unreachable', 'database_read_only') then '{"kind": "database"}'
        else jsonb_build_object('kind', 'provider', 'provider', record->'key'->'provider')
    end)
where record->>'fault' is null and (
    record->'key'->>'code' in ('broker_unreachable', 'broker_blocked', 'database_unreachable', 'database_read_only')
    or record->'key'->>'provider' is not null and (
        record->'key'->>'code' in ('provider_unavailable', 'resends_waiting')
        or record->'key'->>'code' = 'provider_avoided' and record->'key'->>'channel' is null));

-- 0.8.0 stored a crash under this kind until it had posted the incident.
update incident set record = jsonb_set(record, '{fault,kind}', '"crash"')
where record->'fault'->>'kind' = 'unposted_crash';

-- Every destination of alerts has its state in `alert_states`. Releases up to 0.6.0 had one destination, and recorded
-- its posts only in the columns. The ledger does not know its format, so they count for the first of each format.
update incident set alert_states = (
    select jsonb_object_agg(format || ' 1', jsonb_build_object('posted', posted, 'due_at', alert_due_at))
    from unnest('{slack,teams,discord,google-chat,pagerduty}'::text[]) format)
where posted > 0 and alert_states is null;

update finding_change set alert_states = '{"webhook 1": {"due_at": null}}'
where alert_due_at is null and alert_states is null;

alter table incident drop column posted, drop column alert_due_at, drop column alert_attempts;
alter table finding_change drop column alert_due_at, drop column alert_attempts;

-- When a destination may post next. Null once it has posted a finding's change.
create or replace function alert_due_at(states jsonb, destination text) returns timestamptz
    language sql stable parallel safe
    as $$ select case when states ? destination then (states->destination->>'due_at')::timestamptz else '-infinity' end $$;

-- The JSON of these findings had the kind `uncounted_copies`.
update reconciliation_finding set finding = (finding::jsonb || jsonb_build_object('kind', kind))::json
where kind = 'extra_segments';
