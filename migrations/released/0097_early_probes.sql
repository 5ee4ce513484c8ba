-- Codes during and after an outage. May run again.

alter table closed_provider add column if not exists probed_at timestamptz;
comment on column closed_provider.probed_at is 'When its last probe began, which paces the early probes of latest_only.';

-- With `is_lenient`, these notifications are 'tolerated' instead of 'used':
--
-- - all whose requests failed because of the account;
-- - up to `quota` that are in doubt, or whose accepted requests all failed as route or unclear;
-- - if none was accepted, one more. The outage may use that up, so a last one follows once a provider has accepted a
--   later request. Until then it is 'in flight', which makes the next message wait.
create or replace function quota_usage(
    of_channel text, recipient_hash bytea, except_id uuid, period_seconds float8, quota bigint, is_lenient boolean
) returns table (id uuid, at timestamptz, state text) language sql stable as $$
    select id, at, case
        when result = 'unpaid' or has_failed and number <= quota + has_none::int then 'tolerated'
        when has_failed and has_none and number = quota + 2 then
            case when (select true from last_acceptance a
                where a.provider = any(providers) and a.requested_at > last_at limit 1)
            then 'tolerated' else 'in flight' end
        else state end
    from (
        select r.*, result, has_failed, row_number() over (partition by has_failed order by r.at, r.id) as number,
            bool_and(r.state <> 'used' or (result in ('in doubt', 'unpaid')) is true) over () as has_none,
            max(r.at) filter (where has_failed) over () as last_at, array_agg(provider) over () as providers
        from quota_reservations(of_channel, recipient_hash, except_id, period_seconds, quota) r
        left join lateral (
            select n.provider, case when n.phase <> 'sent' then 'in doubt'
                when n.delivery is distinct from 'delivered' then (
                    select case
                        when bool_and((select blames_account from provider_request p
                            where p.notification_id = n.id and p.sends = request.sends) is true) then 'unpaid'
                        when bool_and((delivery = 'undelivered' and cause in ('route', 'unclear')) is true)
                            filter (where outcome = 'accepted') then 'undelivered' end
                    from notification_requests(n.id) request where outcome in ('accepted', 'unknown')) end as result
            from notification n where is_lenient and r.state = 'used' and n.id = r.id
            offset 0) known on true
        cross join lateral (select (result in ('in doubt', 'undelivered')) is true as has_failed) failure
        offset 0) reservations
$$;
