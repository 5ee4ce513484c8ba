-- Applies a batch of moves: see `Ledger::change`.
with arg as not materialized (
    select $1::text as moves, $2::text as bulk_action, $3::bool as with_records
),

-- One row per `MoveRow`. A flag that is not set is null, not false.
requested_moves as (
    select u.* from arg, json_to_recordset(arg.moves::json) as u(
        id uuid, attempt int, was phase, becomes phase, wait float8,
        keeps_doubt bool, cause text, proof text,
        provider text, provider_id text, last_text text, reason text, error_code text,
        failure_cause text, uncounted bool, requested bool, new_key bool, checked bool, routed bool, empty_read bool,
        possible_duplicate bool, unless_expired bool, has_send_key_reference bool,
        is_failed_resend bool, has_retry_after bool, without_form bool, resets_window bool,
        wait_reason text, actor text, event text, detail text, code text)
),

-- The compare-and-set. No later step writes anything for a move that it skips.
moved as (
    update entry n set
        phase = u.becomes,
        due_at = now() + make_interval(secs => u.wait),
        parked_at = case when u.becomes = 'parked' then now() end,
        settled_at = case
            when u.becomes not in ('queued', 'sending', 'parked') then now() end,
        -- Doubt is kept, begins or continues with a cause, or ends.
        doubt_since = case when u.keeps_doubt then n.doubt_since
            when u.cause is not null then coalesce(n.doubt_since, now()) end,
        doubt_cause = case when u.keeps_doubt then n.doubt_cause else u.cause end,
        doubt_generation = case when u.keeps_doubt then n.doubt_generation
            when u.cause is not null then coalesce(n.doubt_generation, n.generation) end,
        settled_by = u.proof,
        -- An id does not carry over to another provider.
        provider_id = case when u.provider <> n.provider then u.provider_id
            else coalesce(u.provider_id, n.provider_id) end,
        provider = coalesce(u.provider, n.provider),
        -- See `Move::possible_duplicate` for the request that an ended row gains.
        sends = n.sends - (u.uncounted is true)::int
            + ((u.possible_duplicate and u.was in ('failed', 'suppressed')) is true)::int,
        last_request_at = case when u.requested then now() else n.last_request_at end,
        -- A new send key has its own deduplication window and bytes.
        generation = n.generation + (u.new_key is true)::int,
        first_request_at = case when (u.new_key or u.resets_window) is not true
            then n.first_request_at end,
        request_hash = case when u.new_key is not true then n.request_hash end,
        checks = case when u.checked then n.checks + 1 else 0 end,
        is_routed = u.routed,
        is_pinned = case
            -- `unconfirmed` promised that it is not sent again, which late proof does not change.
            when u.was = 'unconfirmed' then true
            -- An operator's resend of a message that was certainly not sent may use every provider.
            when u.was in ('failed', 'suppressed') then null
            else n.is_pinned end,
        -- A new request invalidates earlier empty lookups.
        empty_reads = case when u.becomes = 'queued' then 0
            else n.empty_reads + (u.empty_read is true)::int end,
        possible_duplicates = case when u.becomes = 'unconfirmed'
            then requested_duplicates(n.possible_duplicates, n.sends + replaced_texts(n.id), n.doubt_generation)
            else n.possible_duplicates + (u.possible_duplicate is true)::int end,
        wait_reason = case when u.becomes = 'sent' then null
            when u.last_text is null then n.wait_reason else u.wait_reason end,
        -- A failed delivery keeps its receipt's text, and an erased row gets none.
        last_text = case when n.delivery in ('undelivered', 'bounced', 'complained') then n.last_text
            when n.recipient <> no_recipient() then coalesce(u.last_text, n.last_text) end
    from arg, requested_moves u
    where n.id = u.id and n.attempt = u.attempt and n.phase = u.was
        and (u.unless_expired is not true or coalesce(n.expires_at > now(), true))
        -- A final row may have been erased since the operator saw it.
        and (u.was not in ('failed', 'suppressed')
            or n.recipient <> no_recipient() and not is_content_erased(n.content))
        -- A gap and its release can change a queued row's doubt without changing its phase or attempt.
        and (u.becomes <> 'cancelled' or u.keeps_doubt is not true or n.doubt_since is null)
        and (u.becomes <> 'unconfirmed' or u.keeps_doubt is not true or n.doubt_since is not null)
        -- A receipt has arrived since the decision: leave the row unchanged,
        -- so that the next pass sees the receipt.
        and (n.delivery is null or u.becomes in ('sent', 'sending'))
        -- A row with records of its requests becomes `sent` only in the transaction that also updates them.
        and (arg.with_records or u.becomes <> 'sent'
            or (select true from provider_request where notification_id = n.id limit 1) is null)
        -- A provider's record is proof for one notification.
        and (u.proof is distinct from 'inferred' or not exists (
            select from message_owners(n.provider, u.provider_id, n.recipient) o where o.id <> n.id))
    returning n.id, n.attempt, n.recipient = no_recipient() as is_erased, n.channel,
        case when n.phase = 'sent' and is_sms_recipient(n.recipient) then n.content end as sent_sms
),

-- The moves that took effect.
done as (
    select u.*, is_erased, channel
    from requested_moves u join moved on moved.id = u.id and moved.attempt = u.attempt
),

-- Record the current request of a row that has, or will have, several. The function sees it as it was before this
-- statement.
recorded_request as (
    insert into provider_request (
        notification_id, sends, provider, send_key, requested_at, ended_at, outcome)
    select id, r.sends, r.provider, r.send_key, r.requested_at,
        case when requested then now() else r.ended_at end,
        case when is_failed_resend then 'not_sent' else 'unknown' end
    from arg, done, lateral (select * from notification_requests(done.id) offset 0) r
    where (possible_duplicate or is_failed_resend or arg.with_records) and recorded_at is null
    on conflict do nothing
),

-- Extend that record after a replay, which may have sent what the request itself did not.
extended_request as (
    update provider_request r set ended_at = now(),
        outcome = case when r.outcome = 'not_sent' then 'unknown' else r.outcome end
    where notification_id = any(array(select id from done where requested))
        and r.sends = (select sends from entry where id = notification_id)
),

-- Date that record now if a parked row is resent, or an operator resends. The next request is dated from it, and an absence
-- may have created it days ago.
redated_request as (
    update provider_request r set recorded_at = now()
    where notification_id = any(array(select id from done
            where possible_duplicate and (was = 'parked' or event = 'person') and requested is not true))
        and absent_at is not null and r.sends = (select sends from entry where id = notification_id)
),

-- Index the provider's id, unless its receipts carry the send key.
indexed_provider_id as (
    insert into provider_message (provider_id, notification_id, at)
    select provider_id, id, now() from done
    where provider_id is not null and has_send_key_reference is not true
    on conflict do nothing
),

-- Record why a row has ended or is parked.
recorded_error as (
    insert into error_detail (notification_id, attempt, status, at, reason, code, cause)
    select id, attempt, becomes, now(), reason, error_code, failure_cause from done
    where reason is not null and becomes not in ('queued', 'sending')
),

-- Record the failed request of a row that will be tried again.
recorded_failure as (
    insert into failed_request (notification_id, channel, attempt, reason, backoff_until)
    select distinct on (id) id, channel, attempt, reason,
        case when has_retry_after is not true then now() + make_interval(secs => wait) end
    from done
    where reason is not null and becomes in ('queued', 'sending')
    on conflict (notification_id) do update set
        last_at = now(), attempt = excluded.attempt, reason = excluded.reason, backoff_until = excluded.backoff_until
),

-- After an operator's resend, every provider is tried again.
cleared_refusals as (
    delete from refusal where notification_id = any(array(
        select id from done where becomes = 'queued' and event = 'person'))
),

-- After an operator's resend, the next failure starts a new series.
cleared_failures as (
    delete from failed_request where notification_id = any(array(
        select id from done where becomes = 'queued' and event = 'person'))
),

-- Record since when a row has lacked its request template, over consecutive attempts.
unrenderable as (
    insert into without_form as f (notification_id, attempt)
    select id, attempt from done where without_form
    on conflict (notification_id) do update set
        attempt = excluded.attempt,
        since = case when f.attempt = excluded.attempt - 1 then f.since
            else excluded.since end
),

-- The history lines, each with the recent line that it repeats, if any.
lines as (
    select done.*, last.id as repeated_id
    from done left join lateral (
        select id from (
            select * from history where notification_id = done.id
            -- A message that no provider can render cycles through them, repeating
            -- the same few lines.
            order by id desc limit case when done.without_form then 5 else 1 end
        ) recent
        where actor = done.actor and event = done.event and detail = done.detail
            -- Operator actions are never collapsed.
            and event <> 'person'
        order by id desc limit 1
    ) last on true
    where done.detail is not null
),

-- Count the repeats.
repeated_lines as (
    update history set times = times + 1, last_at = clock_timestamp()
    where id = any(array(select repeated_id from lines where repeated_id is not null))
),

-- Write the other lines.
new_lines as (
    insert into history (notification_id, attempt, actor, event, code, detail)
    -- A provider may name a recipient that was erased.
    select id, attempt, actor, event, code,
        case when is_erased and event = 'receipt' then 'erased' else detail end
    from lines where repeated_id is null
    returning id
)

-- Add the new lines to the bulk action, if there is one, and return the rows that moved.
select id as "id!", attempt as "attempt!", channel as "channel!", sent_sms
from arg, moved, record_bulk_lines(arg.bulk_action, 'history', array(select id from new_lines))
