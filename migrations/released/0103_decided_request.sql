-- A resend applies only if no replay has followed what the operator saw. May run again.

alter table decided add column if not exists last_request_at timestamptz;
