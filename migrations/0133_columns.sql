-- Eight tables had at most one row for each row of another table, and become its columns. No table is rewritten.

-- History: repeated lines.
alter table history add times integer not null default 1, add last_at timestamptz;
update history h set times = r.times, last_at = r.last_at
from history_repeat r where (r.notification_id, r.history_id) = (h.notification_id, h.id);
comment on column history.times is 'How often the line was written, word for word. `at` is the first time.';
comment on column history.last_at is 'When the line was last repeated. Null if it was written once.';

-- Unmatched receipts: error codes and causes, which were stored by message. A code has the time of its own receipt.
alter table receipt add error_code text, add cause text, add blames_account boolean not null default false;
update receipt r set error_code = e.code
from (
    select distinct on (r.id) r.id, e.code
    from receipt r join receipt_error e on (e.provider, e.message, e.delivery)
        = (r.provider, coalesce(r.notification_id::text, r.provider_id), r.delivery::text)
    order by r.id, e.received_at <> r.received_at, e.code) e
where e.id = r.id;
update receipt r set cause = c.cause, blames_account = c.blames_account is true
from (
    select provider, message, min(cause) as cause, bool_or(blames_account) as blames_account
    from receipt_cause group by provider, message) c
where (c.provider, c.message) = (r.provider, coalesce(r.notification_id::text, r.provider_id)) and r.delivery = 'undelivered';
create index receipt_with_cause on receipt ((coalesce(notification_id::text, provider_id))) where cause is not null;
comment on column receipt.cause is 'Why the message was undelivered, according to the error code. Null for another status.';
comment on column receipt.blames_account is 'Whether the provider dropped the message because of the account.';

-- Reconciliation: the causes of undelivered records. Those that forbid a resend sort first.
alter table reconcile_record add cause text;
update reconcile_record r set cause = c.cause
from (select run, identity, min(cause) as cause from reconcile_cause group by run, identity) c
where (c.run, c.identity) = (r.run, r.identity);
comment on column reconcile_record.cause is
    'Why the message was undelivered. Of several causes, one that forbids a resend is kept.';

-- Quarantine: the origin of an event. Some releases left it behind when they released or dropped the message.
alter table quarantine add routing_key text, add attributes text, add headers text, add recipients text;
update quarantine q set (routing_key, attributes, headers, recipients) = (e.routing_key, e.attributes, e.headers, e.recipients)
from (
    -- The digest covers everything but the recipients, so only they can differ between duplicates.
    select queue, digest, reason, min(routing_key) as routing_key, min(attributes) as attributes, min(headers) as headers,
        coalesce(string_agg(distinct nullif(recipients, ''), E'\n'), '') as recipients
    from quarantined_event group by queue, digest, reason) e
where (e.queue, e.digest, e.reason) = (q.queue, q.digest, q.reason) and q.state = 'held';
alter table quarantine
    add constraint origin_is_whole check (
        num_nulls(routing_key, attributes, recipients) = 0 or num_nonnulls(routing_key, attributes, headers, recipients) = 0),
    add constraint only_held_ones_keep_origin check (state = 'held' or routing_key is null);
comment on column quarantine.routing_key is
    'With attributes and headers, what rules see of a held event besides its body. Null for another message, and once the body is deleted.';
comment on column quarantine.attributes is 'The event''s CloudEvents attributes, as JSON.';
comment on column quarantine.headers is 'The event''s headers, as JSON. Null if there are none.';
comment on column quarantine.recipients is 'The recipients that the rules found in the event, one per line.';

-- Bulk decisions: a proof file's provider, and the searches and results of a cancel.
alter table decision
    add provider text,
    add quarantine_ids bigint[] not null default '{}',
    add resend_search text,
    add cancel_filter text,
    add taken_from_queue integer not null default 0,
    add found_ended integer not null default 0,
    add not_stopped text;
-- After a restore, several decisions can have one id. Only proof files and cancels have details, so those go to a
-- decision of their kind. Among those, the newest comes first: it either replaced the others' details, or wrote its own
-- before the restore appended theirs.
update decision d set
    (provider, quarantine_ids, resend_search, cancel_filter, taken_from_queue, found_ended, not_stopped) = (
        nullif(p.provider, ''), coalesce(p.quarantine_ids, '{}'), p.resend_search, p.cancel_filter, p.taken_from_queue,
        p.found_ended, p.not_stopped)
from (
    select *, row_number() over (partition by decision_id, provider = '' order by ctid) as number from decision_provider
) p, lateral (
    select ctid as address from decision where id = p.decision_id
    order by about like case p.provider when '' then '%: cancel' else '%: mark those in %' end desc, at desc,
        done + moved + refused desc, confirmed_at
    offset p.number - 1 limit 1
) owner
where d.ctid = owner.address;
comment on column decision.provider is 'The provider whose export the decision is based on.';
comment on column decision.quarantine_ids is 'The quarantined messages that a cancel drops.';
comment on column decision.resend_search is
    'The filter of a bulk cancel as JSON, until it has searched for resends. Holds no recipient.';
comment on column decision.cancel_filter is
    'The filter of a cancel from the console as JSON, until the cancel has finished. Holds no recipient.';
comment on column decision.taken_from_queue is 'The messages that a cancel has taken out of queues and dead-letter queues.';
comment on column decision.found_ended is
    'The failed, suppressed and undelivered notifications that the search of a cancel has found.';
comment on column decision.not_stopped is
    'What may still be sent after a cancel, and the remedy. Empty if nothing may, and null for another decision.';

-- Notifications: flags. They are null unless set, so they take no space in a first claim.
alter table entry add resent_generation integer, add is_pinned boolean, add is_routed boolean;
comment on column entry.resent_generation is
    'The generation with which an operator last resent it after it was undelivered. Receipts for earlier ones do not count.';
comment on column entry.is_pinned is
    'True if no spare may resend it and it gets no delivery resend: a provider refused it in doubt, or it was cancelled or closed. Otherwise null.';
comment on column entry.is_routed is 'True if a worker chose its provider when it requeued the row. Otherwise null.';
comment on column entry.request_hash is
    'The hash of the request under the current send key. Null until that is rendered, and `erased` after an erasure.';

-- A claimed row has no hash until its request is rendered.
do $$ begin
    execute regexp_replace(pg_get_functiondef('entry_is_sound'::regproc), '[^\n]*''claimed_request_is_known''\n', '');
end $$;
update entry set request_hash = null where request_hash = '';
drop function unknown_request_hash;

-- A later generation belongs to a pruned notification with the same key.
update entry e set resent_generation = s.generation
from sent_again s where s.notification_id = e.id and s.generation <= e.generation;
update entry set is_pinned = true where id in (select notification_id from pinned_resend);
update entry set is_routed = true where due_at is not null and attempt > 0 and phase = 'queued' and checks > 0;

drop table history_repeat, receipt_error, receipt_cause, reconcile_cause, quarantined_event, decision_provider, sent_again,
    pinned_resend;
