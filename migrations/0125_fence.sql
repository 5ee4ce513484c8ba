-- Excludes every earlier release from the ledger, and removes what served them. No table is rewritten.
--
-- `schema::gate` has found no live process of those releases. One that it missed, because it was frozen or cut off,
-- fails on three new names: it cannot claim a row, write a heartbeat, or claim a delivery resend. A constraint would not
-- do, because those releases blame a violation on the message.
alter table entry rename owner to token;
alter table heartbeat rename lease to longest_lease;
alter function ledger_is rename to require_ledger;
do $$ begin
    execute replace(pg_get_functiondef('entry_is_sound'::regproc), 'e.owner', 'e.token');
    execute replace(pg_get_functiondef('log_stats_change'::regproc), 'old.owner', 'old.token');
end $$;

-- Every release refuses to start if this table has a version that it does not know. It keeps no row of the earlier
-- migrations, so such a row can only come from a dump that was restored over the ledger. It has no key, because a worker
-- may create the ledger before a backup is restored into it.
create table if not exists _sqlx_migrations (
    version bigint not null, description text not null, installed_on timestamptz not null default now(),
    success boolean not null, checksum bytea not null, execution_time bigint not null);
delete from _sqlx_migrations where version < 125;
alter table _sqlx_migrations
    drop constraint if exists _sqlx_migrations_pkey,
    replica identity full,
    add oldest_schema bigint;
comment on table _sqlx_migrations is 'The migrations that have been applied, from 125 on.';
comment on column _sqlx_migrations.oldest_schema is
    'A program may run if it knows at least this migration. If null, it must know the migration of this row.';

-- Without this name, an earlier `nuncio check` passes and advises `nuncio migrate`. The view also keeps
-- `pg_restore --clean` from dropping the table, and with it the proof that the dump is older than the ledger.
drop table if exists nuncio_migration;
create view nuncio_migration as select version, checksum, success, oldest_schema from _sqlx_migrations;
comment on view nuncio_migration is
    'The ledger''s _sqlx_migrations, under a name that no other application on the search path uses.';
do $$ declare reader text; begin
    for reader in
        select case grantee when 0 then 'public' else grantee::regrole::text end
        from pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
        where oid = 'entry'::regclass and privilege_type = 'SELECT'
    loop
        execute format('grant select on nuncio_migration to %s', reader);
    end loop;
end $$;

-- Earlier releases made these three changes at startup, whenever they got the lock.
alter table acceptance replica identity full;
alter table provider_message replica identity full;

-- The function checks the same rules as the separate constraints at a third less cost, so existing rows need no check.
do $$ declare name text; begin
    for name in select conname from pg_constraint where conrelid = 'entry'::regclass and contype = 'c'
        and strpos(pg_get_functiondef('entry_is_sound'::regproc), quote_literal(conname)) > 0
    loop
        execute format('alter table entry drop constraint %I', name);
    end loop;
    if not exists (select from pg_constraint where conrelid = 'entry'::regclass and conname = 'row_is_sound') then
        alter table entry add constraint row_is_sound check (entry_is_sound(entry)) not valid;
    end if;
    -- An existing trigger must keep its oid, which `stats_state` holds.
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'stats_change') then
        create trigger stats_change after update on entry for each row
            when (old.settled_at is not null or new.settled_at is not null
                or old.phase = 'sending' and old.due_at is null
                or old.provider <> new.provider)
            execute function log_stats_change();
    end if;
end $$;

-- Some releases erased content without scrubbing. A scan searched for their rows, and a trigger queued those behind it.
-- This finishes the scan. Without the trigger, its position proves nothing.
insert into erasure_backlog
select id from entry
where accepted_at > coalesce((
        select position from content_cursor where channel = scrub_cursor()
            and exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'queue_for_scrubbing')),
        '-infinity')
    and request_hash is distinct from erased_request_hash() and is_erased(content)
on conflict do nothing;
delete from content_cursor where channel = scrub_cursor();

drop trigger if exists queue_for_scrubbing on entry;
drop trigger if exists guard_attachments on entry;
drop trigger if exists guard_erased_content on entry;
drop function queue_for_scrubbing, scrub_cursor, guard_attachments, skip_row, guard_erased_content,
    refuse_erased_content, has_newer_message, reserve_recipients, install_erasure_trigger;

-- Installs one missing trigger `guard_erased_text`, and returns whether there was one. Only one, because a transaction
-- that locks several of these tables could deadlock with the send path. They are installed before the first erasure, so
-- other ledgers do not pay for them. Runs with the owner's rights.
create function install_erasure_trigger() returns boolean
    language plpgsql security definer set lock_timeout = '2s' as $$
declare
    missing record;
begin
    select * into missing from (values
        ('entry', 'update of last_text', $w$new.last_text is not null and new.request_hash = 'erased'$w$),
        ('history', 'insert', $w$new.event <> 'person'$w$),
        ('unread_answer', 'insert', 'true'),
        ('webhook_event', 'insert', $w$strpos(new.body, '"reason_text"') > 0$w$),
        ('refused_event', 'insert', $w$strpos(new.body, '"reason_text"') > 0$w$)
    ) as t(on_table, event, condition)
    where not exists (select from pg_trigger where tgrelid = on_table::regclass and tgname = 'guard_erased_text')
    limit 1;
    -- pg_restore would fail on a trigger that exists. It adds foreign keys after triggers.
    if not found or not exists (select from pg_constraint where confrelid = 'entry'::regclass) then
        return false;
    end if;
    -- This lock blocks no writer while it waits for autovacuum or an index build. The next must be granted promptly.
    execute format('lock table %I in share update exclusive mode', missing.on_table);
    perform set_config('lock_timeout', '200ms', true);
    execute format(
        'create trigger guard_erased_text before %s on %I for each row when (%s) execute function guard_erased_text()',
        missing.event, missing.on_table, missing.condition);
    return true;
exception when duplicate_object then
    return true; -- Another process was first.
end $$;
do $$ begin
    execute format('alter function install_erasure_trigger() set search_path = %I, pg_temp', current_schema());
end $$;

-- The notifications that are known to have the id of a record in a provider's log. Two provider names may share an
-- account, and two accounts may use the same id for different messages. So an id that is recorded under another name
-- counts only if the recipient is the same.
create or replace function message_owners(provider text, provider_id text, recipient text)
returns table (id uuid, recipient text) language sql stable as $$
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
drop function record_owners;

-- Releases up to 0.7.0 copied a provider's pause to its circuit breaker, for ten years if the pause had no end. The
-- pause itself stays. A provider that was unavailable anyway is probed when its pause ends.
delete from closed_provider where detail = 'paused';
update closed_provider c set opens_at = least(opens_at, now())
where exists (select from pause p where (p.part, p.name) = ('provider', c.provider)
    and (c.opens_at = p.until or c.opens_at > p.since + interval '9 years'));

-- The `prune` of some releases did not know these tables.
delete from provider_request r where not exists (select from entry where id = r.notification_id);
delete from quarantined_event v
where not exists (select from quarantine q where (q.queue, q.digest, q.reason) = (v.queue, v.digest, v.reason));

-- Collectors dated this ahead, to hold off those of earlier releases.
update stats_state set updated_at = least(updated_at, now());
