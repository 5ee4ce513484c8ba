-- The order of notifications: streams, rescheduling, and the channel setting `latest_only`.

-- The position of each stream. A row outlives its notifications for as long as one of them can arrive again.
create table stream (
    channel  text not null,
    name     text collate "C" not null,
    -- The highest position that was taken, and by which notification. Both are null while the first ones wait.
    seq      bigint,
    taken_by uuid,
    taken_at timestamptz not null default now(),
    -- The position before the last claim. The messages in between had not arrived.
    before   bigint,
    -- When a worker must next check whose turn it is. Null unless a notification waits.
    look_at  timestamptz,
    -- The name comes first, because it alone tells most streams apart.
    primary key (name, channel),
    constraint place_is_whole check ((seq is null) = (taken_by is null))
)
-- Every ordered claim updates a row.
with (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.05);
create index stream_look on stream (channel, look_at) where look_at is not null;
comment on table stream is 'The position of each stream on ordered channels.';

-- Whether two notifications are copies of one message.
create function are_copies(one uuid, other uuid) returns boolean
    language plpgsql stable strict parallel safe as $$
begin
    return exists (
        select from message_copy a join message_copy b using (message_id)
        where a.notification_id = one and b.notification_id = other);
end $$;

-- Whether another message has taken this position in the stream, or a later one. Copies share their position.
create function is_behind_stream(seq bigint, id uuid, stream_seq bigint, taken_by uuid) returns boolean
    language sql stable parallel safe as $$
    select stream_seq > seq or (stream_seq = seq and taken_by <> id and not are_copies(id, taken_by))
$$;

-- `nuncio forget` erases a stream name that contains the recipient. The stream's position stays under this hash, so
-- that an older message is still superseded.
create function erased_stream_name(channel text, name text) returns text
    language sql stable parallel safe
    as $$ select 'erased:' || encode(sha256(convert_to(channel || '/' || name, 'UTF8')), 'hex') $$;

-- Continues a stream at the position that its erased name has. It first waits for an uncommitted erasure, or it would
-- find the position under neither name.
create function resume_erased_stream() returns trigger
    language plpgsql as $$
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

-- Installs that trigger at the first such erasure, so that other ledgers do not pay for it in every ordered claim. Runs
-- with the owner's rights, which an operator's role may lack.
create function track_erased_streams() returns void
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

-- Keeps an older message from reverting the times of a rescheduled notification. Only notifications that a message with
-- `reschedule` has named have a row.
create table reschedule (
    notification_id uuid primary key,
    -- When the message whose times apply happened, or else when it arrived. `-infinity` if that is unknown.
    as_of           timestamptz not null,
    -- What the last such message said, by which a redelivery without a timestamp is recognized.
    said            text[] not null,
    first_at        timestamptz not null default now()
);
-- For retention.
create index reschedule_first_at on reschedule (first_at);
comment on table reschedule is
    'Which message last set the times of a rescheduled notification, so that an older one cannot revert them.';

-- Finds a newer message to the same recipient. Claims call the functions below instead of naming this table, so that
-- other channels do not even open it.
create table recipient_message (
    notification_id  uuid not null,
    channel          text not null,
    -- The keyed hash of the suppression list.
    recipient        bytea not null,
    -- The message's timestamp, but no later than its arrival.
    asked_at         timestamptz not null,
    -- Set if it started at this provider because a request of the notification `diverted_after` had not arrived.
    diverted_to      text,
    diverted_after   uuid,
    -- False if `asked_at` is only the time at which a worker read the message from a queue. Null in old rows.
    is_time_known    boolean,
    -- False if the delivery of a diverted message is no reason to avoid the route that it left.
    counts_as_rescue boolean,
    primary key (recipient, asked_at, notification_id),
    constraint diversion_is_whole check ((diverted_to is null) = (diverted_after is null))
);
create index recipient_message_asked on recipient_message (asked_at);
create index recipient_message_diverted on recipient_message (notification_id) where diverted_to is not null;
create index recipient_message_rescue on recipient_message (diverted_after) where diverted_after is not null;
comment on table recipient_message is
    'When each notification of a channel with latest_only or same_text_within was asked for, by recipient.';

-- Records the messages of a batch that were inserted. The first three arrays are parallel. Always returns true.
create function record_recipient_messages(
    of_channel text, notifications uuid[], hashes bytea[], timestamps timestamptz[], inserted uuid[])
returns boolean
    language plpgsql set plan_cache_mode = force_generic_plan as $$
begin
    insert into recipient_message (notification_id, channel, recipient, asked_at, is_time_known)
    select id, of_channel, hash, least(occurred_at, now()), occurred_at is not null
    from unnest(notifications, hashes, timestamps) u(id, hash, occurred_at) where id = any(inserted)
    on conflict (recipient, asked_at, notification_id) do nothing;
    return true;
end $$;

-- Whether a newer message to its recipient overtakes a notification. With `ignores_repeats`, a repeat does not overtake
-- a notification in doubt, which it could not replace either.
create function is_overtaken(of_channel text, hash bytea, own uuid, ignores_repeats boolean) returns boolean
    language plpgsql stable set plan_cache_mode = force_generic_plan as $$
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

-- When a notification was due. Null if it may have waited in a queue for an unknown time.
create function known_due_time(hash bytea, own uuid) returns timestamptz
    language plpgsql stable set plan_cache_mode = force_generic_plan as $$
begin
    return (
        select case when send_at >= accepted_at then send_at else (
            select case when is_time_known then greatest(asked_at, send_at) end from recipient_message
            where recipient = hash and asked_at <= accepted_at and notification_id = own
            order by asked_at desc limit 1) end
        from entry where id = own);
end $$;

-- Those of these recipients whose latest message is recent, and not known to be delivered.
create function waiting_recipients(of_channel text, hashes bytea[], seconds float8) returns bytea[]
    language plpgsql stable set plan_cache_mode = force_generic_plan as $$
begin
    return array(
        select hash from unnest(hashes) hash, lateral (
            select notification_id from recipient_message
            where recipient = hash and asked_at > now() - make_interval(secs => seconds) and channel = of_channel
            order by asked_at desc limit 1) latest
        where (select delivery from entry where id = latest.notification_id) is distinct from 'delivered');
end $$;
