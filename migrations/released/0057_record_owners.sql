-- Which notification a record of a provider's log belongs to. Idempotent, because a restore may replace part of a ledger.

-- These ids leave `provider_message`, so that their receipts are not applied to the new message. No foreign key to
-- `entry`, which would have to be locked for it. Retention deletes old rows.
create table if not exists resent_message (
    notification_id uuid not null,
    provider_id     text not null,
    primary key (notification_id, provider_id)
);
create index if not exists resent_message_id on resent_message (provider_id);
comment on table resent_message is 'The provider ids of undelivered messages that an operator has resent.';

-- Two provider names may share an account, and two accounts may use the same id for different messages. So an id
-- recorded under another name counts only if the recipient is the same.
create or replace function record_owners(provider text, provider_id text, recipient text)
returns table (id uuid, recipient text)
language sql stable as $$
    select e.id, e.recipient
    from (
        select notification_id from provider_message m where m.provider_id = $2
        union all
        select notification_id from resent_message m where m.provider_id = $2
    ) known join entry e on e.id = known.notification_id
    where e.provider = $1 or lower(e.recipient) = lower($3)
$$;
comment on function record_owners is 'The notifications that are known to have the id of a record in a provider''s log.';
