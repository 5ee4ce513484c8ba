-- What statistics and proof files need for notifications with several requests. May run again. No unique keys, with
-- which restored rows could conflict.

create table if not exists stats_resend (
    notification_id   uuid not null,
    -- A JSON array: see `AcceptedRequest` in src/domain/stats/rollup.rs.
    accepted_requests text not null
);
alter table stats_resend replica identity full;
create index if not exists stats_resend_of_notification on stats_resend (notification_id);
comment on table stats_resend is 'The requests of resent notifications, as statistics last counted them.';

-- Not a column of `decision`: adding one would wait for a running backup.
create table if not exists decision_provider (
    decision_id bigint not null,
    provider    text not null
);
alter table decision_provider replica identity full;
comment on table decision_provider is 'The provider whose export a bulk decision is based on.';
