-- The headers that the channel lists in `event_headers`, as a JSON object of strings. Null if the event has none.
alter table quarantined_event add column if not exists headers text;
