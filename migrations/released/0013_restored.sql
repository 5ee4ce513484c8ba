-- By what a ledger that went back in time is noticed: restored from a backup, or promoted from a standby that
-- lagged. May run again, on a ledger of which an older backup has replaced a part.

-- The timeline of the server's log: a promotion and a recovery to a point in time begin a new one.
do $$
begin
    perform pg_walfile_name(pg_current_wal_lsn());
    create or replace function wal_timeline() returns text language sql volatile
        as 'select left(pg_walfile_name(pg_current_wal_lsn()), 8)';
exception when feature_not_supported or insufficient_privilege then
    -- A service that keeps no such log.
    create or replace function wal_timeline() returns text language sql volatile as 'select ''0''::text';
end $$;

-- The last moment at which a process with the ledger was alive. One row; a restore may add its own to it, which
-- shows. So nothing here is unique.
create table if not exists heartbeat (
    -- ledger_identity() then.
    identity text not null,
    -- The transaction that wrote the row, as its xmin says too, unless it was copied here.
    written_by text not null default (txid_current() % 4294967296)::text,
    at       timestamptz not null,
    -- The longest lease of those processes: what was claimed until then may be sent for so long.
    lease    interval not null
)
with (fillfactor = 50);

-- Which ledger this is: the oid of its table, which is another one after a restore, and the timeline.
--
-- Looked up each time: a plan that was made before would keep the oid of a table that is gone. None where there is no
-- ledger, or a restore is not done with it: keys come after all rows.
create or replace function ledger_identity() returns text language sql volatile
    as $$
        select case when to_regclass('entry_pkey') is not null then
            to_regclass('entry')::oid::text || '/' || wal_timeline() end
    $$;

create or replace function ledger_has_changed() returns text language plpgsql volatile
    as $$ begin
        raise exception 'the ledger is being restored, or was replaced: nothing is claimed before that was looked at'
            using errcode = 'NU001';
    end $$;

-- True, or an error. Every statement asks it that claims something to be sent.
create or replace function ledger_is(known text) returns boolean language sql volatile
    as $$ select case when ledger_identity() = known then true else ledger_has_changed()::boolean end $$;

-- Times of which this ledger knows nothing.
create table if not exists gap (
    -- The last moment that it knows of, and the last one at which the lost one may have been written.
    since      timestamptz not null,
    until      timestamptz not null,
    -- No request of a claim that was lost can go out after this.
    sends_end  timestamptz not null,
    -- What showed it: restored, promoted, went_back or by_hand.
    sign       text not null,
    noticed_at timestamptz not null default now(),
    -- Notifications that may have been sent in it, by their rows.
    doubted    bigint not null default 0,
    -- Those are all in doubt. Nothing is claimed before.
    done       boolean not null default false
);

-- Which key the entries of the suppression list were hashed with: a hash under that key. One that the present key
-- does not give shows that the list or its key was restored alone.
create table if not exists suppression_fit (
    hash bytea not null
);

-- What changes these tables would be refused where all tables are published, since they have no key.
alter table heartbeat replica identity full;
alter table gap replica identity full;
alter table suppression_fit replica identity full;

comment on table heartbeat is 'When a process of nuncio was last alive, and which copy of the ledger it had.';
comment on table gap is 'Times that are missing in this ledger, since it was restored or its server replaced.';
comment on table suppression_fit is 'Shows whether the suppression list and its key belong together.';
