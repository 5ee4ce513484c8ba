-- Who must not be sent to. No table here holds a plain address.
--
-- Throughout, `recipient` is suppression_hash() of the address, and the empty category is the list for all messages.

-- The key of the hashes. It must stay the same for as long as there is a list. The first process that needs it creates
-- it.
create table suppression_key (
    one   boolean primary key default true,
    -- Random bytes, or with a `nonce`, those bytes sealed with the configured secret.
    key   bytea not null default sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())),
    nonce bytea,
    constraint there_is_one_key check (one),
    -- A sealed key has a tag of 16 bytes.
    constraint key_is_whole check (octet_length(key) = case when nonce is null then 32 else 48 end)
);
comment on table suppression_key is 'The key for recipient hashes. The suppression list is unusable without it.';

-- A hash under the key with which the list was made. If the current key gives another, the list or the key was restored
-- alone.
create table suppression_fit (
    hash bytea primary key
);
comment on table suppression_fit is 'Detects a mismatch between the suppression list and its key.';

-- The HMAC-SHA256 (RFC 2104) of an address. `inner_key` and `outer_key` are the key with its two paddings. Workers hash
-- new recipients themselves, which is cheaper, and use this for rows that are already in the ledger.
--
-- It ignores case, so Ann@example.org and ann@example.org are one person.
create function suppression_hash(address text, inner_key bytea, outer_key bytea) returns bytea
    language sql stable parallel safe as $$
    select sha256(outer_key
        || sha256(inner_key || convert_to(lower(address collate "C"), 'UTF8')))
$$;

-- The list for all messages.
create table suppression (
    kind      text not null,
    recipient bytea not null,
    reason    text not null,
    -- The provider or operator that reported it.
    told_by   text not null,
    detail    text not null,
    since     timestamptz not null default now(),
    primary key (recipient, kind),
    constraint kind_is_known check (kind in ('sms', 'email')),
    constraint recipient_is_a_hash check (octet_length(recipient) = 32),
    constraint reason_is_known check (reason in ('opted_out', 'complained', 'bounced', 'by_hand'))
);
comment on table suppression is 'The suppression list. Holds no addresses: use `nuncio suppress show ADDRESS`.';
comment on column suppression.recipient is 'A keyed hash of the address.';

-- The entry under a hash, if there is one. Postgres inlines this function. It searches nothing while the list is empty,
-- and `limit 1` keeps a plan from that time from scanning a list that has grown since.
create function suppression_under(of_kind text, hash bytea) returns setof suppression
    language sql stable as $$
    select s.* from suppression s
    where (select exists (select from suppression)) and s.kind = of_kind and s.recipient = hash
    limit 1
$$;

-- The entry of an address, if there is one. Nothing is hashed while the list is empty.
create function suppression_of(of_kind text, address text, inner_key bytea, outer_key bytea) returns setof suppression
    language sql stable as $$
    select s.*
    from suppression_under(of_kind, suppression_hash(address, inner_key, outer_key)) s
$$;

-- The lists for single categories.
create table category_suppression (
    kind      text not null,
    category  text not null,
    recipient bytea not null,
    reason    text not null,
    told_by   text not null,
    detail    text not null,
    since     timestamptz not null default now(),
    primary key (recipient, kind, category)
);
comment on table category_suppression is 'Recipients who get no messages of one category. Holds no addresses.';

-- Detects a channel that has left its category, and would therefore ignore that category's opt-outs.
create table channel_category (
    channel  text primary key,
    category text not null
);
comment on table channel_category is 'The category whose opt-outs each channel last obeyed.';

-- The current entries of one list under these hashes.
create function suppression_entries(of_kind text, of_category text, hashes bytea[])
returns table (recipient bytea, reason text, told_by text, detail text, since timestamptz)
    language sql stable as $$
    select s.recipient, s.reason, s.told_by, s.detail, s.since from suppression s
    where of_category = '' and s.kind = of_kind and s.recipient = any(hashes)
    union all
    select c.recipient, c.reason, c.told_by, c.detail, c.since from category_suppression c
    where of_category <> '' and c.kind = of_kind and c.category = of_category and c.recipient = any(hashes)
$$;

-- Why each entry exists. An entry shows only its first cause, but must stay until every cause is lifted.
create table suppression_cause (
    kind        text not null,
    category    text not null,
    recipient   bytea not null,
    reason      text not null,
    told_by     text not null,
    detail      text not null,
    happened_at timestamptz not null,
    primary key (recipient, kind, category, told_by, reason)
);
comment on table suppression_cause is 'When each source last reported a suppressed recipient. Holds no addresses.';

-- Entries that were removed.
create table suppression_past (
    id         bigint generated always as identity primary key,
    -- `KIND:CATEGORY` for an entry of a category.
    kind       text not null,
    recipient  bytea not null,
    reason     text not null,
    told_by    text not null,
    detail     text not null,
    since      timestamptz not null,
    until      timestamptz not null default now(),
    removed_by text not null,
    why        text not null,
    by_opt_in  boolean
);
create index suppression_past_of_recipient on suppression_past (kind, recipient);
comment on table suppression_past is 'Removals from the suppression list, with who made them and why.';
comment on column suppression_past.by_opt_in is
    'True if an opt-in or a lifted bounce ended the entry. Its time is in opt_in.';

-- Keeps a late or redelivered opt-out from undoing a later opt-in.
create table opt_in (
    kind        text not null,
    category    text not null,
    recipient   bytea not null,
    provider    text not null,
    happened_at timestamptz not null,
    primary key (recipient, kind, category, provider)
);
comment on table opt_in is 'The latest opt-in that each provider has reported for a recipient. Holds no addresses.';
comment on column opt_in.provider is
    'Empty for a removal on request, which lifts every cause. bounced:NAME if only the bounces of NAME were lifted.';

-- Recognizes a redelivered STOP or START, and keeps replies.
create table inbound_text (
    -- A keyed hash of the provider's name and its message id.
    id          bytea primary key,
    received_at timestamptz not null default now(),
    arrivals    integer not null default 1,
    sender      bytea,
    own_number  text,
    channels    text[],
    reply       text,
    constraint inbound_text_reply_is_whole check (num_nulls(sender, channels, reply) in (0, 3))
);
create index inbound_text_sender on inbound_text (sender, received_at) where reply is not null;
create index inbound_text_reply_expiry on inbound_text (received_at) where reply is not null;
comment on table inbound_text is 'When each recent inbound text first arrived. A reply also has its text, for 30 days.';
comment on column inbound_text.sender is 'The keyed hash of the number that sent the reply.';
comment on column inbound_text.channels is 'The channels that used own_number when the reply arrived.';

-- Serializes changes until the transaction ends, so that an opt-out and an opt-in always see each other.
create function lock_suppressions() returns void
    language sql as $$
    select pg_advisory_xact_lock(hashtext('nuncio suppressions'), hashtext(current_schema))
$$;

-- A provider's opt-in lifts whatever that provider reported for an email address, but only a STOP for a phone number.
create function opt_in_lifts(of_kind text, reason text) returns boolean
    language sql immutable as $$
    select reason = 'opted_out' or (of_kind = 'email' and reason <> 'by_hand')
$$;

-- Adds the causes that the entries of earlier releases lack. An operator's entry needs none, because no opt-in lifts
-- it.
create function backfill_suppression_causes(of_kind text, of_category text, hashes bytea[]) returns void
    language sql as $$
    -- Earlier releases also left causes behind when they removed an entry. Those must not date a later entry.
    delete from suppression_cause c using suppression_past p
    where of_category = '' and c.recipient = any(hashes) and (c.kind, c.category) = (of_kind, of_category)
        and (p.kind, p.recipient) = (c.kind, c.recipient) and p.by_opt_in is null and p.until > c.happened_at;
    insert into suppression_cause
    select of_kind, of_category, e.recipient, e.reason, e.told_by, e.detail, e.since
    from suppression_entries(of_kind, of_category, hashes) e where e.reason <> 'by_hand'
    on conflict do nothing
$$;

-- Adds recipients to one list, and returns how many were new. The arrays are parallel, and all but `hashes` may be
-- short or have nulls. A report is ignored if it is older than the recipient's removal, an opt-in or a lifted bounce.
-- `times` are the times of the opt-outs. `first_reports` stand in for missing ones, to recognize a redelivery.
create function add_suppressions(
    of_kind text, of_category text, of_reason text, source text, of_detail text, hashes bytea[], addresses text[],
    notifications uuid[], times timestamptz[], first_reports timestamptz[])
returns bigint
    language plpgsql set plan_cache_mode = force_custom_plan as $$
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
    -- Earlier releases left causes behind when they removed an entry.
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

-- Moves entries of one list to `suppression_past`, and returns their ids there.
create function remove_suppressions(
    of_kind text, of_category text, actor text, explanation text, is_opt_in boolean, hashes bytea[], addresses text[])
returns bigint[]
    language plpgsql set plan_cache_mode = force_custom_plan as $$
declare
    ids bigint[];
    removed bytea[];
begin
    perform lock_suppressions();
    with from_all as (
        delete from suppression where of_category = '' and kind = of_kind and recipient = any(hashes)
        returning recipient, reason, told_by, detail, since
    ), from_category as (
        delete from category_suppression where kind = of_kind and category = of_category and recipient = any(hashes)
        returning recipient, reason, told_by, detail, since
    ), past as (
        insert into suppression_past (kind, recipient, reason, told_by, detail, since, removed_by, why, by_opt_in)
        select concat_ws(':', of_kind, nullif(of_category, '')), gone.*, actor, explanation, is_opt_in
        from (select * from from_all union all select * from from_category) gone
        returning id, recipient
    )
    select array_agg(id), array_agg(recipient) into ids, removed from past;
    delete from suppression_cause where kind = of_kind and category = of_category and recipient = any(removed);
    if removed is not null and exists (select from subscribed_destinations('suppression')) then
        insert into recipient_event (destination, event_id, type, recipient, data)
        with changes as materialized (
            select distinct on (u.hash) gen_random_uuid() as event_id, u.hash, jsonb_strip_nulls(jsonb_build_object(
                'kind', of_kind, 'category', nullif(of_category, ''), 'source', actor, 'to', u.address)) as data
            from unnest(hashes, addresses) u(hash, address) where u.hash = any(removed))
        select destination, event_id, 'suppression.removed', hash, data
        from changes, subscribed_destinations('suppression') destination;
    end if;
    return coalesce(ids, '{}');
end $$;

-- Removes recipients on request. The time is also recorded for those who are not on the list, because an earlier
-- opt-out may still arrive.
create function record_removals(
    of_kind text, of_category text, actor text, explanation text, hashes bytea[], addresses text[])
returns bigint[]
    language sql as $$
    select lock_suppressions();
    insert into opt_in as i select distinct of_kind, of_category, hash, '', now() from unnest(hashes) hash
    on conflict (recipient, kind, category, provider) do update set happened_at = excluded.happened_at
        where i.happened_at < excluded.happened_at;
    select remove_suppressions(of_kind, of_category, actor, explanation, false, hashes, addresses)
$$;

-- Whether an entry exists, and nobody has reported its recipient since `shown_at`. The lock keeps it so.
create function is_suppression_unchanged(of_kind text, of_category text, hash bytea, shown_at timestamptz)
returns boolean
    language sql as $$
    select lock_suppressions();
    select exists (select from suppression_entries(of_kind, of_category, array[hash]) where since <= shown_at)
        and not exists (select from suppression_cause
            where (recipient, kind, category) = (hash, of_kind, of_category) and happened_at > shown_at)
$$;

-- Records a provider's opt-in, and lifts its earlier causes. Returns whether that ended the entry.
create function record_opt_in(
    of_kind text, of_category text, source text, explanation text, hash bytea, address text, reported_at timestamptz)
returns boolean
    language plpgsql set plan_cache_mode = force_custom_plan as $$
declare
    -- A time far in the future would outrank every later opt-out.
    at timestamptz := least(coalesce(reported_at, now()), now() + interval '5 minutes');
    shown record;
    remaining suppression_cause;
begin
    perform lock_suppressions();
    insert into opt_in as i values (of_kind, of_category, hash, source, at)
    on conflict (recipient, kind, category, provider) do update set happened_at = excluded.happened_at
        where i.happened_at < excluded.happened_at;
    perform backfill_suppression_causes(of_kind, of_category, array[hash]);
    delete from suppression_cause
    where (recipient, kind, category, told_by) = (hash, of_kind, of_category, source)
        and opt_in_lifts(of_kind, reason) and happened_at < at;
    select * into shown from suppression_entries(of_kind, of_category, array[hash]) where reason <> 'by_hand';
    if not found then
        return false;
    end if;
    select * into remaining from suppression_cause where (recipient, kind, category) = (hash, of_kind, of_category)
    order by (told_by, reason) <> (shown.told_by, shown.reason), happened_at limit 1;
    if not found then
        perform remove_suppressions(of_kind, of_category, source, explanation, true, array[hash], array[address]);
        return true;
    end if;
    update suppression set reason = remaining.reason, told_by = remaining.told_by, detail = remaining.detail
    where of_category = '' and (recipient, kind) = (hash, of_kind);
    update category_suppression set reason = remaining.reason, told_by = remaining.told_by, detail = remaining.detail
    where (recipient, kind, category) = (hash, of_kind, of_category);
    return false;
end $$;

-- The notifications whose bounce is a cause of their recipient's current entry.
create function caused_bounces(ids uuid[], inner_key bytea, outer_key bytea)
returns table (id uuid, attempt integer, kind text, hash bytea, address text, provider text)
    language sql stable as $$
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

-- Lifts the caused_bounces(). An entry stays while it has another cause.
create function lift_bounces(
    ids uuid[], inner_key bytea, outer_key bytea, operator_name text, explanation text, action text)
returns void
    language plpgsql as $$
declare
    bounce record;
    reported_at timestamptz;
    remaining suppression_cause;
    removals bigint[] := '{}';
    lines bigint[] := '{}';
    line bigint;
begin
    perform lock_suppressions();
    -- Earlier versions recorded no cause for a complaint after the bounce, but its receipt has a code.
    with bounces as materialized (
        select b.kind, b.hash, b.address, s.since
        from caused_bounces(ids, inner_key, outer_key) b join suppression s on (s.recipient, s.kind) = (b.hash, b.kind)
        where not exists (select from suppression_cause c
            where (c.recipient, c.kind, c.reason) = (b.hash, b.kind, 'complained')
                and (c.category <> '' or c.happened_at >= s.since))
    ), complaints as materialized (
        select e.recipient, e.provider, r.at from receipt_code r join entry e on e.id = r.notification_id
        where r.delivery = 'complained' and r.at >= (select min(since) from bounces) and e.delivery = 'complained')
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
