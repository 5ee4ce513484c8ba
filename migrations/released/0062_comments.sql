-- Rewords the comments that psql shows. May run again, also by hand.
--
-- COMMENT conflicts with VACUUM and index builds. Waiting for them would prolong the exclusive locks that other
-- migrations hold in this transaction, so an object that is busy, missing or owned by another role is skipped.
-- "heartbeat" is left out because restore detection locks it, and would have to wait for this transaction.
do $$
declare
    previous_timeout constant text := current_setting('lock_timeout');
    target text;
    description text;
begin
    perform set_config('lock_timeout', '1ms', true);
    for target, description in values
        ('view notification', 'The current state of every notification. Query this view, not the table "entry".'),
        ('column notification.id',
            'The reference that providers receive, except that they get the generation in the last four digits.'),
        ('column notification.key',
            'The producer''s key, unique within the channel. Not indexed: `nuncio explain KEY` is faster.'),
        ('column notification.recipient',
            'Normalized: E.164, or an email address with a lowercase ASCII domain. Empty if erased on request,'
            ' or if cancelled before the message arrived.'),
        ('column notification.accepted_at',
            'When nuncio accepted the notification. For the provider''s acceptance, see settled_at.'),
        ('column notification.phase',
            'Open: queued, sending, parked (in doubt, needs an operator). Final: sent; failed, expired, superseded,'
            ' suppressed, cancelled (definitely not sent); unconfirmed (possibly sent, will not be resent).'),
        ('column notification.attempt',
            'The number of the latest claim, including the resolver''s. For the number of requests, see sends.'),
        ('column notification.sends', 'The number of requests that were or may have been made.'),
        ('column notification.provider',
            'The current or last provider. It may not have received a request: see sends.'),
        ('column notification.due_at',
            'When it is next processed. Null if final, parked, waiting in a stream, or in its first request.'),
        ('column notification.first_request_at', 'A lower bound on the time of its requests: the time of the claim.'),
        ('column notification.last_request_at', 'An upper bound on the time of its requests: the end of a lease.'),
        ('column notification.doubt_since', 'When it became unknown whether it was sent. Null once that is known.'),
        ('column notification.possible_duplicates', 'The number of times that it was resent while in doubt.'),
        ('column notification.settled_by',
            'The proof that it was sent: answer, replay, look_up, inferred, receipt or person.'),
        ('column notification.settled_at', 'When it reached a final phase.'),
        ('column notification.last_text',
            'The provider''s message, or the error, from the last attempt that was not accepted.'),
        ('column notification.delivery',
            'The delivery status that the provider reported. Null means no report, not undelivered.'),
        ('column notification.entry_phase',
            'Like phase, but most sent notifications show as sending. Faster for filtering on other phases.'),
        ('view open_notification',
            'Notifications that are not final, except those waiting for their turn in a stream.'),
        ('column open_notification.look_at',
            'When it is next processed. A notification that is still sending after this time is in doubt.'),
        ('table entry',
            'Storage for the view "notification". Query the view: sent rows may still show as sending here.'),
        ('column entry.phase', 'Remains sending after an accepted first attempt. Use notification.phase.'),
        ('table claim_batch',
            'Batches of first attempts in progress. A batch is deleted once its outcomes are recorded.'),
        ('table acceptance', 'Batches of accepted first attempts. Part of the view "notification".'),
        ('table provider_message', 'Maps provider message ids to notifications.'),
        ('table history', 'Attempts and decisions. A first attempt that was accepted has no row.'),
        ('table history_repeat', 'Repeat counts for identical rows of "history".'),
        ('table quarantine', 'Incoming messages that could not become notifications, with the reason.'),
        ('column quarantine.body', 'Empty if the message was too large, or has been released or dropped.'),
        ('column quarantine.seen', 'The number of times that the message was received.'),
        ('column quarantine.state', 'held, released or dropped. Returns to held if the message is received again.'),
        ('table quarantine_history', 'Operators'' actions on quarantined messages.'),
        ('table quarantine_kept', 'An upper bound on the bytes in quarantine, per queue and reason.'),
        ('table closed_provider', 'Providers that are currently unavailable, with the reason.'),
        ('table provider_pace', 'How far ahead the capacity of each rate-limited provider is reserved.'),
        ('table stream', 'The position of each stream on ordered channels.'),
        ('table suppression', 'The suppression list. Holds no addresses: use `nuncio suppress show ADDRESS`.'),
        ('table suppression_past', 'Removals from the suppression list, with who made them and why.'),
        ('table suppression_key', 'The key for recipient hashes. The suppression list is unusable without it.'),
        ('table suppression_fit', 'Detects a mismatch between the suppression list and its key.'),
        ('table receipt', 'Receipts that match no notification yet. For matched receipts, see notification.delivery.'),
        ('table forgotten', 'The retention horizon: earlier notifications may have been pruned.'),
        ('table unread_answer', 'Provider responses that no configured rule could classify.'),
        ('table request_form',
            'Request templates, kept so that requests can be replayed after a configuration change.'),
        ('table without_form',
            'Queued notifications whose request could not be built. A row is obsolete after a later attempt.'),
        ('table reschedule',
            'Which message last set the times of a rescheduled notification, so that an older one cannot revert them.'),
        ('table recent_text',
            'Hashes of recent texts on channels with same_text_within. Old rows are deleted as new ones are added.'),
        ('table gap', 'Periods that are missing from this ledger because of a restore or failover.'),
        ('table sent_again', 'Undelivered notifications that an operator has resent, with the generation.'),
        ('table event', 'Notification events that await delivery to the application. Empty without [events].'),
        ('table webhook_event', 'Events that the webhook has not accepted yet. Deleting a row discards the event.'),
        ('table event_sender', 'The process that currently sends events.'),
        ('table decision', 'Operators'' bulk decisions. See `nuncio decisions`.'),
        ('column decision.confirmed_at', 'Null while the decision is only a preview, which changes nothing.'),
        ('table decided', 'The notifications of each bulk decision: their previewed state and the outcome.'),
        ('column decided.outcome', 'done, moved (changed since the preview) or refused. Null until processed.'),
        ('table pause', 'Paused channels and providers: by whom, why and until when.'),
        ('table process', 'nuncio processes: where they run, when they were last seen, and how they exited.'),
        ('table erasure', 'Audit log of erasure requests: who made them and why. Holds no addresses.'),
        ('table channel_minute',
            'Per-minute load of each channel over the last day. Recorded only while a console runs.'),
        ('function content_fingerprint(bytea)',
            'Equal for messages whose texts have the same prefix, ignoring digits.'),
        ('table refusal_run', 'When a run of identical refusals first and last made a provider unavailable.'),
        ('table last_acceptance',
            'The start time of each provider''s latest accepted request. Lags by up to a second.'),
        ('table stats_state', 'The progress of statistics collection. Delete its row to recompute the statistics.'),
        ('function phone_prefix(text)',
            'The leading digits of a phone number, which identify its country. Null for other recipients.')
    loop
        begin
            execute format('comment on %s is %L', target, description);
        exception when lock_not_available or deadlock_detected or insufficient_privilege
            or undefined_table or undefined_column or undefined_function then
            raise notice 'skipped the comment on %: %', target, sqlerrm;
        end;
    end loop;
    perform set_config('lock_timeout', previous_timeout, true);
end $$;
