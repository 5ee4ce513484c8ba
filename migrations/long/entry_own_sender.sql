-- SMS that name their own sender, by recipient, so that a STOP finds the channels that texted from its number.
--
-- The pattern also matches what `keep_content` leaves of the sender. Other messages get no index entry.
create index concurrently entry_own_sender on entry (recipient)
where starts_with(recipient, '+') and position('from":"'::bytea in content) > 0;
