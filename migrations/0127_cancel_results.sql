-- A bulk cancel also searches RabbitMQ and the ended notifications, which are not among its items.
alter table decision_provider
    add column cancel_filter text,
    add column taken_from_queue int not null default 0,
    add column found_ended int not null default 0,
    add column not_stopped text;

comment on column decision_provider.cancel_filter is
    'The filter of a cancel from the console as JSON, until the cancel has finished. Holds no recipient.';
comment on column decision_provider.taken_from_queue is
    'The messages that a cancel has taken out of queues and dead-letter queues.';
comment on column decision_provider.found_ended is
    'The failed, suppressed and undelivered notifications that the search of a cancel has found.';
comment on column decision_provider.not_stopped is
    'What may still be sent after a cancel, and the remedy. Empty if nothing may, and null for another decision.';
