-- Short failovers, and callbacks for a provider that was renamed. May run again.

-- A process kept running through the gap. Earlier releases leave it null.
alter table gap add column if not exists survived boolean;

-- Only a `reschedule` within those seconds could have sent such a notification, so it need not wait for evidence.
create or replace function is_scheduled_after_short_gaps(id uuid, requested_at timestamptz) returns boolean
language sql stable as $$
    select exists (
        select from gap_row r
        where r.notification_id = id and r.scheduled and r.last_request_at = requested_at
            and (select bool_and(g.released is not null or g.survived is true and g.until - g.since < interval '1 minute')
                from gap g where g.until >= r.since))
$$;
comment on function is_scheduled_after_short_gaps is
    'Whether a notification with this last_request_at is in doubt only because of short gaps before its time.';

-- Requests to the provider's receipt URL that reached a process without a provider of that name.
alter table last_acceptance
    add column if not exists lost_callbacks bigint,
    add column if not exists lost_callback_at timestamptz;
