-- Facts that were recorded only in nuncio's own sentences get codes. This is the last reader of those sentences, and
-- it changes no text. A line whose text was erased matches nothing, so it gets no code.
alter table history add code text;
comment on column history.code is
    'Set if nuncio acts on the line: resent_by_operator, resent_on_absence, pinned, in_doubt or window_closed. Erased by `nuncio forget`.';

update history set code = case
        when event = 'person' then 'resent_by_operator'
        when detail = 'refused, so no other provider may resend it' then 'pinned'
        when event = 'decision' and strpos(detail, 'proved not sent, sent again') > 0 then 'resent_on_absence'
        else 'in_doubt' end
where case when event = 'person' then starts_with(detail, 'sent again ') or starts_with(detail, 'resent ')
    else detail = 'refused, so no other provider may resend it'
        or event = 'decision' and strpos(detail, 'proved not sent, sent again') > 0
        or actor = 'worker' and starts_with(detail, 'in doubt, ') end;

alter table entry add wait_reason text;
comment on column entry.wait_reason is
    'outside_send_window if last_text describes a wait instead of a response. Null once sent. Ignored while last_text is null.';

-- Whole campaigns have waited for a window, and nothing reads that once they are sent. The three conditions let indexes
-- find the other rows.
update history h set code = 'window_closed' from entry e
where (due_at is not null or parked_at is not null or settled_at is not null and phase <> 'sent')
    and h.notification_id = e.id and event = 'outcome' and strpos(detail, '`send_window` is closed') > 0;
update entry set wait_reason = 'outside_send_window'
where (due_at is not null or parked_at is not null or settled_at is not null and phase <> 'sent')
    and strpos(last_text, '`send_window` is closed') > 0;

insert into error_detail (notification_id, attempt, status, at, reason)
select id, attempt, 'suppressed', settled_at, 'same_text' from entry e
where phase = 'suppressed' and strpos(last_text, ' sent the same text') > 0
    and not exists (select from error_detail d
        where (d.notification_id, d.status, d.at) = (e.id, 'suppressed', e.settled_at) and d.attempt <= e.attempt);

-- The first releases marked a bulk decision's lines only by ending them with its reason and id. An operator can type
-- "(decision 12)" too, so the actor and the reason must also match. The id is that of `BulkAction::from`.
insert into bulk_action as a (
    id, kind, actor, subject, reason, decision_id, total, first_at, last_at,
    history_ids, quarantine_history_ids, suppression_past_ids)
select action_id, 'decision', actor, about, reason, id,
    -- A decision that is resumed adds its further lines.
    case when max(ended_at) is null or action_id in (select id from bulk_action) then count(*) else max(total) end,
    least(min(confirmed_at), min(line_at)), max(line_at), range_agg(int8range(line_id, line_id, '[]')), '{}', '{}'
from (
    select d.*, h.id as line_id, h.at as line_at,
        (lpad(to_hex((extract(epoch from d.at) * 1000000)::bigint), 16, '0') || lpad(to_hex(d.id), 16, '0'))::uuid
            as action_id
    from history h
    join (select distinct on (id, at) id, at, actor, reason, about, total, confirmed_at, ended_at from decision
        order by id, at, ended_at) d
        on d.id::text = substring(right(h.detail, 21) from '([0-9]+)\)$') and d.actor = h.actor and d.at <= h.at
    where h.event = 'person' and starts_with(reverse(h.detail), reverse(format('%s (decision %s)', d.reason, d.id)))
        and (h.id <@ (select range_agg(history_ids) from bulk_action)
            and h.at <@ (select range_agg(tstzrange(least(first_at, last_at), last_at, '[]')) from bulk_action)) is not true
) line
group by action_id, id, actor, about, reason
on conflict (id) do update set
    total = a.total + excluded.total, first_at = least(a.first_at, excluded.first_at),
    last_at = greatest(a.last_at, excluded.last_at), history_ids = a.history_ids + excluded.history_ids;

-- A receipt of a failure has a code. Where its line no longer names the status, the notification does.
insert into receipt_code (notification_id, provider, delivery, opted_out, result, at)
select e.id, case when is_named then split_part(detail, ' reports: ', 1) else e.provider end, status,
    strpos(detail, ', and the recipient has opted out') > 0,
    case when detail like '%. The provider has it under two ids, %' then 'sent_twice'
        when detail like '%. So it was sent' then 'settled'
        when detail like '%. So it was sent, although it was recorded as not sent' then 'corrected'
        when detail like '%. So it was sent, although it is recorded as %' then 'contradicts'
        else 'recorded' end,
    max(line.at)
from (
    select h.notification_id, h.at, h.detail, status, starts_with(split_part(h.detail, ' reports: ', 2), status) as is_named
    from history h, unnest('{undelivered,bounced,complained}'::text[]) status
    where h.event = 'receipt' and (strpos(h.detail, status) > 0 or h.detail = 'erased')
        and not exists (select from receipt_code c where (c.notification_id, c.delivery) = (h.notification_id, status))
) line
join entry e on e.id = line.notification_id
where is_named or e.delivery::text = status
group by 1, 2, 3, 4, 5;

-- A resend that failed in the same way added no code, so searches by time found only its line.
update receipt_code c set at = resent.at
from (
    select e.id, e.delivery::text, e.first_request_at, max(h.at) as at
    from entry e join history h on h.notification_id = e.id and h.event = 'receipt' and h.at >= e.first_request_at
    where e.id in (select notification_id from history where event = 'person' and code = 'resent_by_operator')
    group by 1, 2, 3
) resent
where (c.notification_id, c.delivery) = (resent.id, resent.delivery) and c.at < resent.first_request_at;
comment on column receipt_code.at is 'When the first such receipt arrived. An operator''s resend starts afresh.';

do $$ begin
    execute replace(replace(pg_get_functiondef('lift_bounces'::regproc),
        $old$select e.recipient, e.provider, h.at from history h join entry e on e.id = h.notification_id
        where h.event = 'receipt' and h.at >= (select min(since) from bounces) and h.detail like '%complained%'
            and e.delivery = 'complained')$old$,
        $new$select e.recipient, e.provider, r.at from receipt_code r join entry e on e.id = r.notification_id
        where r.delivery = 'complained' and r.at >= (select min(since) from bounces) and e.delivery = 'complained')$new$),
        'but its receipt is in the history', 'but its receipt has a code');
end $$;
-- Qualified, because a second ledger on the search path may have an index that this one lacks.
do $$ begin execute format('drop index if exists %I.history_receipt', current_schema()); end $$;

alter table quarantine add detail_without_hashes text;
comment on column quarantine.detail_without_hashes is
    'For a key conflict, the detail that is shown while content is hidden: a hash of a short code could be reversed.';
update quarantine set detail_without_hashes = split_part(detail, '. Id ', 1) where strpos(detail, '. Id ') > 0;
