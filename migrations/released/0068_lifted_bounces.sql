-- Lifting false bounces from the suppression list, and resends that made no request. May run again.

comment on column opt_in.provider is
    'Empty for a removal on request, which lifts every cause. bounced:NAME if only the bounces of NAME were lifted.';
comment on column suppression_past.by_opt_in is
    'True if an opt-in or a lifted bounce ended the entry. Its time is in opt_in.';

-- The notifications whose bounce is a cause of their recipient's current entry.
create or replace function caused_bounces(ids uuid[], inner_key bytea, outer_key bytea)
    returns table (id uuid, attempt integer, kind text, hash bytea, address text, provider text)
    language sql stable
as $$
    select e.id, e.attempt, s.kind, s.recipient, e.recipient, e.provider
    from entry e cross join lateral (
        select * from suppression where recipient = suppression_hash(e.recipient, inner_key, outer_key) limit 1) s
    where e.id = any(ids)
        and (e.delivery = 'bounced'
            -- A refusal adds its entry before the notification fails.
            or e.phase = 'failed' and s.since <= e.settled_at
            -- Earlier versions resent it in spite of the entry, which cleared its delivery status.
            or e.phase = 'suppressed' and exists (
                select from error_detail where notification_id = e.id and status = 'bounced'))
        -- Neither an entry from before its request, nor one that was added after its own had been removed.
        and s.since >= coalesce(e.first_request_at, e.accepted_at)
        and not exists (select from suppression_past p
            where (p.kind, p.recipient, p.reason) = (s.kind, s.recipient, 'bounced')
                and p.since >= coalesce(e.first_request_at, e.accepted_at))
        and ((s.reason, s.told_by) = ('bounced', e.provider) or exists (select from suppression_cause c
            where (c.recipient, c.kind, c.category, c.told_by, c.reason)
                = (s.recipient, s.kind, '', e.provider, 'bounced')))
$$;

-- Lifts the `caused_bounces`. An entry stays while it has another cause.
create or replace function lift_bounces(
    ids uuid[], inner_key bytea, outer_key bytea, operator_name text, explanation text, action text
) returns void language plpgsql as $$
declare
    bounce record;
    reported_at timestamptz;
    remaining suppression_cause;
    removals bigint[] := '{}';
    lines bigint[] := '{}';
    line bigint;
begin
    perform lock_suppressions();
    -- Earlier versions recorded no cause for a complaint after the bounce, but its receipt is in the history.
    with bounces as materialized (
        select b.kind, b.hash, b.address, s.since
        from caused_bounces(ids, inner_key, outer_key) b join suppression s on (s.recipient, s.kind) = (b.hash, b.kind)
        where not exists (select from suppression_cause c
            where (c.recipient, c.kind, c.reason) = (b.hash, b.kind, 'complained')
                and (c.category <> '' or c.happened_at >= s.since))
    ), complaints as materialized (
        select e.recipient, e.provider, h.at from history h join entry e on e.id = h.notification_id
        where h.event = 'receipt' and h.at >= (select min(since) from bounces) and h.detail like '%complained%'
            and e.delivery = 'complained')
    insert into suppression_cause
    select b.kind, '', b.hash, 'complained', c.provider, 'said in a receipt', max(c.at)
    from bounces b join complaints c on lower(c.recipient) = lower(b.address) and c.at >= b.since
    group by b.kind, b.hash, c.provider
    on conflict (recipient, kind, category, told_by, reason) do update set happened_at = excluded.happened_at;
    for bounce in select * from caused_bounces(ids, inner_key, outer_key) loop
        perform backfill_suppression_causes(bounce.kind, '', array[bounce.hash]);
        delete from suppression_cause
        where (recipient, kind, category, told_by, reason) = (bounce.hash, bounce.kind, '', bounce.provider, 'bounced')
        returning happened_at into reported_at;
        continue when not found;
        -- Outdates only this provider's bounces, even if its clock is ahead. An earlier opt-out may still arrive.
        insert into opt_in as i values (bounce.kind, '', bounce.hash, 'bounced:' || bounce.provider,
            greatest(now(), reported_at + interval '1 microsecond'))
        on conflict (recipient, kind, category, provider) do update set happened_at = excluded.happened_at
            where i.happened_at < excluded.happened_at;
        if exists (select from suppression
            where (recipient, kind, reason, told_by) = (bounce.hash, bounce.kind, 'bounced', bounce.provider))
        then
            select * into remaining from suppression_cause
            where (recipient, kind, category) = (bounce.hash, bounce.kind, '') order by happened_at limit 1;
            if found then
                update suppression set reason = remaining.reason, told_by = remaining.told_by, detail = remaining.detail
                where (recipient, kind) = (bounce.hash, bounce.kind);
            else
                removals := removals || remove_suppressions(
                    bounce.kind, '', operator_name, explanation, true, array[bounce.hash], array[bounce.address]);
            end if;
        end if;
        insert into history (notification_id, attempt, actor, event, detail)
        values (bounce.id, bounce.attempt, operator_name, 'person',
            'its bounce was lifted from the suppression list. Reason: ' || explanation)
        returning id into line;
        lines := lines || line;
    end loop;
    perform record_bulk_lines(action, 'history', lines);
    -- They are part of the same audit entry, and already counted.
    perform record_bulk_action(action, 0, 'suppression_past', removals) where removals <> '{}';
end $$;

-- A resend is counted when it is decided, and may be stopped before its request. Requests in a gap are not in `sends`.
create or replace function requested_duplicates(possible_duplicates integer, sends integer, doubt_generation integer)
    returns integer language sql immutable
as $$
    select case when doubt_generation = gap_generation() then possible_duplicates
        else least(possible_duplicates, greatest(sends - 1, 0)) end
$$;

-- Adds recipients to one list, and returns how many were new. The arrays are parallel, and may be short or have nulls,
-- except `hashes`. A report is ignored if it is older than the recipient's removal, or than an opt-in or a lift of it.
-- `times` are the times of the opt-outs; `first_reports` stand in for missing ones, to recognize a redelivery.
create or replace function add_suppressions(
    of_kind text, of_category text, of_reason text, source text, of_detail text,
    hashes bytea[], addresses text[], notifications uuid[], times timestamptz[], first_reports timestamptz[]
) returns bigint language plpgsql set plan_cache_mode = force_custom_plan as $$
declare
    valid bytea[];
    valid_times timestamptz[];
    added bytea[];
begin
    perform lock_suppressions();
    select array_agg(hash order by hash), array_agg(at order by hash) into valid, valid_times from (
        -- A time far in the future would outrank every later opt-in.
        select u.hash, max(least(coalesce(u.at, now()), now() + interval '5 minutes')) as at
        from unnest(hashes, times, first_reports) u(hash, at, first_report)
        where coalesce(u.at, u.first_report) is null or (
            not exists (select from suppression_past p
                where p.kind = concat_ws(':', of_kind, nullif(of_category, '')) and p.recipient = u.hash
                    and p.by_opt_in is not true and p.until > coalesce(u.at, u.first_report))
            and not exists (select from opt_in i
                where (i.recipient, i.kind, i.category) = (u.hash, of_kind, of_category)
                    and (i.provider in ('', of_reason || ':' || source)
                        or (i.provider = source and opt_in_lifts(of_kind, of_reason)))
                    and i.happened_at > coalesce(u.at, u.first_report)))
        group by u.hash) reports;
    perform backfill_suppression_causes(of_kind, of_category, valid);
    if of_category = '' then
        with inserted as (
            insert into suppression (kind, recipient, reason, told_by, detail)
            select of_kind, unnest(valid), of_reason, source, of_detail
            on conflict do nothing returning recipient)
        select array_agg(recipient) into added from inserted;
    else
        with inserted as (
            insert into category_suppression (kind, category, recipient, reason, told_by, detail)
            select of_kind, of_category, unnest(valid), of_reason, source, of_detail
            on conflict do nothing returning recipient)
        select array_agg(recipient) into added from inserted;
    end if;
    -- Earlier versions leave causes behind when they remove an entry.
    delete from suppression_cause where kind = of_kind and category = of_category and recipient = any(added);
    insert into suppression_cause as c
    select of_kind, of_category, u.hash, of_reason, source, of_detail, u.at
    from unnest(valid, valid_times) u(hash, at)
    where of_reason <> 'by_hand' or exists (select from suppression_cause o
        where (o.recipient, o.kind, o.category) = (u.hash, of_kind, of_category))
    on conflict (recipient, kind, category, told_by, reason) do update set happened_at = excluded.happened_at
        where c.happened_at < excluded.happened_at;
    if added is not null and exists (select from subscribed_destinations('suppression')) then
        insert into recipient_event (destination, event_id, type, recipient, data)
        with changes as materialized (
            select distinct on (u.hash) gen_random_uuid() as event_id, u.hash, jsonb_strip_nulls(jsonb_build_object(
                'kind', of_kind, 'category', nullif(of_category, ''), 'reason', of_reason, 'source', source,
                'to', coalesce(u.address, (select nullif(recipient, '') from entry where id = u.notification)),
                'notification_id', u.notification)) as data
            from unnest(hashes, addresses, notifications) u(hash, address, notification)
            where u.hash = any(added))
        select destination, event_id, 'suppression.added', hash, data
        from changes, subscribed_destinations('suppression') destination;
    end if;
    return coalesce(cardinality(added), 0);
end $$;
