-- A repair ends the wait of the messages that its fault has postponed. May run again.

alter table failed_request add column if not exists backoff_until timestamptz;
comment on column failed_request.backoff_until is 'The due_at that followed the failure, or null if it had a Retry-After. Only such a wait is ended early.';

alter table monitored_channel add column if not exists send_window text;
comment on column monitored_channel.send_window is 'The send_window of the latest worker to start, by which others detect a change.';

alter table recovery_wait add column if not exists is_paused boolean;
comment on column recovery_wait.is_paused is 'Only the pause of its channel holds back the next request.';
