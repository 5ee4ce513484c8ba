-- Answers to requests that no rule of the configuration could read. Once the rule is mended they are read
-- again, and settle what they are about.

create table unread_answer (
    id              bigint generated always as identity primary key,
    notification_id uuid not null references entry (id) on delete cascade,
    provider        text not null,
    -- Requests made for the notification by then, this one included: a later one is not answered by it.
    sends           integer not null,
    -- The request was made again under its key, and one more repeat would teach what this one did.
    repeated        boolean not null,
    -- Another request was in doubt before: this answer says nothing about that one.
    older_doubt     boolean not null,
    -- The request was repeated after this answer: what this one refuses, that one may have done.
    repeated_since  boolean not null default false,
    -- 0 where only that has to be known.
    status          smallint not null,
    -- Name and value a line, those that a rule may look at; and the beginning of the body. Cleaned.
    headers         text not null,
    body            text not null,
    at              timestamptz not null default now()
);
create index unread_answer_of_notification on unread_answer (notification_id);
