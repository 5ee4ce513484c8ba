-- Fills an empty ledger as workers would have: :settled final rows accepted within 30 days, :scheduled rows for
-- tomorrow, and :in_doubt rows from the last four hours. Also works on the schema of 0d731e0, for scripts/bench.
--
-- With :week, the period is seven days, and the rows cost what they do with a provider like Twilio: nearly all have a
-- receipt, each provider id is indexed, and each login code was sent in a batch of its own.
\set ON_ERROR_STOP on
\if :{?week}
\else
    \set week false
\endif
\set period '30 days'
-- Only the last six hours of a week are generated. The rest are 27 copies, which take a third of the time.
\if :week
    select :settled / 28 as settled, '6 hours' as period \gset
\endif
set synchronous_commit = off;
set work_mem = '256MB';
set maintenance_work_mem = '1GB';
set jit = off;
set enable_memoize = off;
-- Disables triggers, including those of foreign keys and events.
set session_replication_role = replica;

-- Indexes and constraints are dropped now, and created again at the end.
create temp table later as
    select format('alter table %s add constraint %I %s', conrelid::regclass, conname, pg_get_constraintdef(oid)) as statement,
        format('alter table %s drop constraint %I', conrelid::regclass, conname) as without,
        contype = 'f' as refers
    from pg_constraint where confrelid = 'entry'::regclass or (conrelid = 'entry'::regclass and (contype = 'p' or not convalidated))
    union all
    select pg_get_indexdef(indexrelid), format('drop index %s', indexrelid::regclass), false
    from pg_index where indrelid::regclass::text in ('entry', 'acceptance', 'history', 'provider_message', 'error_detail')
        and not indisprimary;
select without from later order by refers desc \gexec

-- The values that vary between rows. i is the order of arrival.
create unlogged table made as
select i, case when :week and of.channel = 'sms-otp' then -i - 1 else i / 100 end as batch, of.kind, of.channel, of.key, of.person, h.hash,
    -- As domain::message::identity::notification_id.
    encode(set_byte(set_byte(substr(h.hash, 1, 14), 6, get_byte(h.hash, 6) & 15 | 128), 8, get_byte(h.hash, 8) & 63 | 128)
        || '\x0001', 'hex')::uuid as id,
    case of.kind
        -- Within 15 minutes, like a campaign.
        when 'later' then now() - interval '2 days' + interval '1 ms' * (i - :settled)
        when 'doubt' then now() - interval '4 hours' * (i % 50000) / 50000
        else now() - interval '1 minute' - interval :'period' * (:settled - i) / :settled end as at
from generate_series(0, :settled + :scheduled + :in_doubt - 1) i
cross join lateral (select
    case when i >= :settled + :scheduled then 'doubt' when i >= :settled then 'later'
        when i % 200 <> 7 then 'accepted' else 'other' end as kind,
    case when i % 10 < 3 then 'sms-otp' else 'sms' end as channel,
    's-' || i as key,
    -- About ten messages per recipient.
    hashint8(i)::bigint & 1048575 as person offset 0) of
cross join lateral (select sha256(int8send(octet_length(of.channel)) || convert_to(of.channel, 'UTF8')
    || int8send(octet_length(of.key)) || convert_to(of.key, 'UTF8')) as hash offset 0) h;

insert into entry (id, channel, key, recipient, content, stream, seq, send_at, accepted_at, phase, attempt, sends, provider,
    request_hash, token, due_at, first_request_at, last_request_at, doubt_since, doubt_cause, doubt_generation, checks,
    settled_by, settled_at, parked_at, last_text, delivery, delivery_at)
select id, channel, key, '+4477' || lpad(person::text, 8, '0'),
    convert_to(format('{"text":"Order %s is on its way to you. Follow it at https://shop.example/%s","metadata":{"campaign":"%s"}}',
        i, encode(substr(hash, 1, 6), 'hex'), case when kind = 'later' then 'spring' else 'none' || i % 100 end), 'UTF8'),
    case when i % 10 = 0 then 'order-' || i / 50 end, case when i % 10 = 0 then i end,
    case when kind = 'later' then now() + interval '18 hours' + interval '12 hours' * (i % 100000) / 100000 end,
    at, phase, tried, tried, 'gateway',
    case when tried > 0 then hash end,
    case when tried > 0 then md5('batch ' || batch)::uuid end,
    case when kind = 'later' then now() + interval '18 hours' + interval '12 hours' * (i % 100000) / 100000
        when phase = 'sending' and kind = 'doubt' then now() + interval '1 hour' * (i % 3600) / 3600 end,
    case when tried > 0 then at end, case when tried > 0 then at + interval '30 seconds' end,
    case when is_doubtful then at + interval '10 seconds' end,
    case when is_doubtful then (array['timeout', 'timeout', 'timeout', 'connection_lost', 'worker_lost'])[i % 5 + 1] end,
    case when is_doubtful then 1 end, case when is_doubtful then 3 else 0 end,
    case when phase = 'sent' then 'look_up' end,
    case when kind = 'other' then at + interval '1 minute' end,
    case when phase = 'parked' then at + interval '5 minutes' end,
    case when phase = 'failed' then 'invalid recipient' end,
    delivery, case when delivery is not null then at + interval '20 seconds' end
from made
cross join lateral (select case when kind <> 'accepted' then null when i % 100000 = 5 then 'complained'
    when i % 300 = 1 then 'bounced' when :week and i % 33 = 1 then 'undelivered'
    when i % 2 = 0 or (:week and i % 19 <> 0) then 'delivered' end::delivery as delivery offset 0) d
cross join lateral (select case kind when 'accepted' then 'sending' when 'later' then 'queued'
    when 'doubt' then case when i % 5 = 2 then 'sending' else 'parked' end
    else (array['failed', 'failed', 'failed', 'failed', 'sent', 'sent', 'sent', 'expired', 'superseded', 'suppressed',
        'cancelled', 'unconfirmed'])[i / 200 % 12 + 1] end::phase as phase offset 0) p
cross join lateral (select (kind <> 'later' and phase not in ('expired', 'superseded', 'suppressed', 'cancelled'))::int as tried,
    kind = 'doubt' or phase = 'unconfirmed' as is_doubtful offset 0) t;

insert into acceptance (token, at, ids, provider_ids)
select md5('batch ' || batch)::uuid, max(at) + interval '1 second', array_agg(id), array_agg(encode(substr(hash, 1, 12), 'hex'))
from made where kind = 'accepted' group by batch order by 2;

insert into history (notification_id, at, attempt, actor, event, detail)
select id, at + interval '10 seconds' * line, 1, (array['worker', 'resolver', 'anna'])[line],
    (array['outcome', 'look-up', 'person'])[line], (array['no complete response within the request timeout',
    'the provider''s log does not have it yet', 'content shown to anna'])[line]
from (select * from made where kind in ('doubt', 'other') offset 0) eventful cross join generate_series(1, 3) line
where line < 3 or i % 1000 = 7
order by i, line;

insert into history (notification_id, at, attempt, actor, event, detail)
select id, delivery_at, 1, 'receipts', 'receipt', 'gateway reports: ' || delivery
from entry where delivery in ('undelivered', 'bounced', 'complained') order by delivery_at;

drop table made;

\if :week
    -- Rotates the 28 digits before the generation. The result is no hash of the key, so `explain` needs the id.
    create function pg_temp.copy_id(id uuid, copy int) returns uuid language sql immutable return (
        substr(encode(uuid_send(id), 'hex'), copy + 1, 28 - copy) || substr(encode(uuid_send(id), 'hex'), 1, copy) || '0001')::uuid;
    create temp view copies as select copy, interval :'period' * copy as age from generate_series(27, 1, -1) copy;
    create temp table original_entry as select * from entry where due_at is null and parked_at is null;
    create temp table original_acceptance as table acceptance;
    create temp table original_history as select * from history where notification_id in (select id from original_entry);

    -- `offset 0` makes the copies the outer loop, so that rows are stored in order of time.
    insert into entry (id, channel, key, recipient, content, stream, seq, accepted_at, phase, attempt, sends, provider,
        request_hash, token, first_request_at, last_request_at, doubt_since, doubt_cause, doubt_generation, checks,
        settled_by, settled_at, last_text, delivery, delivery_at)
    select copied.* from copies cross join lateral (
        select pg_temp.copy_id(id, copy), channel, key || '-' || copy, recipient, content, stream || '-' || copy, seq,
            accepted_at - age, phase, attempt, sends, provider, request_hash, pg_temp.copy_id(token, copy),
            first_request_at - age, last_request_at - age, doubt_since - age, doubt_cause, doubt_generation, checks,
            settled_by, settled_at - age, last_text, delivery, delivery_at - age
        from original_entry offset 0) copied;

    insert into acceptance (token, at, ids, provider_ids)
    select copied.* from copies cross join lateral (
        select pg_temp.copy_id(token, copy), at - age, array(select pg_temp.copy_id(unnest(ids), copy)),
            array(select unnest(provider_ids) || copy)
        from original_acceptance offset 0) copied;

    insert into history (notification_id, at, attempt, actor, event, detail)
    select copied.* from copies cross join lateral (
        select pg_temp.copy_id(notification_id, copy), at - age, attempt, actor, event, detail
        from original_history offset 0) copied;

    insert into stream (channel, name, seq, taken_by, taken_at)
    select channel, stream || coalesce('-' || nullif(copy, 0), ''), seq, id, accepted_at - interval :'period' * copy
    from (select distinct on (channel, stream) * from original_entry where stream is not null order by channel, stream, seq desc) last,
        generate_series(0, 27) copy;

    insert into provider_message (provider_id, notification_id, at)
    select provider_id, id, at from acceptance, unnest(ids, provider_ids) as u(id, provider_id);

    insert into error_detail (notification_id, attempt, status, at, reason, code)
    select notification_id, attempt, 'undelivered', at, 'unreachable destination handset', '30003'
    from history where event = 'receipt';
\endif

insert into receipt_code (notification_id, provider, delivery, opted_out, result, at)
select notification_id, 'gateway', split_part(detail, ': ', 2), false, 'recorded', at from history where event = 'receipt';

select statement from later order by refers, statement \gexec
vacuum analyze;
select relname, pg_size_pretty(pg_total_relation_size(oid)) from pg_class
where relnamespace = 'public'::regnamespace and relkind = 'r' order by pg_total_relation_size(oid) desc limit 4;
