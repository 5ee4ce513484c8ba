-- May run again. Not columns of `quarantine`: adding one would wait for a running backup. No unique key, with which
-- restored rows could conflict.

create table if not exists quarantined_event (
    queue       text not null,
    digest      bytea not null,
    reason      text not null,
    routing_key text not null,
    -- A JSON object of strings.
    attributes  text not null,
    -- As far as the rules rendered them, one per line.
    recipients  text not null
);
alter table quarantined_event replica identity full;
create index if not exists quarantined_event_of_message on quarantined_event (digest);
comment on table quarantined_event is 'What rules see of a held event besides its body, and whom it was for.';
