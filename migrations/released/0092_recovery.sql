-- What a log lacked, and what a cancel drops from the quarantine. May run again. Earlier releases leave the columns null.

-- When a complete listing of the provider's log last lacked this request.
alter table provider_request add column if not exists absent_at timestamptz;

-- The quarantined messages that a bulk cancel drops. Its `provider` is empty. `decision` cannot gain columns.
alter table decision_provider add column if not exists quarantine_ids bigint[];
