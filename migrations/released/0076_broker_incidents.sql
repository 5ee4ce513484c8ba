-- What workers have noticed about RabbitMQ, for the findings. May run again.

-- No unique key, with which restored rows could conflict. Readers merge equal rows.
create table if not exists broker_incident (
    process    text not null,
    code       text not null,
    channel    text,
    detail     text not null,
    seen_at    timestamptz not null default now(),
    expires_at timestamptz not null
);
alter table broker_incident replica identity full;
comment on table broker_incident is 'Broker alarms, refused declarations, and queues and exchanges that were recreated.';
