-- What a worker had in flight when it died, for its incident. May run again.

-- No unique key, with which restored rows could conflict.
create table if not exists lost_claim (
    notification_id uuid not null,
    process         text not null,
    -- When a resolver noticed that the lease had ended.
    at              timestamptz not null default now()
);
create index if not exists lost_claim_at on lost_claim (at);
create index if not exists lost_claim_of_process on lost_claim (process);
alter table lost_claim replica identity full;
comment on table lost_claim is 'Claims whose lease ended before their process recorded a result.';
