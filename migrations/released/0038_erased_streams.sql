-- `nuncio forget` erases a stream name that contains the recipient. The stream's position stays, under a hash of the
-- name, so that an older message is still superseded. May run again on a partly restored ledger.
create or replace function erased_stream_name(channel text, name text) returns text
    language sql stable parallel safe
    as $$ select 'erased:' || encode(sha256(convert_to(channel || '/' || name, 'UTF8')), 'hex') $$;

-- A trigger, so that it holds for every statement that claims, including those of older workers.
create or replace function resume_erased_stream() returns trigger language plpgsql as $$
declare
    erased record;
begin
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

-- The first such erasure installs the trigger: until then claims do not pay for it, and this migration needs no lock on
-- `stream`. Runs with the owner's rights, which an operator's role may lack.
create or replace function track_erased_streams() returns void
    language plpgsql security definer set lock_timeout = '2s' as $$
begin
    if not exists (select from pg_trigger where tgrelid = 'stream'::regclass and tgname = 'resume_erased_stream') then
        create trigger resume_erased_stream before insert on stream
            for each row execute function resume_erased_stream();
    end if;
exception when duplicate_object then
    null; -- A concurrent erasure was first.
end $$;

do $$ begin
    execute format('alter function track_erased_streams() set search_path = %I, pg_temp', current_schema());
end $$;
