-- Instead of the constraints of the first release, the function that says the same and costs less. Rows that are there
-- obey already, so that none has to be read.
alter table entry
    drop constraint if exists row_is_sound,
    add constraint row_is_sound check (entry_is_sound(entry)) not valid,
    drop constraint if exists key_has_a_size,
    drop constraint if exists seq_belongs_to_a_stream,
    drop constraint if exists due_exactly_while_open,
    drop constraint if exists waits_before_the_first_attempt,
    drop constraint if exists parked_at_exactly_while_parked,
    drop constraint if exists settled_exactly_at_rest,
    drop constraint if exists sent_exactly_by_proof,
    drop constraint if exists owned_exactly_once_attempted,
    drop constraint if exists doubt_is_whole,
    drop constraint if exists parked_and_unconfirmed_are_in_doubt,
    drop constraint if exists certain_phases_are_not_in_doubt,
    drop constraint if exists claimed_request_is_known,
    drop constraint if exists counts_do_not_go_below_zero,
    drop constraint if exists generation_fits_a_send_key,
    drop constraint if exists delivery_has_its_time;
