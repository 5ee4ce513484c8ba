-- Error codes and delivery statistics: see docs/guides/statistics.md. Idempotent, because a restore may replace part of
-- a ledger. No unique keys, with which restored rows could conflict; no references to `entry`, which would have to be
-- locked for them; and no columns of the ledger's types, which a restore drops.

-- Rows are never updated. Each describes one status of a notification, identified by its name and time, so it no longer
-- applies once a worker of any version has changed that status.
create table if not exists error_detail (
    notification_id uuid not null,
    attempt         integer not null,
    -- A phase with entry.settled_at, or a delivery status with entry.delivery_at.
    status          text not null,
    at              timestamptz not null,
    reason          text not null,
    -- The provider's code. Never personal data: see src/domain/error_code.rs.
    code            text
);
alter table error_detail replica identity full;
create index if not exists error_detail_of_notification on error_detail (notification_id);
comment on table error_detail is 'Why notifications failed or did not arrive. Read it through notification_error().';

-- Not a column of `receipt`: adding one would wait for a running backup.
create table if not exists receipt_error (
    provider    text not null,
    -- receipt.notification_id, or else receipt.provider_id.
    message     text not null,
    delivery    text not null,
    code        text not null,
    received_at timestamptz not null default now()
);
alter table receipt_error replica identity full;
create index if not exists receipt_error_of_message on receipt_error (message);
comment on table receipt_error is 'Error codes of receipts that matched no notification when they arrived.';

create or replace function notification_error(
    of_id uuid, of_attempt integer, phase text, settled_at timestamptz, delivery text, delivery_at timestamptz)
returns table (reason text, code text, is_recorded boolean)
language sql stable rows 1 as $$
    select coalesce(d.reason, s.status), d.code, d.reason is not null
    from (select
        case when delivery in ('undelivered', 'bounced', 'complained') then delivery else phase end as status,
        case when delivery in ('undelivered', 'bounced', 'complained') then delivery_at else settled_at end as at) s
    left join lateral (
        select reason, code from error_detail
        -- Spares the lookup for nearly all notifications.
        where (delivery in ('undelivered', 'bounced', 'complained') or phase in ('failed', 'suppressed'))
            and notification_id = of_id and status = s.status and at = s.at and attempt <= of_attempt
        order by attempt desc, code limit 1
    ) d on true
    where s.status in ('undelivered', 'bounced', 'complained', 'failed', 'suppressed', 'expired')
$$;
comment on function notification_error is
    'The reason and the provider''s error code of a notification in this state. No row unless the state is a failure.';

create table if not exists stats_rollup (
    -- The length of the period that begins `at`: a minute, an hour or a day.
    seconds      integer not null,
    -- Everything is counted at four levels, so that a query reads few rows: 1 has countries, 2 errors, 3 both.
    detail       smallint not null,
    at           timestamptz not null,
    channel      text collate "C" not null,
    provider     text collate "C" not null,
    -- Empty if there is none.
    country      text collate "C" not null,
    error        text collate "C" not null,
    status       text collate "C" not null,
    count        bigint not null,
    segments     bigint not null,
    -- Concatenating two of them adds them: see src/domain/stats/histogram.rs.
    time_to_send bytea not null
)
with (fillfactor = 90);
alter table stats_rollup replica identity full;
create index if not exists stats_rollup_key
    on stats_rollup (seconds, detail, at, channel, provider, country, error, status);
comment on table stats_rollup is 'Counts of notifications per minute, hour and day, for `nuncio stats`.';

create table if not exists stats_state (
    -- The fence: every write to the rollups replaces it.
    version        uuid not null default gen_random_uuid(),
    -- The trigger that has logged all changes since counting began. A restore creates another.
    trigger_oid    oid not null,
    -- Notifications accepted in this range are counted.
    counted_from   timestamptz not null default now(),
    counted_until  timestamptz not null default now(),
    -- Notifications had been pruned up to here when counting began. Earlier rollups are left as they are.
    frozen_before  timestamptz,
    missing_before timestamptz,
    updated_at     timestamptz not null default now()
);
alter table stats_state replica identity full;
comment on table stats_state is 'How far statistics are collected. Delete its row to have them counted again.';

create table if not exists stats_change (
    notification_id uuid not null,
    -- The order of one notification's changes. 0 marks a first claim that was counted while in flight.
    position        bigint generated by default as identity,
    accepted_at     timestamptz not null,
    provider        text not null,
    phone_prefix    text,
    attempt         integer not null default 1,
    phase           text not null default 'sending',
    -- The token of a first claim, under which `acceptance` may have it.
    claim           uuid,
    send_at         timestamptz,
    last_request_at timestamptz,
    settled_at      timestamptz,
    delivery        text,
    delivery_at     timestamptz
)
with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
alter table stats_change replica identity full;
create index if not exists stats_change_of_notification on stats_change (notification_id);
comment on table stats_change is 'The previous states of changed notifications, until statistics are corrected.';

create or replace function phone_prefix(recipient text) returns text
language sql immutable parallel safe as $$
    select case when starts_with(recipient, '+') and strpos(recipient, '@') = 0 then left(left(recipient, -3), 8) end
$$;
comment on function phone_prefix is 'Enough of a phone number to tell its country. Null for other recipients.';

-- Called by the trigger of migrations/long/stats.sql, so that it sees the writes of every version. It stops after a week
-- without a collector, since nothing would empty the table after a downgrade.
create or replace function log_stats_change() returns trigger language plpgsql as $$
begin
    insert into stats_change (
        notification_id, accepted_at, provider, phone_prefix, attempt, phase, claim,
        send_at, last_request_at, settled_at, delivery, delivery_at)
    select old.id, old.accepted_at, old.provider, phone_prefix(old.recipient), old.attempt, old.phase,
        case when old.phase = 'sending' and old.due_at is null then old.owner end,
        old.send_at, old.last_request_at, old.settled_at, old.delivery, old.delivery_at
    where exists (select from stats_state where counted_until > now() - interval '7 days');
    return null;
end $$;

-- An older worker's user may have no privileges on the new tables.
do $$ begin
    execute format('alter function log_stats_change() security definer set search_path = %I, pg_temp', current_schema);
end $$;
