-- Who has asked to be forgotten: `nuncio forget`. A keyed hash stands for the recipient and the content of their
-- notifications, so that a message which comes again is known. May run again, on a ledger of which an older backup has
-- replaced a part.

-- The record of it, which names nobody.
create table if not exists erasure (
    at            timestamptz not null default now(),
    kind          text not null,
    -- suppression_hash() of the address.
    recipient     bytea not null,
    actor         text not null,
    reason        text not null,
    notifications bigint not null,
    quarantined   bigint not null
);
alter table erasure replica identity full;
comment on table erasure is 'Whose data was erased on request, by whom and why. Names nobody.';
comment on column erasure.recipient is 'A keyed hash of the address, as on the suppression list.';
comment on column notification.recipient is
    'In canonical form: +442079460018 (E.164); ann@example.org, with the domain in lower case and ASCII. Empty for one '
    'that was erased on request, or cancelled before its message came.';

-- As before, and one rule more.
create or replace function entry_is_sound(e entry) returns boolean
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
        -- Erased, or cancelled before its message came: no worker of any version sends it, nor a person.
        when e.recipient = '' and (e.phase in ('queued', 'parked') or e.due_at is not null)
            then 'nobody_is_written_to'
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
