-- Only the last two resends of a list are held while a provider's API is down. May run again.

alter table recovery_wait add column if not exists can_be_held boolean;
comment on column recovery_wait.can_be_held is
    'An outage of the provider''s API holds this resend. Null if an earlier release wrote the row.';
