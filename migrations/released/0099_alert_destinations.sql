-- Several destinations for alerts: see src/ledger/status/alerts.rs. May run again.

-- By the destination's name: `due_at`, `attempts`, and for an incident `posted`.
alter table incident add column if not exists alert_states jsonb;
alter table finding_change add column if not exists alert_states jsonb;
create index if not exists finding_change_at on finding_change (at);

-- When a destination that is not the first may post next. Null once it has posted a finding's change.
create or replace function alert_due_at(states jsonb, destination text) returns timestamptz
    language sql stable parallel safe
    as $$ select case when states ? destination then (states->destination->>'due_at')::timestamptz else '-infinity' end $$;

create or replace function with_alert_state(states jsonb, destination text, fields jsonb) returns jsonb
    language sql stable parallel safe
    as $$ select jsonb_set(coalesce(states, '{}'), array[destination], coalesce(states->destination, '{}') || fields) $$;
