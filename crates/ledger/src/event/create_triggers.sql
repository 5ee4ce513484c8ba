-- Starts recording events for DESTINATION. Idempotent, also when it runs concurrently.

-- The first lock blocks no writer while it waits for autovacuum to yield. The second must be granted promptly.
set local lock_timeout = '2s';
lock table entry, acceptance in share update exclusive mode;
set local lock_timeout = '200ms';
lock table entry, acceptance in share row exclusive mode;

-- Each trigger is checked separately, because a restore may have replaced one of the tables. Restored rows are older
-- than their transaction, and cause no event.
do $$ begin
    if not exists (select from pg_trigger where tgrelid = 'acceptance'::regclass and tgname = 'events_for_DESTINATION') then
        create trigger "events_for_DESTINATION" after insert on acceptance for each row
            when (new.at = now())
            execute function note_acceptance('DESTINATION');
    end if;
    -- A row trigger, because few rows meet the condition, and a transition table would copy them all.
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'new_events_for_DESTINATION') then
        create trigger "new_events_for_DESTINATION" after insert on entry for each row
            when (new.accepted_at = now() and new.phase not in ('queued', 'sending'))
            execute function note_change('DESTINATION');
    end if;
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'events_for_DESTINATION') then
        create trigger "events_for_DESTINATION" after update on entry for each row
            when (new.phase <> old.phase and new.phase not in ('queued', 'sending')
                or new.delivery is distinct from old.delivery and new.delivery is not null)
            execute function note_change('DESTINATION');
    end if;
end $$;

insert into event_destination (destination, is_enabled) values ('DESTINATION', true)
on conflict (destination) do update set is_enabled = true;
