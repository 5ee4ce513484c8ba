-- The requests of a notification: see src/domain/request/mod.rs. May run again. Nothing here depends on an earlier
-- type or view, which the restore of an earlier release's backup must be able to drop.

create table if not exists provider_request (
    notification_id uuid not null,
    -- The row's `sends` during this request. The row does not count a delivery resend, which therefore has 0.
    sends           integer not null,
    -- Null until a delivery resend is claimed.
    provider        text,
    send_key        uuid,
    -- The request, with its replays, was made between these times.
    requested_at    timestamptz,
    ended_at        timestamptz,
    outcome         text not null,
    provider_id     text,
    delivery        text,
    delivery_at     timestamptz,
    error_code      text,
    -- Why its delivery failed: route, recipient, refused or unclear.
    cause           text,
    recorded_at     timestamptz not null default now(),
    -- Only for a delivery resend: its channel and reason, the fence of its lease, and when a worker next acts on it.
    channel         text,
    resend_reason   text,
    attempt         integer not null default 0,
    due_at          timestamptz,
    primary key (notification_id, sends),
    constraint reason_exactly_for_a_delivery_resend check ((resend_reason is not null) = (sends = 0)),
    constraint request_is_whole check (num_nulls(provider, send_key, requested_at, ended_at) = 0
        or num_nulls(provider, send_key, requested_at, ended_at) = 4 and outcome in ('pending', 'not_sent')),
    constraint pending_request_is_due check (outcome <> 'pending' or due_at is not null)
);
create index if not exists provider_request_id on provider_request (provider_id) where provider_id is not null;
create index if not exists provider_request_due on provider_request (channel, due_at) where due_at is not null;
create index if not exists provider_request_recorded on provider_request (recorded_at);
comment on table provider_request is
    'Requests of notifications that were resent, or whose delivery failed. notification_requests(id) has all.';

create or replace function send_key(id uuid, generation integer) returns uuid language sql immutable parallel safe as $$
    select (left(id::text, 32) || lpad(to_hex(generation), 4, '0'))::uuid
$$;

-- The records of a notification, and the request that only its row describes, which has no `recorded_at`.
create or replace function notification_requests(id uuid) returns table (
    notification_id uuid, sends integer, provider text, send_key uuid, requested_at timestamptz, ended_at timestamptz,
    outcome text, provider_id text, delivery text, delivery_at timestamptz, error_code text, cause text,
    recorded_at timestamptz, resend_reason text, attempt integer, due_at timestamptz
) language sql stable rows 2 as $$
    select notification_id, sends, provider, send_key, requested_at, ended_at, outcome, provider_id, delivery,
        delivery_at, error_code, cause, recorded_at, resend_reason, attempt, due_at
    from provider_request where notification_id = $1
    union all
    select n.id, n.sends, n.provider, send_key(n.id, n.generation),
        -- It began after the previous request was recorded.
        greatest(coalesce(n.first_request_at, n.accepted_at),
            (select max(r.recorded_at) from provider_request r where r.notification_id = $1 and r.sends > 0)),
        least(n.last_request_at, n.settled_at, now()),
        case when n.phase = 'sent' or n.delivery is not null then 'accepted' else 'unknown' end,
        n.provider_id, n.delivery::text, n.delivery_at, null, null, null, null, 0, null
    from notification n
    where n.id = $1 and n.sends > 0
        and (n.phase in ('sending', 'sent') or n.doubt_since is not null or n.delivery is not null)
        and (select true from provider_request r where r.notification_id = $1 and r.sends = n.sends) is null
$$;

-- Like record_owners(), which earlier releases call without privileges on the table of requests.
create or replace function message_owners(provider text, provider_id text, recipient text)
returns table (id uuid, recipient text) language sql stable as $$
    select * from record_owners($1, $2, $3)
    union all
    select e.id, e.recipient from provider_request r join entry e on e.id = r.notification_id
    where r.provider_id = $2 and (r.provider = $1 or lower(e.recipient) = lower($3))
$$;
