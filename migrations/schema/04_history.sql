-- What happened to each notification, and why it failed.

-- One line for each attempt and decision. `detail` is for people. Decisions read `code`, and these values of `event`:
--
-- - `cancel` records a cancel, from any source and in any phase. The due claim, the resolver, the send gate and the
--   preview of a resend obey it.
-- - `person` is what the audit log reads. So a cancel by an operator or an application also writes such a line if the
--   notification could still have been sent.
-- - `replace` marks a repeat that was counted as a possible duplicate.
create table history (
    id              bigint generated always as identity primary key,
    notification_id uuid not null references entry on delete cascade,
    at              timestamptz not null default clock_timestamp(),
    attempt         integer not null,
    actor           text not null,
    event           text not null,
    -- May be reworded, except for the position of a provider's text: see without_provider_text().
    detail          text not null,
    times           integer not null default 1,
    last_at         timestamptz,
    code            text
);
create index history_of_notification on history (notification_id, id);
-- The audit log.
create index history_person on history (id) where event = 'person';
comment on table history is 'Attempts and decisions. A first attempt that was accepted has no row.';
comment on column history.times is 'How often the line was written, word for word. `at` is the first time.';
comment on column history.last_at is 'When the line was last repeated. Null if it was written once.';
comment on column history.code is
    'Set if nuncio acts on the line: resent_by_operator, marked_sent, closed_by_operator, cancelled_by_operator, '
    'resent_on_absence, pinned, in_doubt, window_closed or over_stream_limit. Erased by `nuncio forget`.';

-- The part of `possible_duplicates` that is not a resend: 1 if the notification has replaced another with the same
-- text.
create function replaced_texts(own uuid) returns integer
    language sql stable as $$
    select coalesce((select 1 from history where notification_id = own and event = 'replace' limit 1), 0)
$$;

-- The rest of `possible_duplicates`. A repeat that has replaced its original still has all of its own resends.
create function counted_resends(own uuid, possible_duplicates integer) returns integer
    language sql stable as $$
    select case when possible_duplicates > 0 then possible_duplicates - replaced_texts(own) else 0 end
$$;

-- The possible duplicates for which a request was made. A row that a gap has left queued can be counted as resent
-- before it is due. If it is stopped before its first claim, that resend never happened.
create function requested_duplicates(possible_duplicates integer, sends integer, doubt_generation integer)
returns integer
    language sql immutable as $$
    select case when doubt_generation = gap_generation() and sends > 0 then possible_duplicates
        else least(possible_duplicates, greatest(sends - 1, 0)) end
$$;

-- The reason for a failure. A row describes one status of a notification, identified by its name and time, so it stops
-- applying when that status changes.
create table error_detail (
    notification_id uuid not null,
    attempt         integer not null,
    -- A phase, with `entry.settled_at` in `at`, or a delivery status, with `entry.delivery_at`.
    status          text not null,
    at              timestamptz not null,
    reason          text not null,
    -- The provider's error code. Never personal data.
    code            text,
    -- What a refusal blames: route, recipient, refused or unclear. Null for other failures.
    cause           text,
    -- Not named `id`, which subqueries use for the outer notification.
    row_id          uuid not null default gen_random_uuid(),
    primary key (notification_id, row_id)
);
comment on table error_detail is 'Why notifications failed or did not arrive. Read it through notification_error().';

-- A notification that ends as unconfirmed because the provider's log shows a refusal has that refusal's reason and
-- code.
create function notification_error(
    of_id uuid, of_attempt integer, phase text, settled_at timestamptz, delivery text, delivery_at timestamptz)
returns table (reason text, code text, is_recorded boolean)
    language sql stable rows 1 as $$
    select coalesce(d.reason, s.status), d.code, d.reason is not null
    from (select delivery in ('undelivered', 'bounced', 'complained')
        or delivery = 'forwarded' and coalesce(phase not in ('failed', 'suppressed', 'expired'), true) as is_delivery) k
    cross join lateral (select
        case when is_delivery then delivery else phase end as status,
        case when is_delivery then delivery_at else settled_at end as at) s
    left join lateral (
        select reason, code from error_detail
        -- Spares the lookup for nearly all notifications.
        where (is_delivery or phase in ('failed', 'suppressed', 'unconfirmed'))
            and notification_id = of_id and status = s.status and at = s.at and attempt <= of_attempt
        order by attempt desc, code limit 1
    ) d on true
    -- Only a deferred email has a detail for `forwarded`, and only a logged refusal for `unconfirmed`.
    where s.status in ('undelivered', 'bounced', 'complained', 'failed', 'suppressed', 'expired') or d.reason is not null
$$;
comment on function notification_error(uuid, integer, text, timestamptz, text, timestamptz) is
    'The reason and the provider''s error code of a notification in this state. No row unless it failed or is '
    'deferred.';

-- Notifications that wait for a retry.
create table failed_request (
    notification_id uuid primary key,
    channel         text not null,
    first_at        timestamptz not null default now(),
    -- This and the following columns describe the latest failure.
    last_at         timestamptz not null default now(),
    attempt         integer not null,
    reason          text not null,
    backoff_until   timestamptz
);
create index failed_request_of_channel on failed_request (channel, first_at);
comment on table failed_request is 'Notifications that stayed open after a failed request or connection, for findings.';
comment on column failed_request.backoff_until is
    'The due_at that followed the failure, or null if it had a Retry-After. Only such a wait is ended early.';
