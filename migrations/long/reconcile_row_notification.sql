-- Finds a notification's position in a reconciliation after an erasure has removed the recipient that determined it.
create index concurrently reconcile_row_notification on reconcile_row (notification_id);
