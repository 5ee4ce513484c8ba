-- Rows of earlier releases whose facts are only in their wording. Each key says what its row shows.
insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, first_request_at,
    due_at, settled_at, settled_by, last_text, delivery, delivery_at)
select md5(key)::uuid, 'old', key, 'ann@example.org', '{}', phase::phase, 0, 0, 'mail', now() - interval '1 hour',
    case when phase = 'queued' then now() end, case when phase <> 'queued' then now() end,
    case when phase = 'sent' then 'answer' end, last_text, delivery::delivery, case when delivery is not null then now() end
from (values
    ('waiting', 'queued', '`send_window` is closed', null),
    ('expired waiting', 'expired', '`send_window` is closed', null),
    ('sent after waiting', 'sent', '`send_window` is closed', null),
    ('throttled', 'queued', 'HTTP 429', null),
    ('copy', 'suppressed', 'the recipient was sent the same text under the key "k" (`same_text_within`)', null),
    ('possible copy', 'suppressed', 'the recipient may have been sent the same text under the key "k"', null),
    ('listed', 'suppressed', 'the recipient is on the suppression list', null),
    ('bounced', 'sent', null, 'bounced'),
    ('complained', 'sent', null, 'complained'),
    ('forgotten', 'sent', null, 'undelivered'),
    ('delivered', 'sent', null, 'delivered'),
    ('bounced again', 'sent', null, 'bounced')
) v(key, phase, last_text, delivery);

insert into receipt_code values (md5('bounced again')::uuid, 'mail', 'bounced', false, 'recorded', now() - interval '1 day');

insert into decision (id, at, actor, reason, about, total, done, confirmed_at, ended_at) overriding system value
values (901, now() - interval '1 minute', 'ann', 'outage', 'closed', 2, 2, now() - interval '1 minute', now());

insert into history (notification_id, attempt, actor, event, detail)
select md5(key)::uuid, 0, actor, event, detail from (values
    ('throttled', 'ann', 'person', 'resent under a new send key after it had failed. Reason: x'),
    ('throttled', 'ann', 'person', 'sent again while in doubt: a possible duplicate. Reason: x'),
    ('throttled', 'ann', 'person', 'cancelled before it was sent. Reason: was resent by Ben'),
    ('throttled', 'ledger', 'decision', 'refused, so no other provider may resend it'),
    ('throttled', 'worker', 'outcome', 'refused: HTTP 400: in doubt, resent '),
    ('throttled', 'worker', 'outcome', 'in doubt, no response: erased'),
    ('throttled', 'resolver', 'decision', 'in doubt, no response: parked'),
    ('throttled', 'resolver', 'decision', 'asked mail for k: 0 messages: proved not sent, sent again under a new key'),
    ('throttled', 'resolver', 'decision', 'asked mail for k: erased'),
    ('waiting', 'worker', 'outcome', 'not sent: `send_window` is closed'),
    ('sent after waiting', 'worker', 'outcome', 'not sent: `send_window` is closed'),
    ('bounced', 'receipts', 'receipt', 'spare reports: bounced (nobody complained), and the recipient has opted out'),
    ('complained', 'receipts', 'receipt', 'mail reports: complained. So it was sent'),
    ('forgotten', 'receipts', 'receipt', 'erased'),
    ('forgotten', 'ann', 'person', 'erased'),
    ('delivered', 'receipts', 'receipt', 'mail reports: delivered (not bounced). So it was sent'),
    ('bounced again', 'ann', 'person', 'sent again under a new send key, since it was not delivered. Reason: x'),
    ('bounced again', 'receipts', 'receipt', 'mail reports: bounced (again)'),
    ('copy', 'ann', 'person', 'closed. Reason: outage (decision 901)'),
    ('possible copy', 'ann', 'person', 'closed. Reason: outage (decision 901)'),
    ('listed', 'ann', 'person', 'closed. Reason: outage (decision 9012)'),
    ('listed', 'ann', 'person', 'closed. Reason: missed earlier (decision 901)'),
    ('listed', 'ben', 'person', 'closed. Reason: outage (decision 901)'),
    ('listed', 'ann', 'person', 'closed. Reason: x (decision 123456789012345678901234)')
) v(key, actor, event, detail);

insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
select 'old', reason, detail, '', 1, sha256(''), sha256(reason::bytea) from (values
    ('key_conflict', 'The content differs. Id 1, stored hash ab, received hash cd'),
    ('not_json', 'is not JSON')
) v(reason, detail);

create table written as select id, detail from history;
