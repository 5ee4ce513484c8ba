-- Detects a ledger that has gone back in time, because it was restored from a backup or promoted from a lagging
-- standby.

-- wal_timeline() changes with a promotion or a point-in-time recovery. It is constant where the server does not reveal
-- it, as on Aurora.
do $$ begin
    perform pg_walfile_name(pg_current_wal_lsn());
    create function wal_timeline() returns text language sql as 'select left(pg_walfile_name(pg_current_wal_lsn()), 8)';
exception when object_not_in_prerequisite_state or feature_not_supported or insufficient_privilege then
    create function wal_timeline() returns text language sql as 'select ''0''::text';
end $$;

-- Identifies this copy of the ledger by the oid of `entry`, which a restore changes, and by the timeline. It looks the
-- name up each time, because a cached plan would keep the oid of a dropped table. Null while a restore is loading rows,
-- because keys are added after them.
create function ledger_identity() returns text
    language sql as $$
    select case when to_regclass('entry_pkey') is not null then
        to_regclass('entry')::oid::text || '/' || wal_timeline() end
$$;

-- Raises the error of require_ledger(), which an SQL function cannot do itself.
create function ledger_has_changed() returns text
    language plpgsql as $$ begin
        raise exception 'the ledger is being restored, or was replaced: nothing is claimed before that was looked at'
            using errcode = 'NU001';
    end $$;

-- Returns true, or fails. Every statement that claims something to be sent calls it.
create function require_ledger(known text) returns boolean
    language sql as $$ select case when ledger_identity() = known then true else ledger_has_changed()::boolean end $$;

-- The last moment at which a process was alive. There is one row, unless a restore has added its own.
--
-- Never rewrite this table in a migration, as a new column with a volatile default would. That changes the row's
-- `xmin`, which looks like a restore.
create table heartbeat (
    -- ledger_identity() at that time.
    identity      text not null,
    -- The transaction that wrote the row. It equals the row's `xmin`, unless the row was copied here.
    written_by    text not null default (txid_current() % 4294967296)::text,
    at            timestamptz not null,
    -- A claim that was made by then can be sent for this long.
    longest_lease interval not null,
    row_id        uuid primary key default gen_random_uuid()
)
with (fillfactor = 50);
comment on table heartbeat is 'When a process of nuncio was last alive, and which copy of the ledger it had.';

-- Gives a restored heartbeat a new key. Otherwise it would collide with the row of the ledger that was dumped, and that
-- restore would go undetected. Logical replication fires no trigger, so it keeps the key.
create function renew_row_id() returns trigger language plpgsql as $$
begin
    new.row_id := gen_random_uuid();
    return new;
end $$;
create trigger renew_row_id before insert on heartbeat for each row execute function renew_row_id();

-- The periods that were lost. Anything that was open during a gap may have been sent.
create table gap (
    -- The last moment that this ledger knows of, and the last at which the lost one may have been written.
    since              timestamptz not null,
    until              timestamptz not null,
    -- No lost claim can make a request after this time.
    sends_end          timestamptz not null,
    -- What revealed it: restored, promoted, went_back or by_hand.
    sign               text not null,
    noticed_at         timestamptz not null default now(),
    -- The number of notifications that may have been sent in it.
    doubted            bigint not null default 0,
    -- All of them have been marked as in doubt. Until then, only newer rows are claimed.
    done               boolean not null default false,
    -- Which rows an operator has declared unaffected: `all`, or the `scheduled` ones.
    released           text,
    row_id             uuid primary key default gen_random_uuid(),
    -- `until` when an operator acknowledged it. If a worker extends it later, it needs another acknowledgement.
    acknowledged_until timestamptz,
    -- The latest `accepted_at` when it was recorded or extended. Later rows are not marked: their insert knew of the gap.
    last_accepted_at   timestamptz not null default 'infinity'
);
comment on table gap is 'Periods that are missing from this ledger because of a restore or failover.';

create function gap_candidates(until timestamptz) returns table (id uuid, channel text)
    language sql stable as $$
    select id, channel from (
        select id, channel, accepted_at, due_at from open_notification
        -- A row that waits for a retry cannot be rescheduled.
        where phase <> 'queued' or due_at <= until or sends = 0
        union all
        select id, channel, accepted_at, due_at from entry where waits_since is not null and phase = 'queued'
    ) open
    -- The margin covers rows written after the last heartbeat by a clock that was ahead.
    where due_at <= until or accepted_at <= until + interval '5 seconds'
$$;
comment on function gap_candidates(timestamptz) is
    'The notifications that may have been sent in a gap that ends at this time.';

-- The rows that an operator can release from a gap's doubt.
create table gap_row (
    notification_id uuid primary key,
    -- The start of the first gap that affected it.
    since           timestamptz not null,
    -- It was not due, so only a lost `reschedule` could have sent it.
    scheduled       boolean not null,
    -- As the gap set it in `entry`. A later request changes it there.
    last_request_at timestamptz not null
);
comment on table gap_row is 'Notifications that were neither claimed nor in doubt before a gap, and can be released.';

-- The next three tables let nuncio recognize a message whose row a gap has lost, whatever its timestamp. They are
-- emptied a day after the gap was noticed. Recipients and texts are stored only as keyed hashes.

-- How far each provider's log has been listed for a gap.
create table gap_listing (
    noticed_at timestamptz not null,
    provider   text not null,
    -- The start of the last listing that ended, and of the last that did not fail.
    tried_at   timestamptz not null,
    listed_at  timestamptz,
    -- The log had settled by `listed_at`.
    is_final   boolean not null,
    primary key (noticed_at, provider)
);
comment on table gap_listing is 'The progress of listing the providers'' logs after a gap.';

-- The messages in those listings that no row accounts for.
create table gap_record (
    -- A hash of the send key, or else of the provider's id.
    identity        bytea primary key,
    -- The start of the gaps for which it was listed, and when the last of them was noticed.
    since           timestamptz not null,
    noticed_at      timestamptz not null,
    -- The notification that its send key names.
    notification_id uuid,
    -- Null if the log does not show it, or `nuncio forget` has erased it.
    recipient       bytea,
    -- Its recipient and text, if it has no send key.
    fingerprint     bytea,
    -- The notification that it may be. Another can take its place while that one has no row.
    taken_by        uuid,
    -- That notification has been put in doubt, or counted as a possible duplicate.
    is_applied      boolean not null default false
);
create index gap_record_named on gap_record (notification_id) where notification_id is not null;
create index gap_record_fingerprint on gap_record (fingerprint) where fingerprint is not null;
create index gap_record_taken on gap_record (taken_by) where taken_by is not null;
create index gap_record_unapplied on gap_record (taken_by) where taken_by is not null and not is_applied;
comment on table gap_record is 'Messages that a provider sent in a gap, and whose rows the ledger has lost.';

-- The new messages that a later listing may still show. Each is undated, or dated after the gap. It has no
-- fingerprint if it is dated after the detection. A record with its recipient and text may be another message's, so
-- only a send key can prove it sent.
create table gap_arrival (
    notification_id uuid primary key,
    noticed_at      timestamptz not null,
    recipient       bytea not null,
    fingerprint     bytea,
    -- It waits for the first listing, at most until this time.
    waits_until     timestamptz
);
create index gap_arrival_waiting on gap_arrival (waits_until) where waits_until is not null;
comment on table gap_arrival is 'Notifications that arrived after a gap, and that the gap may have lost.';

-- An application that was restored together with the ledger may issue a message key again, for another recipient. A log
-- may redact an address, or rewrite the prefix of a number.
create function is_reused_key(own text, accepted_at timestamptz, doubt_generation integer, logged text, logged_at timestamptz)
returns boolean
    language sql stable as $$
    select case when own like '%@%' then logged like '%@%' and logged not like '%*%' and logged <> lower(own)
            else own ~ '[0-9]{8}$' and logged ~ '[0-9]{8}$' and right(logged, 8) <> right(own, 8) end is true
        and doubt_generation is distinct from gap_generation()
        and exists (select from gap
            where noticed_at < accepted_at and logged_at <= greatest(sends_end, noticed_at) + interval '1 minute')
$$;
comment on function is_reused_key(text, timestamptz, integer, text, timestamptz) is
    'Whether a record from a gap has the send key of a later notification, but another recipient.';

-- Changes of server that lost nothing.
create table switchover (
    -- These two are from the last heartbeat before it. A worker that remembers a later one records a gap after all.
    identity     text not null,
    heartbeat_at timestamptz not null,
    noticed_at   timestamptz not null default now(),
    row_id       uuid primary key default gen_random_uuid()
);
comment on table switchover is 'Promotions and server upgrades for which no gap was recorded.';

-- Markers that an earlier server left behind.
create table orphaned_marker (
    name   text not null,
    row_id uuid primary key default gen_random_uuid()
);
comment on table orphaned_marker is 'Session markers of servers whose shutdown this database did not record.';
