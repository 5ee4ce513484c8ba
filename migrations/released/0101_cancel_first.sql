-- A bulk cancel stops what is queued before it searches the sent notifications for resends.
alter table decision_provider add column if not exists resend_search text;

comment on column decision_provider.resend_search is
    'The filter of a bulk cancel as JSON, until it has searched for resends. Holds no recipient.';
