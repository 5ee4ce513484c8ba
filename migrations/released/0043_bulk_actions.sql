-- One audit entry for an operator's action on many items. Idempotent, because a restore may replace part of a ledger.
--
-- An action lists the ids of the lines that it wrote. A column on `history` would need an exclusive lock, and would be
-- lost when an older backup replaces that table. The ids are mostly consecutive, so a row stays small.
create table if not exists bulk_action (
    id                     uuid primary key,
    kind                   text not null,
    actor                  text not null,
    -- The channel, or the description of a decision. May be empty, like the reason.
    subject                text not null,
    reason                 text not null,
    decision_id            bigint,
    total                  bigint not null,
    -- Its lines are from this period. An id may be used again after a restore.
    first_at               timestamptz not null default now(),
    last_at                timestamptz not null default clock_timestamp(),
    history_ids            int8multirange not null,
    quarantine_history_ids int8multirange not null,
    suppression_past_ids   int8multirange not null
);
comment on table bulk_action is 'Operators'' actions on many items, each with the ids of the history lines that it wrote.';
comment on column bulk_action.total is 'The number of lines that it wrote, or of items that it changed without a line.';

-- `action` is a JSON object: see src/ledger/control/bulk_action.rs. `lines_table` names the table of `ids`.
create or replace function record_bulk_action(action text, total bigint, lines_table text, ids bigint[]) returns bigint
language sql volatile as $$
    insert into bulk_action as a (id, kind, actor, subject, reason, decision_id, total,
        history_ids, quarantine_history_ids, suppression_past_ids)
    select u.*, $2,
        case when $3 = 'history' then lines else '{}' end,
        case when $3 = 'quarantine_history' then lines else '{}' end,
        case when $3 = 'suppression_past' then lines else '{}' end
    from json_to_record($1::json) as u(id uuid, kind text, actor text, subject text, reason text, decision_id bigint),
        (select coalesce(range_agg(int8range(id, id, '[]')), '{}') as lines from unnest($4) as id) written
    on conflict (id) do update set
        total = a.total + excluded.total,
        first_at = least(a.first_at, excluded.first_at),
        last_at = greatest(a.last_at, excluded.last_at),
        history_ids = a.history_ids + excluded.history_ids,
        quarantine_history_ids = a.quarantine_history_ids + excluded.quarantine_history_ids,
        suppression_past_ids = a.suppression_past_ids + excluded.suppression_past_ids
    returning total
$$;
comment on function record_bulk_action is 'Adds to a bulk action, and creates it if necessary.';

-- Strict, so that it costs nothing on the send path, which has no action. In `from` it always yields one row.
create or replace function record_bulk_lines(action text, lines_table text, ids bigint[]) returns bigint
language sql volatile strict as $$
    select case when cardinality($3) > 0 then record_bulk_action($1, cardinality($3), $2, $3) end
$$;
comment on function record_bulk_lines is 'Adds the lines that a statement wrote to its bulk action, if it has one.';
