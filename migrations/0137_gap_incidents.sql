-- Short gaps no longer have rules of their own.
drop function is_scheduled_after_short_gaps(uuid, timestamptz);
alter table gap drop survived;

-- A gap is an incident until it is acknowledged. Those of earlier releases are reported only while they hold messages.
alter table gap add acknowledged_until timestamptz;
update gap set acknowledged_until = until;
