-- Rows that races and restores could leave in the tables of 0.10.0 that had no key.
create function pg_temp.id(n int) returns uuid language sql return lpad(n::text, 32, '0')::uuid;
create function pg_temp.day(n int) returns timestamptz language sql return timestamptz '2026-01-01 00:00+00' + (n - 1) * interval '24 h';
truncate acceptance, provider_message, recipient_message, message_copy, attachment, attachment_file, receipt_code,
    receipt_uptime, rejected_receipts, resending_channel, credentials_test, event, recipient_event, quarantined_key,
    decision, decided, decision_provider, bulk_action, console_key, finding, finding_change, incident, process,
    outbox_relay, silent_channel, monitored_channel, intake_refusal, prune_schedule, stats_rollup, stats_state,
    stats_change, stats_destination, stats_resend, channel_minute, lost_claim, suppression_fit, pause;

insert into acceptance values (pg_temp.id(9), pg_temp.day(1), array[pg_temp.id(1), pg_temp.id(2)], '{a,NULL}'),
    (pg_temp.id(9), pg_temp.day(1), array[pg_temp.id(1), pg_temp.id(3)], '{a,c}');
truncate event;
insert into event (id, destination, at, ids, attempt, phase) overriding system value
select id, 'exchange', pg_temp.day(day), array[pg_temp.id(1)], 1, name
from (values (1, 1, 'first'), (1, 2, 'second'), (2, 1, 'third'), (2, 1, 'third')) e(id, day, name);

insert into decision (id, at, actor, reason, about, total) overriding system value
values (7, pg_temp.day(1), 'ann', 'earlier', '', 3), (7, pg_temp.day(3), 'ben', 'later', '', 2);
insert into decided (decision_id, place, notification_id, phase, attempt, sends, action, outcome, why)
select 7, place, coalesce(id, pg_temp.id(n)), 'parked', 1, 1, 'close', 'done', why from (values
    (1, (select id from entry order by id limit 1), 0, 'in its history'), (3, null, 1, 'third item'),
    (1, null, 2, 'other'), (0, null, 3, 'opt-out'), (0, null, 4, 'opt-out')) i(place, id, n, why);
insert into history (notification_id, at, attempt, actor, event, detail)
select id, pg_temp.day(2), 1, 'ann', 'person', 'closed by ann: earlier (decision 7)' from entry order by id limit 1;
insert into bulk_action (id, kind, actor, subject, reason, decision_id, total, first_at, history_ids,
    quarantine_history_ids, suppression_past_ids)
select gen_random_uuid(), 'decision', actor, 'of later', reason, id, 1, at, '{}', '{}', '{}' from decision where actor = 'ben';

-- Each of these tables gets three rows with one key: two that are equal, and one that differs.
create temp view n as select unnest('{1,1,2}'::int[]) as n;
insert into provider_message select 'id ' || n, pg_temp.id(1), pg_temp.day(1) from n;
insert into recipient_message (notification_id, channel, recipient, asked_at) select pg_temp.id(1), n, '', pg_temp.day(1) from n;
insert into message_copy (notification_id, message_id, message_key, position, list_key, stored_at)
select pg_temp.id(1), pg_temp.id(1), n, 0, '', pg_temp.day(1) from n;
insert into lost_claim select pg_temp.id(1), 'p', pg_temp.day(1) from n;
insert into attachment select pg_temp.id(1), '', 5, pg_temp.day(n) from n;
insert into attachment_file select '', 'file' from n;
insert into receipt_code select pg_temp.id(1), 'p', 'undelivered', false, 'none', pg_temp.day(n) from n;
insert into receipt_uptime select 'p', pg_temp.day(n), pg_temp.day(5 - n) from n;
insert into rejected_receipts select 'p', n from n;
insert into resending_channel select 'sms', pg_temp.day(n), null, n = 1 from n;
insert into credentials_test (provider, tested_at, restriction) select 'p', pg_temp.day(n), case n when 1 then 'sandbox' end from n;
insert into suppression_fit select '' from n;
insert into recipient_event overriding system value select 1, 'exchange', pg_temp.id(n), n, pg_temp.day(n), '', '{}' from n;
insert into quarantined_key select pg_temp.id(1), 'sms', n, '', 'invalid', pg_temp.id(1) from n;
insert into console_key select int4send(n), pg_temp.day(n) from n;
insert into pause (part, name, paused_by, reason) select 'channel', 'sms', 'ann', n from n;
insert into finding (id, code, sources, is_critical, was_critical, count, total, began_at, is_confirmed, checked_at)
select pg_temp.id(1), 'parked', '{}', false, false, n, n, pg_temp.day(1), true, pg_temp.day(n) from n;
insert into finding_change (finding_id, event, at, is_critical, was_critical, count, total)
select pg_temp.id(1), 'began', pg_temp.day(1), false, false, n, n from n;
insert into incident (id, began_at, record, changed_at) select pg_temp.id(1), pg_temp.day(1), '{}', pg_temp.day(n) from n;
insert into process (id, host, pid, version, roles, started_at, seen_at) select 'p', '', n, '', '', 'epoch', pg_temp.day(n) from n;
insert into outbox_relay (outbox, process, scope, seen_at, poll_seconds, is_restricted) select 'o', 'p', n, pg_temp.day(n), 1, false from n;
insert into silent_channel select 'sms', pg_temp.day(n), n, n from n;
insert into monitored_channel (channel, keep, evaluated_at, send_window)
select 'sms', '1 day', pg_temp.day(n), case n when 1 then 'window' end from n;
insert into intake_refusal (channel, reason, hour, count, messages)
select 'sms', 'not_json', pg_temp.day(1), n, jsonb_build_object('0', pg_temp.day(n), n, pg_temp.day(n)) from n;
insert into prune_schedule select pg_temp.day(n), pg_temp.day(n) from n;
insert into stats_rollup select 86400, 0, pg_temp.day(1), 'sms', 'p', '', '', 'sent', n, 0, '' from n;
insert into stats_state (version, trigger_oid) select pg_temp.id(1), n from n;
insert into stats_change (notification_id, position, accepted_at, provider) select pg_temp.id(1), 0, pg_temp.day(1), n from n;
insert into stats_destination select 'example.org', pg_temp.day(n), pg_temp.day(9) from n;
insert into stats_resend select pg_temp.id(1), repeat('x', n) from n;
insert into channel_minute select pg_temp.day(1), 'sms', n, 3 - n, 0, 0 from n;

-- The ledger's own heartbeat, behind two that were restored.
truncate heartbeat;
insert into heartbeat select 'restored', '0', pg_temp.day(1), '1 min' from generate_series(1, 2);
insert into heartbeat (identity, at, lease) values ('own', pg_temp.day(2), '1 min');
