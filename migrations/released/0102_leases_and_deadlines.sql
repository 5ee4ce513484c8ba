-- Leases of housekeeping tasks (src/ledger/status/processes.rs), and deadlines of claims. May run again.

alter table process add column if not exists tasks text[];
comment on column process.tasks is
    'The housekeeping that it is configured for. Of the running processes that list a task, the oldest runs it.';

-- Whether a claim may still insert. It first waits for an earlier try, whose commit the caller has to find.
create or replace function is_claim_in_time(token uuid, deadline timestamptz) returns boolean
    language plpgsql strict
    as $$ begin
        perform pg_advisory_xact_lock(4850271, hashtext(token::text));
        return clock_timestamp() < deadline;
    end $$;
