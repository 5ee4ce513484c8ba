-- A claim that met an uncommitted erasure of its stream's name found no position under either name, so an older message
-- was not superseded. The trigger now waits for the erasure, with the lock that the claim takes anyway. May run again.

create or replace function resume_erased_stream() returns trigger language plpgsql as $$
declare
    erased record;
begin
    perform from stream where name = new.name and channel = new.channel for no key update;
    select seq, taken_by into erased from stream
    where name = erased_stream_name(new.channel, new.name) collate "C" and channel = new.channel;
    if found then
        new.before := erased.seq;
        if new.seq is null or new.seq <= erased.seq then
            new.seq := erased.seq;
            new.taken_by := erased.taken_by;
        end if;
    end if;
    return new;
end $$;
