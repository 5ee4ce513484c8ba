-- An operator can decline the resend of what failed during an incident. May run again.

alter table incident add column if not exists acknowledged_at timestamptz;
comment on column incident.acknowledged_at is 'When an operator declined to resend its failed messages.';
