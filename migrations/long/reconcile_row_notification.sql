-- Finds a notification's position in a reconciliation after an erasure has removed the recipient that determined it.
--
-- The table's statistics often say that it is empty, and a scan of the whole primary key then looks as cheap as this
-- index. Queries rule that out: they compare the expression, and test `ctid` to prevent an index-only scan.
create index concurrently reconcile_row_notification on reconcile_row (uuid_send(notification_id));
