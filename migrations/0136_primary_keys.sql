-- Gives every table a primary key. Only `error_detail` and a few small tables are rewritten.
--
-- A dump may be restored into a ledger that a worker has already filled. So a key may collide with one of another ledger
-- only in a table that workers rebuild. Other keys contain a random id or a time, except the generated numbers, which
-- can collide in a young ledger.

select set_config('maintenance_work_mem', '256MB', true)
where pg_size_bytes(current_setting('maintenance_work_mem')) < pg_size_bytes('256MB');

-- The keys replace these.
drop index acceptance_token, attachment_file_sha256, attachment_of_notification, channel_minute_at, decided_place,
    decision_id, error_detail_of_notification, event_waiting, finding_change_finding, finding_id, incident_id,
    lost_claim_of_process, message_copy_of_notification, provider_message_at, quarantined_key_of_message,
    receipt_code_of_notification, recipient_event_waiting, recipient_message_of_recipient, resending_channel_name,
    stats_change_of_notification, stats_destination_name, stats_resend_of_notification, stats_rollup_key;

-- Replaces the rows that share a key by the result of `merged`, a query on `duplicates`, until none are left.
create function merge_duplicates(name regclass, key text, merged text) returns void language plpgsql as $$
declare
    inserted bigint;
begin
    loop
        execute format(
            'with duplicates as (
                delete from %1$s where (%2$s) in (select %2$s from %1$s group by %2$s having count(*) > 1) returning *)
             insert into %1$s overriding system value %3$s', name, key, merged);
        get diagnostics inserted = row_count;
        exit when inserted = 0;
    end loop;
end $$;

-- Duplicates come from races and restores. They are rare, so a table is searched only after its index has failed.
create function add_key(name regclass, key text, merged text default 'select distinct * from duplicates')
returns void language plpgsql as $$
declare
    statement constant text := format('alter table %s add primary key (%s), replica identity default', name, key);
begin
    execute statement;
exception when unique_violation then
    perform merge_duplicates(name, key, merged);
    execute statement;
end $$;

-- Keeps one of equal rows, and all that differ: each gets a value of `shifted` that is one `step` above the previous.
create function add_key_by_shifting(name regclass, key text, shifted text, step anyelement) returns void language sql as $$
    select add_key(name, key, format(
        'select (jsonb_populate_record(d::%1$s,
            jsonb_build_object(%3$L, %3$I + (row_number() over (partition by %2$s) - 1) * %4$L::%5$s))).*
         from (select distinct * from duplicates) d', name, key, shifted, step, pg_typeof(step)))
$$;

-- Rows without a natural key. The column is not named `id`, which subqueries use for the outer notification.
do $$ declare name text; begin
    foreach name in array
        '{acknowledgement, broker_incident, erasure, error_detail, gap, orphaned_marker, pause, switchover}'::text[]
    loop
        execute format('alter table %I add row_id uuid not null default gen_random_uuid()', name);
        perform add_key(name, case name when 'error_detail' then 'notification_id, row_id' else 'row_id' end);
    end loop;
end $$;

-- A row whose `xmin` has changed counts as restored. A constant default writes no row, and of several rows, the one that
-- was not restored is left alone.
do $$ begin
    execute format('alter table heartbeat add row_id uuid not null default %L', gen_random_uuid());
end $$;
alter table heartbeat alter row_id set default gen_random_uuid();
update heartbeat set row_id = default
where ctid <> (select ctid from heartbeat order by xmin::text = written_by desc limit 1);
select add_key('heartbeat', 'row_id');

-- Gives a restored heartbeat a new key. Otherwise it would collide with the row of the ledger that was dumped, and that
-- restore would go undetected. Logical replication fires no trigger, so it keeps the key.
create function renew_row_id() returns trigger language plpgsql as $$
begin
    new.row_id := gen_random_uuid();
    return new;
end $$;
create trigger renew_row_id before insert on heartbeat for each row execute function renew_row_id();

select add_key_by_shifting('_sqlx_migrations', 'version, installed_on', 'installed_on', interval '1 microsecond');

-- Notifications

-- Joins the arrays by an update, because an insert would record the events again.
do $$ begin
    alter table acceptance add primary key (token, at);
exception when unique_violation then
    with shared as (
        select token, at, min(ctid) as kept from acceptance group by token, at having count(*) > 1
    ), joined as (
        select kept, array_agg(id order by position, id) as ids, array_agg(provider_id order by position, id) as provider_ids
        from (
            select kept, id, provider_id, min(position) as position
            from shared join acceptance using (token, at),
                unnest(ids, provider_ids) with ordinality u(id, provider_id, position)
            group by kept, id, provider_id) accepted
        group by kept
    ), deleted as (
        delete from acceptance a using shared s where (a.token, a.at) = (s.token, s.at) and a.ctid <> s.kept
    )
    update acceptance a set ids = j.ids, provider_ids = j.provider_ids from joined j where a.ctid = j.kept;
    alter table acceptance add primary key (token, at);
end $$;
alter table acceptance replica identity default;

-- `provider_id` is not in the key, because Postgres would plan its lookups in an empty table as scans of the whole key.
select add_key_by_shifting('provider_message', 'at, notification_id', 'at', interval '1 microsecond');
select add_key_by_shifting('recipient_message', 'recipient, asked_at, notification_id', 'asked_at', interval '1 microsecond');
select add_key_by_shifting('message_copy', 'notification_id, stored_at', 'stored_at', interval '1 microsecond');
select add_key('lost_claim', 'process, notification_id, at');

select add_key('attachment', 'notification_id, sha256',
    'select notification_id, sha256, max(size), max(stored_at) from duplicates group by 1, 2');
alter table attachment_file add created_at timestamptz not null default now();
select add_key_by_shifting('attachment_file', 'sha256, created_at', 'created_at', interval '1 microsecond');

-- A key that is used again after a prune can meet its earlier record.
create or replace function record_recipient_messages(
    of_channel text, notifications uuid[], hashes bytea[], timestamps timestamptz[], inserted uuid[])
returns boolean language plpgsql set plan_cache_mode = force_generic_plan as $$
begin
    insert into recipient_message (notification_id, channel, recipient, asked_at, is_time_known)
    select id, of_channel, hash, least(occurred_at, now()), occurred_at is not null
    from unnest(notifications, hashes, timestamps) u(id, hash, occurred_at) where id = any(inserted)
    on conflict (recipient, asked_at, notification_id) do nothing;
    return true;
end $$;

create or replace function store_attachments(
    ids uuid[], used_hashes bytea[], sizes integer[], hashes bytea[], contents bytea[])
returns void language plpgsql as $$
begin
    perform lock_attachment_files(hashes);
    insert into attachment (notification_id, sha256, size)
    select distinct on (id, hash) * from unnest(ids, used_hashes, sizes) u(id, hash, size)
    on conflict (notification_id, sha256) do update set stored_at = excluded.stored_at;
    for i in 1 .. cardinality(hashes) loop
        if not exists (select from attachment_file where sha256 = hashes[i]) then
            insert into attachment_file (sha256, content) values (hashes[i], contents[i]);
        end if;
    end loop;
end $$;

-- Receipts, providers and suppression. Where a state had several rows, the merged row is what their readers computed.

select add_key('receipt_code', 'notification_id, provider, delivery, opted_out, result',
    'select notification_id, provider, delivery, opted_out, result, min(at) from duplicates group by 1, 2, 3, 4, 5');
select add_key('receipt_uptime', 'provider',
    'select provider, max(since), max(until), max(last_receipt_at) from duplicates group by 1');
select add_key('rejected_receipts', 'provider', 'select provider, max(requests), max(last_at) from duplicates group by 1');
select add_key('resending_channel', 'channel',
    'select channel, max(undelivered_since), max(late_since), bool_or(has_spare) from duplicates group by 1');
select add_key('credentials_test', 'provider',
    'select provider, max(tested_at), min(rejected_since), min(restriction), min(restricted_since), max(api_test_due_at),
        max(api_known_until), (array_agg(api_passes_needed order by api_known_until desc nulls last))[1],
        (array_agg(api_up_since order by api_known_until desc nulls last))[1]
     from duplicates group by 1');
select add_key('suppression_fit', 'hash');

-- Events. A sender deletes by id, so if different events share one, all get new ids in the same order.
do $$ declare name text; has_duplicates boolean; begin
    foreach name in array '{event, recipient_event}'::text[] loop
        execute format('select exists (select from %I group by destination, id having count(*) > 1)', name)
            into has_duplicates;
        if has_duplicates then
            execute format(
                'with old as (delete from %1$I returning *)
                 insert into %1$I overriding user value select distinct * from old order by id, at', name);
        end if;
        perform add_key(name, 'destination, id, at');
    end loop;
end $$;

select add_key('quarantined_key', 'digest, event_id',
    'select notification_id, channel, queue, digest, reason,
        case when row_number() over (partition by digest, event_id) = 1 then event_id else gen_random_uuid() end
     from (select distinct * from duplicates) d');

-- Operators

-- Rows with the same id and time are states of one decision. Of different decisions with one id, the latest keeps it.
select merge_duplicates('decision', 'id, at',
    'select distinct on (id, at) * from duplicates order by id, at, done + moved + refused desc, confirmed_at');
do $$ begin
    if not exists (select from decision group by id having count(*) > 1) then
        return;
    end if;
    perform setval('decision_id_seq', greatest(nextval('decision_id_seq'), (select max(id) from decision),
        (select max(decision_id) from decided), (select max(decision_id) from bulk_action)));
    with earlier as (
        select id, at, lead(at) over later is not null as is_replaced,
            tstzrange(at, lead(at) over (partition by id, actor order by at)) as period,
            max(total) over (later rows between 1 following and unbounded following) as later_total
        from decision window later as (partition by id order by at)
    ), renumbered as (
        update decision d set id = default from earlier e where (d.id, d.at) = (e.id, e.at) and is_replaced
        returning e.id as old_id, d.id, d.actor, d.total, period, later_total
    ), actions as (
        -- The second half of an action's id is the id of its decision: see `BulkAction::from`.
        update bulk_action a
        set decision_id = r.id, id = encode(overlay(uuid_send(a.id) placing int8send(r.id) from 9), 'hex')::uuid
        from renumbered r where (a.decision_id, a.actor) = (r.old_id, r.actor) and a.first_at <@ r.period
        returning r.old_id, r.id, a.history_ids, a.first_at, a.last_at
    ), lines as (
        select old_id, a.id, notification_id from actions a, unnest(history_ids) ids
        join history h on h.id >= lower(ids) and h.id < upper(ids)
        where h.at between a.first_at and a.last_at
    ), items as (
        -- An item has neither an actor nor a time. It moves if its notification's history names the decision, or if no
        -- later decision has that many items.
        (select distinct on (l.id, l.notification_id) i.ctid as location, l.id
         from lines l join decided i on (i.decision_id, i.notification_id) = (l.old_id, l.notification_id)
         order by l.id, l.notification_id, i.outcome = 'done' desc nulls last, i.attempt)
        union all
        select i.ctid, r.id from renumbered r
        join decided i on i.decision_id = r.old_id and i.place > r.later_total and i.place <= r.total
    )
    update decided set decision_id = items.id from items where decided.ctid = location;
end $$;
select add_key('decision', 'id');
-- All opt-outs of a proof file have the place 0.
select add_key_by_shifting('decided', 'decision_id, place, notification_id', 'place', 1);

alter table console_key add one_row boolean not null default true check (one_row);
select add_key('console_key', 'one_row', 'select * from duplicates order by made_at, key limit 1');

-- Health and processes. Rows with the same random id are states of one record, of which the latest counts.

select add_key('finding', 'id', 'select distinct on (id) * from duplicates order by id, ended_at desc nulls last, checked_at desc');
select add_key_by_shifting('finding_change', 'finding_id, at, event', 'at', interval '1 microsecond');
select add_key('incident', 'id',
    'select distinct on (id) * from duplicates
     order by id, ended_at desc nulls last, changed_at desc nulls last, acknowledged_at');
select add_key('process', 'id', 'select distinct on (id) * from duplicates order by id, seen_at desc, lost_claims desc');
select add_key('outbox_relay', 'outbox, process',
    'select distinct on (outbox, process) * from duplicates order by outbox, process, seen_at desc, eligible_since');
select add_key('silent_channel', 'channel', 'select distinct on (channel) * from duplicates order by channel, detected_at desc');
select add_key('monitored_channel', 'channel, keep',
    'select * from (select channel, keep, max(evaluated_at) from duplicates group by 1, 2) m
     cross join lateral (select dead_lettered_at from duplicates d where (d.channel, d.keep) = (m.channel, m.keep)
        order by evaluated_at desc, cardinality(dead_lettered_at) desc nulls last limit 1) dead_letters
     cross join lateral (select repeated_id, repeated_at, repeated_copies from duplicates d
        where (d.channel, d.keep) = (m.channel, m.keep) order by 2 desc nulls last, 3 desc limit 1) repeats
     cross join lateral (select min(foreign_consumers_since) as since, max(foreign_consumers_seen_at) as seen_at,
            (array_agg(send_window order by send_window is null, evaluated_at desc))[1]
        from duplicates d where (d.channel, d.keep) = (m.channel, m.keep)) others');
-- Each fingerprint keeps the time of its first refusal.
select add_key('intake_refusal', 'channel, reason, hour',
    'select channel, reason, hour, sum(count),
        (select jsonb_object_agg(key, value order by value::timestamptz desc) from duplicates d, jsonb_each_text(d.messages)
            where (d.channel, d.reason, d.hour) = (r.channel, r.reason, r.hour)),
        sum(overflow), max(location),
        (select jsonb_object_agg(key, value order by value::timestamptz desc) from duplicates d, jsonb_each_text(d.people)
            where (d.channel, d.reason, d.hour) = (r.channel, r.reason, r.hour))
     from duplicates r group by channel, reason, hour');
comment on table intake_refusal is 'How many messages of the last day were refused over HTTP and SMTP, per minute.';

alter table prune_schedule add one_row boolean not null default true check (one_row);
select add_key('prune_schedule', 'one_row', 'select max(started_at), max(finished_at), one_row from duplicates group by one_row');

-- Statistics

-- Equal rollups are kept too: they count different notifications, which may have been pruned.
alter table stats_rollup add created_at timestamptz not null default now();
select add_key('stats_rollup', 'seconds, detail, at, channel, provider, country, error, status, created_at',
    'select seconds, detail, at, channel, provider, country, error, status, count, segments, time_to_send,
        created_at + (row_number() over (partition by seconds, detail, at, channel, provider, country, error, status) - 1)
            * interval ''1 microsecond''
     from duplicates');
-- A second row makes the collector start over, so it stays.
select add_key('stats_state', 'version',
    'select gen_random_uuid(), trigger_oid, counted_from, counted_until, frozen_before, missing_before, updated_at
     from duplicates');
select add_key_by_shifting('stats_change', 'notification_id, position', 'position', 1);
select add_key('stats_destination', 'name, until', 'select name, min(since), until from duplicates group by name, until');
select add_key('stats_resend', 'notification_id',
    'select distinct on (notification_id) * from duplicates order by notification_id, length(accepted_requests) desc');
select add_key('channel_minute', 'at, channel',
    'select at, channel, max(accepted), max(waiting), max(in_doubt), max(parked) from duplicates group by 1, 2');

drop function add_key_by_shifting, add_key, merge_duplicates;
