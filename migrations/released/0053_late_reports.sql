-- Redelivered inbound texts, opt-outs that arrive after a removal, and discrepancies that no later reconciliation has
-- covered. May run again.

create table if not exists inbound_text (
    -- A keyed hash of the provider's name and message id. Another ledger has another key, so a restore cannot conflict.
    id          bytea primary key,
    received_at timestamptz not null default now(),
    arrivals    integer not null default 1
);
comment on table inbound_text is 'When each recent inbound text first arrived. Holds no numbers or texts.';

alter table reconciliation
    add column if not exists discrepancies_from timestamptz,
    add column if not exists discrepancies_until timestamptz;
comment on column reconciliation.discrepancies_from is
    'The start of the period that has its discrepancies. Null if it has none, or a later run has covered them.';
comment on table reconciliation is
    'Per provider: the last manual and continuous reconciliations, and earlier ones whose findings still apply.';

comment on column opt_in.provider is 'Empty for a removal by an operator or an application, which lifts every cause.';

-- Removes recipients on request. The time is also recorded for those who are not on the list, because an earlier
-- opt-out may still arrive.
create or replace function record_removals(
    of_kind text, of_category text, actor text, explanation text, hashes bytea[], addresses text[]
) returns bigint[] language sql as $$
    select lock_suppressions();
    insert into opt_in as i select distinct of_kind, of_category, hash, '', now() from unnest(hashes) hash
    on conflict (recipient, kind, category, provider) do update set happened_at = excluded.happened_at
        where i.happened_at < excluded.happened_at;
    select remove_suppressions(of_kind, of_category, actor, explanation, false, hashes, addresses)
$$;

-- Adds recipients to one list, and returns how many were new. The arrays are parallel, and may be short or have nulls,
-- except `hashes`. A report is ignored if it is older than the recipient's removal, or than an opt-in that lifts it.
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
                    and (i.provider = '' or (i.provider = source and opt_in_lifts(of_kind, of_reason)))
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
