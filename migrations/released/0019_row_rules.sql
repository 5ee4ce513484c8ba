-- The rules for rows of the ledger, in a function. Postgres parses the constraints of a table again for each
-- statement that writes to it, which took a third of the time of a claim; it parses a function once in a session.
-- Each start tries to put it in their place: see migrations/long.
create function entry_is_sound(e entry) returns boolean
language plpgsql immutable as $$
declare
    broken constant text := case
        when octet_length(e.key) not between 1 and 1024 then 'key_has_a_size'
        when (e.seq is null) <> (e.stream is null) then 'seq_belongs_to_a_stream'
        when not case e.phase
            when 'queued' then (e.due_at is not null) = (e.waits_since is null)
            when 'sending' then e.due_at is not null
                or (e.attempt = 1 and e.doubt_since is null and e.last_request_at is not null)
            else e.due_at is null end then 'due_exactly_while_open'
        when e.waits_since is not null and (e.attempt <> 0 or e.stream is null)
            then 'waits_before_the_first_attempt'
        when (e.parked_at is not null) <> (e.phase = 'parked') then 'parked_at_exactly_while_parked'
        when (e.settled_at is null) <> (e.phase in ('queued', 'sending', 'parked'))
            then 'settled_exactly_at_rest'
        when (e.settled_by is not null) <> (e.phase = 'sent') then 'sent_exactly_by_proof'
        when (e.owner is not null) <> (e.attempt > 0) then 'owned_exactly_once_attempted'
        when num_nulls(e.doubt_since, e.doubt_cause, e.doubt_generation) not in (0, 3) then 'doubt_is_whole'
        when e.phase in ('parked', 'unconfirmed') and e.doubt_since is null
            then 'parked_and_unconfirmed_are_in_doubt'
        when e.phase in ('sent', 'failed', 'expired', 'superseded', 'suppressed', 'cancelled')
            and e.doubt_since is not null then 'certain_phases_are_not_in_doubt'
        when e.phase = 'sending' and e.request_hash is null then 'claimed_request_is_known'
        when least(e.attempt, e.sends, e.checks, e.empty_reads, e.possible_duplicates) < 0
            then 'counts_do_not_go_below_zero'
        -- As many as a send key can name.
        when e.generation not between 1 and 65535 then 'generation_fits_a_send_key'
        when (e.delivery is null) <> (e.delivery_at is null) then 'delivery_has_its_time'
        end;
begin
    if broken is not null then
        raise check_violation using
            message = format('new row for relation "entry" violates check constraint "%s"', broken),
            detail = format('Notification %s.', e.id),
            table = 'entry',
            constraint = broken;
    end if;
    return true;
end $$;
