-- What resolvers know about notifications in doubt. They share it across processes and restarts.

-- Responses that no rule of the configuration could classify. Once the configuration has a rule for such a response, it
-- is read again and settles its notification.
create table unread_answer (
    id              bigint generated always as identity primary key,
    notification_id uuid not null references entry on delete cascade,
    provider        text not null,
    -- `entry.sends` including this request. The response says nothing about a later one.
    sends           integer not null,
    -- The request was a replay, so another replay would learn nothing new.
    repeated        boolean not null,
    -- An earlier request was already in doubt, and this response says nothing about that one.
    older_doubt     boolean not null,
    -- The request was replayed after this response, and may have been accepted then.
    repeated_since  boolean not null default false,
    status          smallint not null,
    -- The headers that a rule may read, one per line. Like the start of the body, they are sanitized.
    headers         text not null,
    body            text not null,
    at              timestamptz not null default now()
);
create index unread_answer_of_notification on unread_answer (notification_id);
comment on table unread_answer is 'Provider responses that no configured rule could classify.';

-- The schedule of each pending resend.
create table recovery_wait (
    notification_id uuid primary key,
    -- `attempt` and `checks` are the row's values when the resolver took it over. With one more check, the row is
    -- waiting rather than held by a resolver.
    attempt         integer not null,
    checks          integer not null,
    -- The other providers that the resend may use.
    spares          text[] not null,
    -- From the last request to the resend. 100 years if no recovery brings the resend forward.
    delay           interval not null,
    deadline        timestamptz,
    has_resend      boolean,
    awaits_api      boolean,
    api_up_since    timestamptz,
    can_be_held     boolean,
    is_paused       boolean
);
comment on table recovery_wait is
    'Notifications in doubt that wait for a resend: its deadline, and what brings it forward.';
comment on column recovery_wait.deadline is
    'Infinity if the resend has no deadline. Null if an earlier release wrote the row.';
comment on column recovery_wait.awaits_api is 'The return of the provider''s API ends the wait.';
comment on column recovery_wait.api_up_since is 'The last return of the API that the resolver has considered.';
comment on column recovery_wait.can_be_held is
    'An outage of the provider''s API holds this resend. Null if an earlier release wrote the row.';
comment on column recovery_wait.is_paused is 'Only the pause of its channel holds back the next request.';

-- Where in each provider's log a process's requests can be found. "Not found" is a proof only if the lookup searched
-- the part of the log in which the request would be.
create table process_scope (
    process   text not null,
    channel   text not null,
    provider  text not null,
    scope     text not null,
    last_used timestamptz not null default now(),
    primary key (process, channel, provider)
);
comment on table process_scope is
    'The part of each provider''s log (account, stream, domain) in which the requests of a process can be found.';
comment on column process_scope.scope is 'A hash of the lookup request, without credentials.';

-- The same for each notification in doubt. A takeover replaces `entry.token`, so it copies the scope of the previous
-- holder here.
create table request_scope (
    notification_id         uuid not null,
    generation              integer not null,
    -- `entry.last_request_at` at that takeover. If it differs at the next one, another request was made.
    last_request_at         timestamptz,
    scope                   text not null,
    absence_hold            text,
    absence_record          text,
    absence_checked_at      timestamptz,
    absence_waits_until     timestamptz,
    replacement_search_from timestamptz,
    primary key (notification_id, generation)
);
-- Every health check reads the waiting rows, and a restore can add millions of others.
create index request_scope_waiting on request_scope (absence_waits_until) where absence_waits_until is not null;
comment on table request_scope is 'The log scope of the requests under one send key of a notification in doubt.';
comment on column request_scope.scope is 'As process_scope.scope, or ''mixed'' if the requests had different scopes.';
comment on column request_scope.absence_hold is 'Why resend_absent did not resend the notification at its last check.';
comment on column request_scope.absence_record is
    'The id of the record, or of the newer notification, that prevented it.';
comment on column request_scope.absence_checked_at is 'The time of that check.';
comment on column request_scope.absence_waits_until is
    'Until then it needs no operator, because resend_absent waits for the provider''s queue or for the send window.';
comment on column request_scope.replacement_search_from is
    'No newer notification of its channel and recipient was accepted before this time.';

-- Lets a resolver give up on a log that keeps failing.
create table lookup_failure (
    provider        text not null,
    -- The nil UUID stands for the provider's log as a whole.
    notification_id uuid not null,
    -- Seconds of failures since the last success. A long interval between two lookups counts only in part.
    failing_for     float8 not null default 0,
    failed_at       timestamptz not null default now(),
    primary key (provider, notification_id)
);
comment on table lookup_failure is 'How long look-ups have been failing, per provider and per notification in doubt.';

-- A control is a notification that the provider certainly accepted. While its log lacks one, "not found" proves
-- nothing.
create table missing_control (
    provider        text primary key,
    notification_id uuid not null,
    since           timestamptz not null default now(),
    -- The last time that this kept a notification in doubt.
    missed_at       timestamptz not null default now(),
    checked_at      timestamptz not null default now()
);
comment on table missing_control is 'Providers whose log does not show a notification that they accepted.';

-- The pace of the resolvers, and their schedule for listing a provider's log.
create table resolver_progress (
    provider             text primary key,
    -- `checked` and `seconds` are exponentially decaying sums. Their quotient is the recent rate of all resolvers
    -- together.
    checked              float8 not null,
    seconds              float8 not null,
    updated_at           timestamptz not null default now(),
    listed_due_by        timestamptz,
    lookups_held_until   timestamptz,
    -- These two schedule the listings for `resend_absent`.
    absence_listed_at    timestamptz,
    absence_paused_until timestamptz
);
comment on table resolver_progress is 'How fast resolvers check the notifications in doubt at each provider.';
comment on column resolver_progress.listed_due_by is 'No listing is started for rows that were due by this time.';
comment on column resolver_progress.lookups_held_until is 'Set while a listing is in progress that lookups wait for.';

-- What a worker had in flight when it died, for its incident.
create table lost_claim (
    notification_id uuid not null,
    process         text not null,
    -- When a resolver noticed that the lease had ended.
    at              timestamptz not null default now(),
    primary key (process, notification_id, at)
);
create index lost_claim_at on lost_claim (at);
comment on table lost_claim is 'Claims whose lease ended before their process recorded a result.';
