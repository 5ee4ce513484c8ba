-- What makes "not found" in a provider's log a proof. May run again.

create table if not exists process_scope (
    -- process.id, with which the tokens of its claims begin.
    process   text not null,
    channel   text not null,
    provider  text not null,
    scope     text not null,
    last_used timestamptz not null default now(),

    primary key (process, channel, provider)
);
comment on table process_scope is
    'The part of each provider''s log (account, stream, domain) in which the requests of a process can be found.';
comment on column process_scope.scope is 'A hash of the lookup request, without credentials.';

-- A takeover replaces entry.owner, so it copies the previous owner's scope here.
create table if not exists request_scope (
    notification_id uuid not null,
    generation      integer not null,
    -- entry.last_request_at at that takeover. If it differs at the next one, another request was made.
    last_request_at timestamptz,
    scope           text not null,

    primary key (notification_id, generation)
);
comment on table request_scope is 'The log scope of the requests under one send key of a notification in doubt.';
comment on column request_scope.scope is 'As process_scope.scope, or ''mixed'' if the requests had different scopes.';

create table if not exists missing_control (
    provider        text primary key,
    notification_id uuid not null,
    since           timestamptz not null default now(),
    -- The last time that this kept a notification in doubt.
    missed_at       timestamptz not null default now(),
    checked_at      timestamptz not null default now()
);
comment on table missing_control is 'Providers whose log does not show a notification that they accepted.';
