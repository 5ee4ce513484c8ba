-- A channel for codes erases its quarantined bodies. An upgrade deletes nothing, so it spares those that are already there.
alter table quarantine add column is_erasable boolean not null default false;
alter table quarantine alter column is_erasable set default true;

comment on column quarantine.is_erasable is
    'Whether keep_content may erase the body. False if it last arrived under release 0.10.0 or earlier, or was found to have its own times.';
comment on column quarantine.body is
    'Empty if the message was too large, or has been released, dropped or erased by keep_content.';
