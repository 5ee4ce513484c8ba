-- A notification that ends as unconfirmed because the provider's log shows a refusal has that refusal's reason and code.
create or replace function notification_error(
    of_id uuid, of_attempt integer, phase text, settled_at timestamptz, delivery text, delivery_at timestamptz)
returns table (reason text, code text, is_recorded boolean)
language sql stable rows 1 as $$
    select coalesce(d.reason, s.status), d.code, d.reason is not null
    from (select delivery in ('undelivered', 'bounced', 'complained')
        or delivery = 'forwarded' and coalesce(phase not in ('failed', 'suppressed', 'expired'), true) as is_delivery) k
    cross join lateral (select
        case when is_delivery then delivery else phase end as status,
        case when is_delivery then delivery_at else settled_at end as at) s
    left join lateral (
        select reason, code from error_detail
        -- Spares the lookup for nearly all notifications.
        where (is_delivery or phase in ('failed', 'suppressed', 'unconfirmed'))
            and notification_id = of_id and status = s.status and at = s.at and attempt <= of_attempt
        order by attempt desc, code limit 1
    ) d on true
    -- Only a deferred email has a detail for `forwarded`, and only a logged refusal for `unconfirmed`.
    where s.status in ('undelivered', 'bounced', 'complained', 'failed', 'suppressed', 'expired') or d.reason is not null
$$;
