-- Why resend_absent has not resent a notification. May run again.

alter table request_scope
    add column if not exists absence_hold text,
    add column if not exists absence_record text,
    add column if not exists absence_checked_at timestamptz,
    add column if not exists absence_waits_until timestamptz,
    add column if not exists replacement_search_from timestamptz;

comment on column request_scope.absence_hold is 'Why resend_absent did not resend the notification at its last check.';
comment on column request_scope.absence_record is 'The id of the record, or of the newer notification, that prevented it.';
comment on column request_scope.absence_checked_at is 'The time of that check.';
comment on column request_scope.absence_waits_until is
    'Until then it needs no operator, because resend_absent waits for the provider''s queue or for the send window.';
comment on column request_scope.replacement_search_from is
    'No newer notification of its channel and recipient was accepted before this time.';

-- Every health check reads the waiting notifications. A restore can put millions of others into this table.
create index if not exists request_scope_waiting on request_scope (absence_waits_until) where absence_waits_until is not null;
