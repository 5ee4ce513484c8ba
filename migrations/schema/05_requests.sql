-- Requests to providers, and the ids that providers give them.

-- Finds a notification by a provider's id, for receipts and log records that do not have our reference. A notification
-- can have several ids, and a retried write lists an id again under a later time.
create table provider_message (
    provider_id     text not null,
    notification_id uuid not null,
    at              timestamptz not null,
    -- `provider_id` is not in the key, because Postgres would plan its lookups in an empty table as scans of the whole
    -- key.
    primary key (at, notification_id)
);
create index provider_message_id on provider_message (provider_id);
comment on table provider_message is 'Maps provider message ids to notifications.';

-- The provider ids of messages that an operator has resent. They move here from `provider_message`, so that their
-- receipts are not applied to the new message.
create table resent_message (
    notification_id uuid not null,
    provider_id     text not null,
    primary key (notification_id, provider_id)
);
create index resent_message_id on resent_message (provider_id);
comment on table resent_message is 'The provider ids of undelivered messages that an operator has resent.';

-- A row of `entry` describes only its latest request. This table records the others. A notification that is sent once
-- and delivered has no record. One is written:
--
-- - for the earlier request, by the statement that queues a counted resend or an operator's resend;
-- - when a resend in doubt certainly sends nothing, or a row with records becomes `sent`;
-- - when a receipt reports a failure, or concerns a row that was resent;
-- - for a delivery resend, by the receipt's transaction or by the timer;
-- - when a reconciliation's complete listing lacks the request of a `parked` or `unconfirmed` row.
--
-- Replays add no record, nor does a request that was proved absent. Records may share a send key, and each explains one
-- id at its provider. An acceptance goes to a request under the send key that its proof names, or else to the latest. A
-- missing record proves nothing, because a restore loses records and the earliest releases wrote none.
--
-- A delivery resend is only a record: its row keeps its phase, provider, `sends` and `generation`. Its send keys count
-- down from generation 65,535, which the row's own never reach. The timer reads `provider_message` in time order, and
-- writes nothing for a message that was delivered.
create table provider_request (
    notification_id  uuid not null,
    -- `entry.sends` during this request. A delivery resend has 0, because the row does not count it.
    sends            integer not null,
    -- Null until a delivery resend is claimed, like the next three columns.
    provider         text,
    send_key         uuid,
    -- The request and its replays were made between this time and `ended_at`.
    requested_at     timestamptz,
    ended_at         timestamptz,
    outcome          text not null,
    provider_id      text,
    delivery         text,
    delivery_at      timestamptz,
    error_code       text,
    -- Why its delivery failed: route, recipient, refused or unclear.
    cause            text,
    recorded_at      timestamptz not null default now(),
    -- These four are for a delivery resend: its channel and reason, the fence of its lease, and when a worker next acts
    -- on it.
    channel          text,
    resend_reason    text,
    attempt          integer not null default 0,
    due_at           timestamptz,
    -- Its receipt blamed the account, so the same provider may take the resend.
    blames_account   boolean,
    -- These three are for a delivery resend: whether its provider sends receipts, and what it has waited for since
    -- when.
    expects_receipt  boolean,
    wait             text,
    waiting_since    timestamptz,
    -- When a complete listing of the provider's log last lacked this request.
    absent_at        timestamptz,
    -- When the resolver resent the notification for that reason, which it does only once.
    resent_absent_at timestamptz,
    primary key (notification_id, sends),
    constraint reason_exactly_for_a_delivery_resend check ((resend_reason is not null) = (sends = 0)),
    constraint request_is_whole
        check (num_nulls(provider, send_key, requested_at, ended_at) = 0 or num_nulls(provider, send_key, requested_at,
            ended_at) = 4 and (outcome in ('pending', 'not_sent'))),
    constraint pending_request_is_due check (outcome <> 'pending' or due_at is not null)
);
create index provider_request_id on provider_request (provider_id) where provider_id is not null;
create index provider_request_due on provider_request (channel, due_at) where due_at is not null;
create index provider_request_recorded on provider_request (recorded_at);
create index provider_request_unreported on provider_request (provider, requested_at)
    where resend_reason = 'late' and expects_receipt and delivery is null;
comment on table provider_request is
    'Requests of notifications that were resent, or whose delivery failed. notification_requests(id) has all.';

-- The records of a notification, and the request that only its row describes, which has no `recorded_at`.
create function notification_requests(id uuid)
returns table (
    notification_id uuid, sends integer, provider text, send_key uuid, requested_at timestamptz, ended_at timestamptz,
    outcome text, provider_id text, delivery text, delivery_at timestamptz, error_code text, cause text,
    recorded_at timestamptz, resend_reason text, attempt integer, due_at timestamptz)
    language sql stable rows 2 as $$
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

-- The notifications that are known to have the id of a record in a provider's log. Two provider names may share an
-- account, and two accounts may use the same id for different messages. So an id that is recorded under another name
-- counts only if the recipient is the same.
create function message_owners(provider text, provider_id text, recipient text) returns table (id uuid, recipient text)
    language sql stable as $$
    select e.id, e.recipient
    from (
        select notification_id from provider_message m where m.provider_id = $2
        union all
        select notification_id from resent_message m where m.provider_id = $2
    ) known join entry e on e.id = known.notification_id
    where e.provider = $1 or lower(e.recipient) = lower($3)
    union all
    select e.id, e.recipient from provider_request r join entry e on e.id = r.notification_id
    where r.provider_id = $2 and (r.provider = $1 or lower(e.recipient) = lower($3))
$$;

-- The request templates that channels have used. A replay must have the bytes of the original request, even if the
-- configuration has changed since.
create table request_form (
    channel   text not null,
    provider  text not null,
    -- The SHA-256 of `form`.
    hash      bytea not null,
    -- The settings that determine the bytes, as JSON, without `auth`.
    form      text not null,
    -- A process that makes such requests renews this every hour.
    last_used timestamptz not null default now(),
    primary key (channel, provider, hash)
);
comment on table request_form is
    'Request templates, kept so that requests can be replayed after a configuration change.';

-- Queued notifications that wait until the configuration can build their request.
create table without_form (
    notification_id uuid primary key references entry on delete cascade,
    attempt         integer not null,
    since           timestamptz not null default now()
);
comment on table without_form is
    'Queued notifications whose request could not be built. A row is obsolete after a later attempt.';

-- The settings for delivery resends, as each channel last had them.
create table resending_channel (
    channel           text primary key,
    -- Null while `resend.undelivered` is off.
    undelivered_since timestamptz,
    -- Null while `resend.undelivered_after` is off.
    late_since        timestamptz,
    has_spare         boolean
);
comment on table resending_channel is
    'Since when a channel resends after failed or late delivery. Earlier requests are not resent.';
