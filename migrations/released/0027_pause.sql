-- What people have paused, for all workers at once. What has ended stays for a while: it says who paused what, and why.
-- No key: a worker may have started before somebody restores a backup, whose rows must find their place. May run again, on
-- a ledger of which an older backup has replaced a part.
create table if not exists pause (
    -- 'channel' or 'provider'.
    part      text not null,
    name      text not null,
    since     timestamptz not null default now(),
    -- It goes on by itself then. None: when somebody says so.
    until     timestamptz,
    paused_by text not null,
    reason    text not null,
    -- When somebody ended it, or paused it anew.
    ended_at  timestamptz,
    ended_by  text,
    ended_for text
);
alter table pause replica identity full;
comment on table pause is 'Channels and providers that people have paused: who, why and until when.';
