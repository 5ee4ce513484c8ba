-- What operators have done, and the console's state.

-- A pause applies to all workers. Blocked number ranges and channels that are held for their category are also here. An
-- ended pause stays for a while, as a record. Pauses of one thing may overlap.
create table pause (
    -- The kind of thing that is paused, such as `channel` or `provider`.
    part         text not null,
    name         text not null,
    since        timestamptz not null default now(),
    -- It ends by itself at this time. Null if only an operator ends it.
    until        timestamptz,
    paused_by    text not null,
    reason       text not null,
    -- When an operator ended it.
    ended_at     timestamptz,
    ended_by     text,
    ended_for    text,
    old_category text,
    new_category text,
    row_id       uuid primary key default gen_random_uuid(),
    constraint pause_new_category_has_old check (new_category is null or old_category is not null)
);
comment on table pause is 'Paused channels and providers: by whom, why and until when.';
comment on column pause.old_category is
    'Set if nuncio holds the channel because it has left this category. The processes that have new_category renew '
    '`until`.';
comment on column pause.new_category is 'Null if the category was removed.';

-- A bulk decision is recorded as it was previewed, and then carried out. So it can be interrupted, continued and looked
-- up.
create table decision (
    id               bigint generated always as identity primary key,
    at               timestamptz not null default now(),
    actor            text not null,
    reason           text not null,
    -- The selection and the action, as text.
    about            text not null,
    total            integer not null,
    done             integer not null default 0,
    moved            integer not null default 0,
    refused          integer not null default 0,
    confirmed_at     timestamptz,
    ended_at         timestamptz,
    provider         text,
    quarantine_ids   bigint[] not null default '{}',
    resend_search    text,
    cancel_filter    text,
    taken_from_queue integer not null default 0,
    found_ended      integer not null default 0,
    not_stopped      text
);
comment on table decision is 'Operators'' bulk decisions. See `nuncio decisions`.';
comment on column decision.confirmed_at is 'Null while the decision is only a preview, which changes nothing.';
comment on column decision.provider is 'The provider whose export the decision is based on.';
comment on column decision.quarantine_ids is 'The quarantined messages that a cancel drops.';
comment on column decision.resend_search is
    'The filter of a bulk cancel as JSON, until it has searched for resends. Holds no recipient.';
comment on column decision.cancel_filter is
    'The filter of a cancel from the console as JSON, until the cancel has finished. Holds no recipient.';
comment on column decision.taken_from_queue is
    'The messages that a cancel has taken out of queues and dead-letter queues.';
comment on column decision.found_ended is
    'The failed, suppressed and undelivered notifications that the search of a cancel has found.';
comment on column decision.not_stopped is
    'What may still be sent after a cancel, and the remedy. Empty if nothing may, and null for another decision.';

-- The items of a decision.
create table decided (
    decision_id     bigint not null,
    -- Its position in the decision.
    place           integer not null,
    notification_id uuid not null,
    -- `phase`, `attempt` and `sends` are as previewed. The action applies only if they are unchanged.
    phase           text not null,
    attempt         integer not null,
    sends           integer not null,
    -- sent, resend, close or cancel.
    action          text not null,
    proof           text,
    provider_id     text,
    outcome         text,
    -- What had become of it, or why it was refused.
    why             text,
    -- As previewed. A resend applies only if no replay has followed.
    last_request_at timestamptz,
    logged_failure  text,
    -- When the listing behind the decision lacked the notification.
    absent_at       timestamptz,
    -- All opt-outs of a proof file have the place 0.
    primary key (decision_id, place, notification_id)
)
-- Leaves room for the outcome on the row's page.
with (fillfactor = 80);
comment on table decided is 'The notifications of each bulk decision: their previewed state and the outcome.';
comment on column decided.outcome is 'done, moved (changed since the preview) or refused. Null until processed.';
comment on column decided.logged_failure is
    'The failure that the provider''s export or listing reports, as JSON: its status, code and time. No recipient or '
    'content.';

create table decision_preview (
    id    uuid primary key default gen_random_uuid(),
    at    timestamptz not null default now(),
    actor text not null,
    page  text not null
);
comment on table decision_preview is
    'The console''s previews of bulk decisions, as JSON, for a day. Holds no recipient or content.';

-- One audit entry for an action on many items. The ids of its lines are mostly consecutive, so a row stays small.
create table bulk_action (
    id                     uuid primary key,
    kind                   text not null,
    actor                  text not null,
    -- The channel, or the description of a decision. Like the reason, it may be empty.
    subject                text not null,
    reason                 text not null,
    decision_id            bigint,
    total                  bigint not null,
    -- Its lines are from this period. Their ids alone are not enough, because a restore can cause ids to be used again.
    first_at               timestamptz not null default now(),
    last_at                timestamptz not null default clock_timestamp(),
    history_ids            int8multirange not null,
    quarantine_history_ids int8multirange not null,
    suppression_past_ids   int8multirange not null
);
comment on table bulk_action is
    'Operators'' actions on many items, each with the ids of the history lines that it wrote.';
comment on column bulk_action.total is 'The number of lines that it wrote, or of items that it changed without a line.';

-- `action` is a JSON object with the first six columns. `lines_table` names the table of `ids`.
create function record_bulk_action(action text, total bigint, lines_table text, ids bigint[]) returns bigint
    language sql as $$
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
comment on function record_bulk_action(text, bigint, text, bigint[]) is
    'Adds to a bulk action, and creates it if necessary.';

-- Strict, so that it costs nothing on the send path, which has no action. In `from`, it always yields one row.
create function record_bulk_lines(action text, lines_table text, ids bigint[]) returns bigint
    language sql strict as $$
    select case when cardinality($3) > 0 then record_bulk_action($1, cardinality($3), $2, $3) end
$$;
comment on function record_bulk_lines(text, text, bigint[]) is
    'Adds the lines that a statement wrote to its bulk action, if it has one.';

-- The console's signing key. All processes share it, so that each accepts the sessions of the others. The first
-- console that needs it creates it.
create table console_key (
    key     bytea not null default sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())),
    made_at timestamptz not null default now(),
    one_row boolean primary key default true,
    constraint console_key_one_row_check check (one_row)
);
comment on table console_key is 'Signs the sessions and forms of the console. Delete its row to end all sessions.';

create table console_logout (
    session_id uuid primary key,
    -- When the session would have ended by itself. A later logout then deletes the row.
    expires_at timestamptz not null
);
comment on table console_logout is 'Console sessions whose users have logged out, so that no process accepts their cookies.';
