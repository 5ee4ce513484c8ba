-- Messages that the HTTP API or SMTP submission refused permanently. May run again.

-- No unique key, with which restored rows could conflict. Readers therefore add up the rows of one hour.
create table if not exists intake_refusal (
    channel text not null,
    reason  text not null,
    hour    timestamptz not null,
    count   bigint not null
);
alter table intake_refusal replica identity full;
comment on table intake_refusal is 'How many messages of the last day were refused over HTTP and SMTP, per hour.';
