-- A notification that a gap has left queued can be counted as resent before it is due. If it is stopped before its first
-- claim, that resend was never made.
create or replace function requested_duplicates(possible_duplicates integer, sends integer, doubt_generation integer)
returns integer language sql immutable as $$
    select case when doubt_generation = gap_generation() and sends > 0 then possible_duplicates
        else least(possible_duplicates, greatest(sends - 1, 0)) end
$$;
