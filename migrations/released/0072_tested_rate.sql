-- The learned rate that is on trial, or that was last confirmed. Null if the rate still needs a trial.
alter table provider_limit add column if not exists tested_rate double precision;
