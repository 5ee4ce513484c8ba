-- Copies in a stream, and the channel setting `per_stream`.

-- Whether two notifications are copies of one message.
create function are_copies(one uuid, other uuid) returns boolean
    language plpgsql stable strict parallel safe as $$
begin
    return exists (
        select from message_copy a join message_copy b using (message_id)
        where a.notification_id = one and b.notification_id = other);
end $$;

-- Whether another message has taken this position in the stream, or a later one. Copies share their position.
create or replace function is_behind_stream(seq bigint, id uuid, stream_seq bigint, taken_by uuid) returns boolean
    language sql stable parallel safe as $$
    select stream_seq > seq or (stream_seq = seq and taken_by <> id and not are_copies(id, taken_by))
$$;

-- Counts a notification against `per_stream`, and returns null. If others hold the quota, it returns the seconds to wait:
-- until the oldest stops counting, or less if a request is in flight, which may still fail. That shorter wait doubles.
create function reserve_stream_quota(of_channel text, own uuid, counter bytea, quota bigint, seconds float8)
returns float8
    language plpgsql set plan_cache_mode = force_generic_plan as $$
begin
    if reserve_quotas(of_channel, array[own], array[counter], quota, seconds, false) = array['reserved'] then
        return null;
    end if;
    return (
        select coalesce(least(seconds - max(age), min(greatest(age, 1)) filter (where state = 'in flight')), 1)
        from (
            select extract(epoch from now() - at)::float8 as age, state
            from quota_reservations(of_channel, counter, own, seconds, quota)
            where state <> 'free' order by at desc limit quota) held);
end $$;

comment on table recipient_quota is
    'Recent notifications to each recipient for per_recipient, and to each recipient of a stream for per_stream.';
comment on column entry.wait_reason is
    'outside_send_window or over_stream_limit if last_text describes a wait instead of a response. Null once sent. '
    'Ignored while last_text is null.';
comment on column history.code is
    'Set if nuncio acts on the line: resent_by_operator, marked_sent, closed_by_operator, cancelled_by_operator, '
    'resent_on_absence, pinned, in_doubt, window_closed or over_stream_limit. Erased by `nuncio forget`.';
comment on table message_copy is 'Which notifications are copies of one message, and its key.';
