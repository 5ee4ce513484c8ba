-- How latest_only and same_text_within work together: see src/domain/gate/same_text.rs. May run again.

alter table recipient_message
    -- False if asked_at is only the time at which a worker read the message from a queue. Null in earlier rows.
    add column if not exists is_time_known boolean,
    -- False if the delivery of a diverted message is no reason to avoid the route that it left.
    add column if not exists counts_as_rescue boolean;
comment on table recipient_message is
    'When each notification of a channel with latest_only or same_text_within was asked for, by recipient.';

-- These are set only in a text's further reservations, which earlier releases do not read.
alter table recent_text
    -- When the notification was due, if that is known.
    add column if not exists due_at timestamptz,
    -- A repeat has replaced the notification, so none waits for it any more.
    add column if not exists is_replaced boolean,
    -- The reservation applies only to this repeat, which waits for the notification.
    add column if not exists awaited_by uuid;

-- As before, with is_time_known.
create or replace function record_recipient_messages(
    of_channel text, notifications uuid[], hashes bytea[], timestamps timestamptz[], inserted uuid[]
) returns boolean language plpgsql set plan_cache_mode = force_generic_plan as $$
begin
    insert into recipient_message (notification_id, channel, recipient, asked_at, is_time_known)
    select id, of_channel, hash, least(occurred_at, now()), occurred_at is not null
    from unnest(notifications, hashes, timestamps) u(id, hash, occurred_at) where id = any(inserted);
    return true;
end $$;

-- When a notification was due. Null if it may have waited in a queue for an unknown time.
create or replace function known_due_time(hash bytea, own uuid)
returns timestamptz language plpgsql stable set plan_cache_mode = force_generic_plan as $$
begin
    return (
        select case when send_at >= accepted_at then send_at else (
            select case when is_time_known then greatest(asked_at, send_at) end from recipient_message
            where recipient = hash and asked_at <= accepted_at and notification_id = own
            order by asked_at desc limit 1) end
        from entry where id = own);
end $$;

-- The part of possible_duplicates that is not a resend: 1 if the notification has replaced another with its text.
create or replace function replaced_texts(own uuid) returns integer language sql stable as $$
    select coalesce((select 1 from history where notification_id = own and event = 'replace' limit 1), 0)
$$;

-- The other part. A repeat that has replaced its original still has all of its own resends.
create or replace function counted_resends(own uuid, possible_duplicates integer) returns integer language sql stable as $$
    select case when possible_duplicates > 0 then possible_duplicates - replaced_texts(own) else 0 end
$$;

-- For comparing. It omits the comma or the brace that follows the other fields.
create or replace function content_without_metadata(content bytea) returns bytea language sql immutable as $$
    select substring(content for greatest(length(content) - coalesce(length(content_metadata(content)), 0) - 1, 0))
$$;

-- Whether a newer message to its recipient overtakes a notification. Earlier releases call has_newer_message().
-- `ignores_repeats`: a repeat could not replace a notification in doubt, so it does not overtake one either.
create or replace function is_overtaken(of_channel text, hash bytea, own uuid, ignores_repeats boolean)
returns boolean language plpgsql stable set plan_cache_mode = force_generic_plan as $$
declare
    -- Messages that are posted together arrive within this time, and AMQP timestamps have whole seconds.
    margin constant interval := interval '3 seconds';
    latest uuid;
begin
    select notification_id into latest from recipient_message
    where recipient = hash and channel = of_channel order by asked_at desc limit 1;
    if not found or latest = own then
        return false;
    end if;
    return exists (
        select from entry older, lateral (
            select notification_id from recipient_message
            where recipient = hash and channel = of_channel
                -- One that had expired by then was lost, not overtaken.
                and asked_at <= coalesce(older.expires_at, 'infinity')
                -- It has no record if it arrived before the setting.
                and asked_at >= margin + coalesce((
                    select asked_at from recipient_message where recipient = hash and notification_id = own
                    order by asked_at desc limit 1), older.accepted_at)
            offset 0) later
        where older.id = own and (
            select case
                when send_at > now() then false
                when phase = 'cancelled' then coalesce(send_at <= settled_at, true)
                when phase = 'suppressed' then not exists (
                    select from error_detail d
                    where d.notification_id = newer.id and d.attempt = newer.attempt and d.reason = 'same_text')
                when ignores_repeats and older.doubt_since is not null and phase not in ('sent', 'failed')
                    then content_without_metadata(newer.content) <> content_without_metadata(older.content)
                else true end
            from notification newer where id = later.notification_id));
end $$;
