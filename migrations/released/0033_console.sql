-- What the consoles of all processes have in common. May run again, on a ledger of which an older backup has replaced a
-- part. No keys: a worker may have started before somebody restores a backup, whose rows must find their place.

-- Signs sessions and forms, so that any process can tell that another one has made them. In no configuration and in no
-- browser. Of several, after a restore, the first counts.
create table if not exists console_key (
    key     bytea not null default sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())),
    made_at timestamptz not null default now()
);
alter table console_key replica identity full;
insert into console_key select where not exists (select from console_key);
comment on table console_key is 'Signs the sessions and forms of the console. Delete its row to end all sessions.';

-- What the charts are made of. Counting the past from the notifications would read all of them.
create table if not exists channel_minute (
    at       timestamptz not null,
    channel  text not null,
    -- In the minute that ended then.
    accepted bigint not null,
    -- The rest as it stood at that time.
    waiting  bigint not null,
    in_doubt bigint not null,
    parked   bigint not null
);
alter table channel_minute replica identity full;
create index if not exists channel_minute_at on channel_minute (at);
comment on table channel_minute is
    'For the console: how much each channel had to do, minute by minute, of the last day while a console ran.';
