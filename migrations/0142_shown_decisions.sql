-- Lets a decision name the state that was shown, and keeps the console's previews.

create table decision_preview (
    id    uuid primary key default gen_random_uuid(),
    at    timestamptz not null default now(),
    actor text not null,
    page  text not null
);
comment on table decision_preview is
    'The console''s previews of bulk decisions, as JSON, for a day. Holds no recipient or content.';

comment on column history.code is
    'Set if nuncio acts on the line: resent_by_operator, marked_sent, closed_by_operator, cancelled_by_operator, '
    'resent_on_absence, pinned, in_doubt or window_closed. Erased by `nuncio forget`.';

create function is_suppression_unchanged(of_kind text, of_category text, hash bytea, shown_at timestamptz)
returns boolean
    language sql as $$
    select lock_suppressions();
    select exists (select from suppression_entries(of_kind, of_category, array[hash]) where since <= shown_at)
        and not exists (select from suppression_cause
            where (recipient, kind, category) = (hash, of_kind, of_category) and happened_at > shown_at)
$$;
