-- Acting on what a provider's listing lacks. May run again.

-- When the resolver resent the notification because the log lacked this request. That happens only once.
alter table provider_request add column if not exists resent_absent_at timestamptz;

-- All resolvers share the schedule of those listings.
alter table resolver_progress
    add column if not exists absence_listed_at timestamptz,
    add column if not exists absence_paused_until timestamptz;

-- When the listing behind an operator's decision lacked the notification.
alter table decided add column if not exists absent_at timestamptz;
