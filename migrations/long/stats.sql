-- Logs the changes of notifications that statistics depend on. Idempotent, and safe to run concurrently.
-- The first lock blocks no writer, and autovacuum yields to it after a second. The second must be granted promptly.
set local lock_timeout = '2s';
lock table entry in share update exclusive mode;
set local lock_timeout = '200ms';
do $$ begin
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'stats_change') then
        -- Claiming and accepting a first attempt updates no row, and claims and retries do not meet the condition.
        create trigger stats_change after update on entry for each row
            when (old.settled_at is not null or new.settled_at is not null
                or old.phase = 'sending' and old.due_at is null
                or old.provider <> new.provider)
            execute function log_stats_change();
    end if;
end $$;
