-- Has the ledger note events for DESTINATION from now on. May run again, and several times at once.
-- The first lock holds up no writer, and an automatic vacuum gives way to it after a second; the other must be had at once.
set local lock_timeout = '2s';
lock table entry, acceptance in share update exclusive mode;
set local lock_timeout = '200ms';
lock table entry, acceptance in share row exclusive mode;
do $$ begin
    -- Each by itself: a restore may have replaced one of the tables.
    if not exists (select from pg_trigger where tgrelid = 'acceptance'::regclass and tgname = 'events_for_DESTINATION') then
        -- Rows that are restored from a backup are older than their transaction, and no news.
        create trigger events_for_DESTINATION after insert on acceptance for each row
            when (new.at = now())
            execute function note_acceptance('DESTINATION');
    end if;
    -- By row, with a condition: nearly no row fulfils it, and a transition table would have a copy of each.
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'new_events_for_DESTINATION') then
        create trigger new_events_for_DESTINATION after insert on entry for each row
            when (new.accepted_at = now() and new.phase not in ('queued', 'sending'))
            execute function note_change('DESTINATION');
    end if;
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'events_for_DESTINATION') then
        create trigger events_for_DESTINATION after update on entry for each row
            when (new.phase <> old.phase and new.phase not in ('queued', 'sending')
                or new.delivery is distinct from old.delivery and new.delivery is not null)
            execute function note_change('DESTINATION');
    end if;
    if not exists (select from event_sender where destination = 'DESTINATION') then
        insert into event_sender values ('DESTINATION', gen_random_uuid(), '-infinity');
    end if;
end $$;
