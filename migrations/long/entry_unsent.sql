-- Final notifications that were not sent, or may not have been, by the time at which they ended.
--
-- It prevents no HOT update: `settled_at` changes only with the phase, which `entry_phase` already names.
create index concurrently entry_unsent on entry (phase, settled_at) where settled_at is not null and phase <> 'sent';
