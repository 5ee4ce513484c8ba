-- What a person sees in psql (\d+ notification, \dt+) or another client of the database.

comment on view notification is
    'Every notification as it stands: read this, not the table "entry". docs/queries.md has examples.';
comment on column notification.id is
    'What providers have as our reference, but for the last four digits: there they have the generation.';
comment on column notification.key is
    'The producer''s name for it, unique in its channel. Has no index: nuncio explain KEY finds it at once.';
comment on column notification.recipient is
    'In canonical form: +442079460018 (E.164); ann@example.org, with the domain in lower case and ASCII.';
comment on column notification.content is
    'JSON in UTF-8: convert_from(content, ''UTF8'')::json.';
comment on column notification.accepted_at is
    'When nuncio took it on, not when the provider did: that is settled_at of a sent one.';
comment on column notification.phase is
    'Open: queued, sending, parked (in doubt, waits for a person). At rest: sent; failed, expired, superseded, '
    'suppressed, cancelled (certainly not sent); unconfirmed (may have been sent, and will not be sent again).';
comment on column notification.attempt is
    'Number of the last claim. A look of the resolver is one too: sends counts the requests.';
comment on column notification.sends is
    'Requests that were made, or perhaps made.';
comment on column notification.provider is
    'Whose turn it is or was last. Nothing need have been sent to it: see sends.';
comment on column notification.due_at is
    'When somebody looks at it next. None at rest, nor while a first request is under way.';
comment on column notification.first_request_at is
    'No request was made before this: the time of the claim.';
comment on column notification.last_request_at is
    'No request was made after this: the end of a lease, not the time of a request.';
comment on column notification.doubt_since is
    'Since when nobody can say whether it was sent; none once that is known.';
comment on column notification.possible_duplicates is
    'How often it was sent again while in doubt.';
comment on column notification.settled_by is
    'What proves that it was sent: answer, replay, look_up, inferred, receipt or person.';
comment on column notification.settled_at is
    'When it came to rest.';
comment on column notification.last_text is
    'The provider''s words, or the error, of the last attempt that was not accepted.';
comment on column notification.delivery is
    'What the provider has reported since. None where it reports nothing, which does not mean undelivered.';
comment on column notification.entry_phase is
    'As phase, but sending for most that were sent. Finds those in other phases faster.';

comment on view open_notification is
    'Those of "notification" that are not at rest, but for those that wait for their turn in a stream.';
comment on column open_notification.look_at is
    'When somebody looks at it next; a sending one past that is in doubt.';

-- A table's comment has to wait while the table is vacuumed or gets an index, which can take hours, and no start may
-- wait for that: such a table has none. This file may be run again by hand.
do $$
declare
    patience constant text := current_setting('lock_timeout');
    busy text;
    told record;
begin
    for told in select * from (values
        ('entry', null,
            'Storage of the view "notification". Delivered ones may stand here as sending: read the view.'),
        ('entry', 'phase', 'Not the whole truth: an accepted first attempt stays in sending. Read notification.phase.'),
        ('acceptance', null, 'Which first attempts were accepted, many in a row: a part of the view "notification".'),
        ('claim_batch', null, 'First attempts under way, many in a row. Gone once their outcomes are written.'),
        ('provider_message', null, 'Ids that providers gave to notifications, for finding those by them.'),
        ('history', null,
            'What was tried and decided. A notification that was accepted at the first attempt has no line.'),
        ('history_repeat', null, 'How often a line of "history" was said again, word for word.'),
        ('quarantine', null, 'Messages from the queues that could not become a notification, and why.'),
        ('quarantine', 'body', 'Empty for a very large one, and once it was released or dropped.'),
        ('quarantine', 'seen', 'How often it came.'),
        ('quarantine', 'state', 'held, released or dropped. One that comes again is held again.'),
        ('quarantine_history', null, 'What people did with quarantined messages.'),
        ('suppression', null, 'Who is not written to, without addresses: ask nuncio suppress show ADDRESS.'),
        ('suppression', 'recipient', 'A keyed hash of the address.'),
        ('suppression_past', null, 'Who was taken off the suppression list, by whom and why.'),
        ('suppression_key', null, 'The key of the hashes. Without it the suppression list is lost.'),
        ('receipt', null,
            'Only receipts that fit no notification yet. What the others said is in notification.delivery.'),
        ('closed_provider', null, 'Providers that are sent nothing for now, and why. One that is well has no row.'),
        ('provider_pace', null, 'How far the time of providers with a rate is given away.'),
        ('stream', null, 'How far each stream is, on channels that keep an order.'),
        ('forgotten', null, 'Notifications from before this moment may have been pruned.'),
        ('unread_answer', null, 'Answers of providers that no rule of the configuration could read.'),
        ('request_form', null, 'How requests were made, for repeating them after the configuration has changed.'),
        ('without_form', null,
            'Queued notifications for which the provider had no form. Says nothing of one with a later attempt.')
    ) as t(of_table, of_column, says)
    loop
        continue when told.of_table = busy;
        begin
            if told.of_column is null then
                execute format('comment on table %I is %L', told.of_table, told.says);
            else
                execute format('comment on column %I.%I is %L', told.of_table, told.of_column, told.says);
            end if;
        exception when lock_not_available or deadlock_detected then
            busy := told.of_table;
            -- One wait is long enough for an automatic vacuum to give way.
            perform set_config('lock_timeout', '100ms', true);
        end;
    end loop;
    perform set_config('lock_timeout', patience, true);
end $$;
