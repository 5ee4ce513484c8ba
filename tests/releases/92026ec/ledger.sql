--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: delivery; Type: TYPE; Schema: public; Owner: -
--

CREATE TYPE public.delivery AS ENUM (
    'accepted',
    'forwarded',
    'undelivered',
    'bounced',
    'delivered',
    'complained'
);


--
-- Name: phase; Type: TYPE; Schema: public; Owner: -
--

CREATE TYPE public.phase AS ENUM (
    'queued',
    'sending',
    'parked',
    'sent',
    'failed',
    'expired',
    'superseded',
    'suppressed',
    'cancelled',
    'unconfirmed'
);


--
-- Name: add_suppressions(text, text, text, text, text, bytea[], text[], uuid[], timestamp with time zone[], timestamp with time zone[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.add_suppressions(of_kind text, of_category text, of_reason text, source text, of_detail text, hashes bytea[], addresses text[], notifications uuid[], times timestamp with time zone[], first_reports timestamp with time zone[]) RETURNS bigint
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_custom_plan'
    AS $$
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


--
-- Name: alert_due_at(jsonb, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.alert_due_at(states jsonb, destination text) RETURNS timestamp with time zone
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$ select case when states ? destination then (states->destination->>'due_at')::timestamptz else '-infinity' end $$;


--
-- Name: backfill_suppression_causes(text, text, bytea[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.backfill_suppression_causes(of_kind text, of_category text, hashes bytea[]) RETURNS void
    LANGUAGE sql
    AS $$
    -- They also leave causes behind when they remove an entry, which must not date a later one.
    delete from suppression_cause c using suppression_past p
    where of_category = '' and c.recipient = any(hashes) and (c.kind, c.category) = (of_kind, of_category)
        and (p.kind, p.recipient) = (c.kind, c.recipient) and p.by_opt_in is null and p.until > c.happened_at;
    insert into suppression_cause
    select of_kind, of_category, e.recipient, e.reason, e.told_by, e.detail, e.since
    from suppression_entries(of_kind, of_category, hashes) e where e.reason <> 'by_hand'
    on conflict do nothing
$$;


--
-- Name: caused_bounces(uuid[], bytea, bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.caused_bounces(ids uuid[], inner_key bytea, outer_key bytea) RETURNS TABLE(id uuid, attempt integer, kind text, hash bytea, address text, provider text)
    LANGUAGE sql STABLE
    AS $$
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


--
-- Name: charge_requests(text, uuid[], integer[], integer[], integer[], bigint, bigint, double precision); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.charge_requests(of_channel text, notifications uuid[], send_numbers integer[], attempts integer[], units integer[], budget bigint, seconds bigint, keep_seconds double precision, OUT states text[], OUT charged_period timestamp with time zone) RETURNS record
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
declare
    requested constant integer := cardinality(array_remove(units, null));
    current_period constant timestamptz := to_timestamp(floor(extract(epoch from now()))::bigint / seconds * seconds);
    covered bigint[];
    usage_row tid;
    total bigint;
    rejected bigint;
begin
    if requested = 0 then
        return;
    end if;
    with updated as (
        update budget_charge c set attempt = greatest(c.attempt, r.attempt)
        from unnest(notifications, send_numbers, attempts, units) with ordinality r(id, sends, attempt, cost, n)
        where c.notification_id = r.id and c.sends = r.sends and r.cost is not null
        returning r.n
    )
    select array(select n from updated) into covered;

    while cardinality(covered) < requested loop
        -- While a snapshot is open, such as that of pg_dump, every version of the row stays in the index. The range
        -- makes Postgres scan backward, where it usually meets the newest first.
        select ctid, period_start, used into usage_row, charged_period, total from budget_usage
        where channel = of_channel and period_seconds between seconds and seconds
        order by period_seconds desc limit 1 for update;
        exit when found;
        insert into budget_usage (channel, period_seconds, period_start, used)
        values (of_channel, seconds, current_period, 0) on conflict do nothing;
    end loop;
    -- A statement that began in the previous period may arrive after the first of the next.
    if current_period > charged_period then
        charged_period := current_period;
        total := 0;
    end if;
    for i in 1 .. cardinality(units) loop
        if units[i] is null then
            states[i] := null;
        elsif i = any(covered) then
            states[i] := 'spent';
        elsif total + units[i] <= budget then
            states[i] := 'charged';
            total := total + units[i];
            rejected := 0;
        else
            states[i] := 'exhausted';
            rejected := units[i];
        end if;
    end loop;
    if charged_period is null then
        return;
    end if;

    with counted as (
        update budget_usage set period_start = charged_period, used = total, rejected_units = rejected
        where ctid = usage_row
    )
    insert into budget_charge as c (notification_id, sends, attempt, until)
    select id, sends, attempt, now() + make_interval(secs => keep_seconds)
    from unnest(notifications, send_numbers, attempts, states) r(id, sends, attempt, state) where state = 'charged'
    on conflict (notification_id, sends) do update set attempt = greatest(c.attempt, excluded.attempt);
end $$;


--
-- Name: closed_batch_lease(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.closed_batch_lease() RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select '-infinity'::timestamptz $$;


--
-- Name: content_fingerprint(bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.content_fingerprint(content bytea) RETURNS integer
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
    select hashtext(translate(split_part(encode(substring(content for 256), 'escape'), '","', 1), '0123456789', ''))
$$;


--
-- Name: FUNCTION content_fingerprint(content bytea); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.content_fingerprint(content bytea) IS 'Equal for messages whose texts have the same prefix, ignoring digits.';


--
-- Name: content_metadata(bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.content_metadata(content bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select substring(content from nullif(position('"metadata":{'::bytea in content), 0))
$$;


--
-- Name: content_without_metadata(bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.content_without_metadata(content bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $$
    select substring(content for greatest(length(content) - coalesce(length(content_metadata(content)), 0) - 1, 0))
$$;


--
-- Name: counted_resends(uuid, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.counted_resends(own uuid, possible_duplicates integer) RETURNS integer
    LANGUAGE sql STABLE
    AS $$
    select case when possible_duplicates > 0 then possible_duplicates - replaced_texts(own) else 0 end
$$;


--
-- Name: destination(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.destination(recipient text) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select case when strpos(recipient, '@') > 0 then split_part(recipient, '@', -1) else phone_prefix(recipient) end
$$;


--
-- Name: FUNCTION destination(recipient text); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.destination(recipient text) IS 'The domain of an email address, or the prefix of a phone number.';


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: entry; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.entry (
    id uuid NOT NULL,
    channel text NOT NULL,
    key text NOT NULL COLLATE pg_catalog."C",
    recipient text NOT NULL,
    content bytea NOT NULL,
    stream text COLLATE pg_catalog."C",
    seq bigint,
    send_at timestamp with time zone,
    expires_at timestamp with time zone,
    accepted_at timestamp with time zone DEFAULT now() NOT NULL,
    phase public.phase NOT NULL,
    attempt integer NOT NULL,
    sends integer NOT NULL,
    generation integer DEFAULT 1 NOT NULL,
    provider text NOT NULL,
    request_hash bytea,
    owner uuid,
    due_at timestamp with time zone,
    waits_since timestamp with time zone,
    first_request_at timestamp with time zone,
    last_request_at timestamp with time zone,
    doubt_since timestamp with time zone,
    doubt_cause text,
    doubt_generation integer,
    checks integer DEFAULT 0 NOT NULL,
    empty_reads integer DEFAULT 0 NOT NULL,
    possible_duplicates integer DEFAULT 0 NOT NULL,
    provider_id text,
    settled_by text,
    settled_at timestamp with time zone,
    parked_at timestamp with time zone,
    last_text text,
    delivery public.delivery,
    delivery_at timestamp with time zone
)
WITH (fillfactor='90', autovacuum_vacuum_scale_factor='0.05');
ALTER TABLE ONLY public.entry ALTER COLUMN content SET COMPRESSION lz4;


--
-- Name: TABLE entry; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.entry IS 'Storage for the view "notification". Query the view: sent rows may still show as sending here.';


--
-- Name: COLUMN entry.phase; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.entry.phase IS 'Remains sending after an accepted first attempt. Use notification.phase.';


--
-- Name: entry_is_sound(public.entry); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.entry_is_sound(e public.entry) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
declare
    broken constant text := case
        when octet_length(e.key) not between 1 and 1024 then 'key_has_a_size'
        when (e.seq is null) <> (e.stream is null) then 'seq_belongs_to_a_stream'
        when not case e.phase
            when 'queued' then (e.due_at is not null) = (e.waits_since is null)
            when 'sending' then e.due_at is not null
                or (e.attempt = 1 and e.doubt_since is null and e.last_request_at is not null)
            else e.due_at is null end then 'due_exactly_while_open'
        when e.waits_since is not null and (e.attempt <> 0 or e.stream is null)
            then 'waits_before_the_first_attempt'
        when (e.parked_at is not null) <> (e.phase = 'parked') then 'parked_at_exactly_while_parked'
        when (e.settled_at is null) <> (e.phase in ('queued', 'sending', 'parked'))
            then 'settled_exactly_at_rest'
        when (e.settled_by is not null) <> (e.phase = 'sent') then 'sent_exactly_by_proof'
        when (e.owner is not null) <> (e.attempt > 0) then 'owned_exactly_once_attempted'
        when num_nulls(e.doubt_since, e.doubt_cause, e.doubt_generation) not in (0, 3) then 'doubt_is_whole'
        when e.phase in ('parked', 'unconfirmed') and e.doubt_since is null
            then 'parked_and_unconfirmed_are_in_doubt'
        when e.phase in ('sent', 'failed', 'expired', 'superseded', 'suppressed', 'cancelled')
            and e.doubt_since is not null then 'certain_phases_are_not_in_doubt'
        when e.phase = 'sending' and e.request_hash is null then 'claimed_request_is_known'
        -- Erased, or cancelled before its message came: no worker of any version sends it, nor a person.
        when e.recipient = '' and (e.phase in ('queued', 'parked') or e.due_at is not null)
            then 'nobody_is_written_to'
        when least(e.attempt, e.sends, e.checks, e.empty_reads, e.possible_duplicates) < 0
            then 'counts_do_not_go_below_zero'
        -- As many as a send key can name.
        when e.generation not between 1 and 65535 then 'generation_fits_a_send_key'
        when (e.delivery is null) <> (e.delivery_at is null) then 'delivery_has_its_time'
        end;
begin
    if broken is not null then
        raise check_violation using
            message = format('new row for relation "entry" violates check constraint "%s"', broken),
            detail = format('Notification %s.', e.id),
            table = 'entry',
            constraint = broken;
    end if;
    return true;
end $$;


--
-- Name: erase_event_body(text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.erase_event_body(body text, new_key text, new_stream text) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    select (jsonb_set(jsonb_set(jsonb_set(
        body::jsonb #- '{data,to}' #- '{data,reason_text}', '{data,metadata}', '{}', false),
        '{data,key}', to_jsonb(new_key), false),
        '{data,stream}', coalesce(to_jsonb(new_stream), 'null'), false))::text
$$;


--
-- Name: erased_request_hash(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.erased_request_hash() RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select 'erased'::bytea $$;


--
-- Name: erased_stream_name(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.erased_stream_name(channel text, name text) RETURNS text
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$ select 'erased:' || encode(sha256(convert_to(channel || '/' || name, 'UTF8')), 'hex') $$;


--
-- Name: gap_candidates(timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.gap_candidates(until timestamp with time zone) RETURNS TABLE(id uuid, channel text)
    LANGUAGE sql STABLE
    AS $$
    select id, channel from (
        select id, channel, accepted_at, due_at from open_notification
        -- A row that waits for a retry cannot be rescheduled.
        where phase <> 'queued' or due_at <= until or sends = 0
        union all
        select id, channel, accepted_at, due_at from entry where waits_since is not null and phase = 'queued'
    ) open
    -- The margin covers rows written after the last heartbeat by a clock that was ahead.
    where due_at <= until or accepted_at <= until + interval '5 seconds'
$$;


--
-- Name: FUNCTION gap_candidates(until timestamp with time zone); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.gap_candidates(until timestamp with time zone) IS 'The notifications that may have been sent in a gap that ends at this time.';


--
-- Name: gap_generation(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.gap_generation() RETURNS integer
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select 0 $$;


--
-- Name: guard_attachments(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.guard_attachments() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET lock_timeout TO '2s'
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'guard_attachments') then
        create trigger guard_attachments before update of owner on entry for each row
            when (new.phase = 'sending' and new.attempt = old.attempt + 1 and substr(new.owner::text, 15, 1) <> '8'
                and substring(old.content for 15) = '{"attachments":')
            execute function skip_row();
    end if;
exception when duplicate_object then
    null; -- Another process was first.
end $$;


--
-- Name: guard_erased_content(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.guard_erased_content() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET lock_timeout TO '2s'
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'guard_erased_content') then
        create trigger guard_erased_content before update of phase, due_at on entry for each row
            when (old.due_at is null and (new.phase in ('queued', 'parked') or new.due_at is not null)
                and substring(old.content for 18) = '{"content_erased":'::bytea)
            execute function refuse_erased_content();
    end if;
exception when duplicate_object then
    null; -- Another process was first.
end $$;


--
-- Name: guard_erased_text(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.guard_erased_text() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if tg_table_name = 'entry' then
        new.last_text := null;
    elsif (select is_erased(content) from entry where id = new.notification_id for key share) then
        case tg_table_name
            when 'history' then new.detail := without_provider_text(new.event, new.detail);
            when 'unread_answer' then return null;
            else new.body := without_reason_text(new.body);
        end case;
    end if;
    return new;
end $$;


--
-- Name: has_newer_message(text, bytea, uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.has_newer_message(of_channel text, hash bytea, own uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
declare
    -- Messages that are posted together arrive within this time, and AMQP timestamps have whole seconds.
    margin constant interval := interval '3 seconds';
    latest record;
begin
    select notification_id, asked_at into latest from recipient_message
    where recipient = hash and channel = of_channel order by asked_at desc limit 1;
    if not found or latest.notification_id = own then
        return false;
    end if;
    return exists (
        select from entry older, lateral (
            select notification_id from recipient_message
            where recipient = hash and channel = of_channel
                -- One that had expired by then was lost, not overtaken.
                and asked_at <= coalesce(older.expires_at, 'infinity')
                -- It has no record if it arrived before the setting.
                and asked_at >= margin + coalesce((
                    select asked_at from recipient_message where recipient = hash and notification_id = own
                    order by asked_at desc limit 1), older.accepted_at)
            offset 0) newer
        where older.id = own and (
            select phase not in ('failed', 'suppressed', 'cancelled') and coalesce(send_at <= now(), true)
            from entry where id = newer.notification_id));
end $$;


--
-- Name: in_period(timestamp with time zone, timestamp with time zone, double precision, timestamp with time zone, double precision); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.in_period(at timestamp with time zone, since timestamp with time zone, since_ago double precision, until timestamp with time zone, until_ago double precision) RETURNS boolean
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    select at >= coalesce(since, now() - make_interval(secs => since_ago), '-infinity')
        and at < coalesce(until, now() - make_interval(secs => until_ago), 'infinity')
$$;


--
-- Name: install_erasure_trigger(boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.install_erasure_trigger(with_guards boolean) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET lock_timeout TO '2s'
    SET search_path TO 'public', 'pg_temp'
    AS $_$
declare
    missing record;
begin
    select * into missing from (values
        ('queue_for_scrubbing', 'entry', 'after update of content', $w$new.request_hash is distinct from 'erased'$w$),
        ('guard_erased_text', 'entry', 'before update of last_text',
            $w$new.last_text is not null and new.request_hash = 'erased'$w$),
        ('guard_erased_text', 'history', 'before insert', $w$new.event <> 'person'$w$),
        ('guard_erased_text', 'unread_answer', 'before insert', 'true'),
        ('guard_erased_text', 'webhook_event', 'before insert', $w$strpos(new.body, '"reason_text"') > 0$w$),
        ('guard_erased_text', 'refused_event', 'before insert', $w$strpos(new.body, '"reason_text"') > 0$w$)
    ) as t(name, on_table, timing, condition)
    where (with_guards or name = 'queue_for_scrubbing')
        and not exists (select from pg_trigger where tgrelid = on_table::regclass and tgname = name)
    limit 1;
    -- pg_restore would fail on a trigger that exists. It adds foreign keys after triggers.
    if not found or not exists (select from pg_constraint where confrelid = 'entry'::regclass) then
        return false;
    end if;
    -- This lock blocks no writer while it waits for autovacuum or an index build. The next must be granted promptly.
    execute format('lock table %I in share update exclusive mode', missing.on_table);
    perform set_config('lock_timeout', '200ms', true);
    execute format('create trigger %1$I %2$s on %3$I for each row when (%4$s) execute function %1$I()',
        missing.name, missing.timing, missing.on_table, missing.condition);
    if missing.name = 'queue_for_scrubbing' then
        -- Erasures until now were not queued. The cursor without a channel searches for them.
        delete from content_cursor where channel = '';
    end if;
    return true;
exception when duplicate_object then
    return true; -- Another process was first.
end $_$;


--
-- Name: is_batch_claim(anyenum, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_batch_claim(phase anyenum, due_at timestamp with time zone) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select phase = 'sending' and due_at is null $$;


--
-- Name: is_behind_stream(bigint, uuid, bigint, uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_behind_stream(seq bigint, id uuid, stream_seq bigint, taken_by uuid) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select stream_seq > seq or (stream_seq = seq and taken_by <> id) $$;


--
-- Name: is_claim_in_time(uuid, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_claim_in_time(token uuid, deadline timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STRICT
    AS $$ begin
        perform pg_advisory_xact_lock(4850271, hashtext(token::text));
        return clock_timestamp() < deadline;
    end $$;


--
-- Name: is_content_erased(bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_content_erased(content bytea) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select substring(content for 18) = '{"content_erased":'::bytea
$$;


--
-- Name: FUNCTION is_content_erased(content bytea); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.is_content_erased(content bytea) IS 'Whether keep_content has replaced this value of notification.content.';


--
-- Name: is_erased(bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_erased(content bytea) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select substring(content for 18) = '{"content_erased":'::bytea or substring(content for 10) = '{"erased":'::bytea
$$;


--
-- Name: FUNCTION is_erased(content bytea); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.is_erased(content bytea) IS 'Whether keep_content or nuncio forget has replaced this value of notification.content.';


--
-- Name: is_overtaken(text, bytea, uuid, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_overtaken(of_channel text, hash bytea, own uuid, ignores_repeats boolean) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
declare
    -- Messages that are posted together arrive within this time, and AMQP timestamps have whole seconds.
    margin constant interval := interval '3 seconds';
    latest uuid;
begin
    select notification_id into latest from recipient_message
    where recipient = hash and channel = of_channel order by asked_at desc limit 1;
    if not found or latest = own then
        return false;
    end if;
    return exists (
        select from entry older, lateral (
            select notification_id from recipient_message
            where recipient = hash and channel = of_channel
                -- One that had expired by then was lost, not overtaken.
                and asked_at <= coalesce(older.expires_at, 'infinity')
                -- It has no record if it arrived before the setting.
                and asked_at >= margin + coalesce((
                    select asked_at from recipient_message where recipient = hash and notification_id = own
                    order by asked_at desc limit 1), older.accepted_at)
            offset 0) later
        where older.id = own and (
            select case
                when send_at > now() then false
                when phase = 'cancelled' then coalesce(send_at <= settled_at, true)
                when phase = 'suppressed' then not exists (
                    select from error_detail d
                    where d.notification_id = newer.id and d.attempt = newer.attempt and d.reason = 'same_text')
                when ignores_repeats and older.doubt_since is not null and phase not in ('sent', 'failed')
                    then content_without_metadata(newer.content) <> content_without_metadata(older.content)
                else true end
            from notification newer where id = later.notification_id));
end $$;


--
-- Name: is_request_lease(timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_request_lease(due_at timestamp with time zone, last_request_at timestamp with time zone) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select coalesce(due_at, last_request_at) = last_request_at $$;


--
-- Name: is_scheduled_after_short_gaps(uuid, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_scheduled_after_short_gaps(id uuid, requested_at timestamp with time zone) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    select exists (
        select from gap_row r
        where r.notification_id = id and r.scheduled and r.last_request_at = requested_at
            and (select bool_and(g.released is not null or g.survived is true and g.until - g.since < interval '1 minute')
                from gap g where g.until >= r.since))
$$;


--
-- Name: FUNCTION is_scheduled_after_short_gaps(id uuid, requested_at timestamp with time zone); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.is_scheduled_after_short_gaps(id uuid, requested_at timestamp with time zone) IS 'Whether a notification with this last_request_at is in doubt only because of short gaps before its time.';


--
-- Name: is_sms_recipient(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_sms_recipient(recipient text) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select recipient <> '' and strpos(recipient, '@') = 0 $$;


--
-- Name: is_stuck(timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_stuck(lease_ends timestamp with time zone, doubt_since timestamp with time zone) RETURNS boolean
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$ select lease_ends <= now() or doubt_since <= now() - interval '5 minutes' $$;


--
-- Name: is_unused_attachment(uuid, bytea, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.is_unused_attachment(of_id uuid, hash bytea, stored_at timestamp with time zone) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    select coalesce(
        (select substring(content for 15) <> '{"attachments":'
            or position(convert_to(encode(hash, 'hex'), 'UTF8') in content) = 0
         from entry where id = of_id),
        stored_at < now() - interval '1 hour')
$$;


--
-- Name: known_due_time(bytea, uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.known_due_time(hash bytea, own uuid) RETURNS timestamp with time zone
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
begin
    return (
        select case when send_at >= accepted_at then send_at else (
            select case when is_time_known then greatest(asked_at, send_at) end from recipient_message
            where recipient = hash and asked_at <= accepted_at and notification_id = own
            order by asked_at desc limit 1) end
        from entry where id = own);
end $$;


--
-- Name: last_send_at(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.last_send_at(of_channel text) RETURNS timestamp with time zone
    LANGUAGE sql STABLE
    AS $$
    -- Statistics have the period of the last send, and a notification that was sent promptly has its time.
    select coalesce((
        select n.settled_at from (
            select id, channel from entry where accepted_at between start - interval '1 minute' and until
            order by accepted_at desc limit 10000) e
        cross join lateral (select phase, settled_at from notification where id = e.id offset 0) n
        where e.channel = of_channel and n.phase = 'sent' and n.settled_at >= start limit 1), until)
    from unnest('{60,3600,86400}'::int[]) length, lateral (
        select max(at) as start, max(at) + make_interval(secs => length) as until from stats_rollup
        where seconds = length and detail = 0 and channel = of_channel and count > 0
            and status in ('sent', 'forwarded', 'delivered', 'undelivered', 'bounced', 'complained')) period
    where start is not null order by length limit 1
$$;


--
-- Name: FUNCTION last_send_at(of_channel text); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.last_send_at(of_channel text) IS 'When a provider last accepted a message of a channel, to within a minute. It is as current as the statistics.';


--
-- Name: lease_end(timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.lease_end(due_at timestamp with time zone, last_request_at timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select coalesce(due_at, last_request_at) $$;


--
-- Name: ledger_has_changed(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.ledger_has_changed() RETURNS text
    LANGUAGE plpgsql
    AS $$ begin
        raise exception 'the ledger is being restored, or was replaced: nothing is claimed before that was looked at'
            using errcode = 'NU001';
    end $$;


--
-- Name: ledger_identity(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.ledger_identity() RETURNS text
    LANGUAGE sql
    AS $$
        select case when to_regclass('entry_pkey') is not null then
            to_regclass('entry')::oid::text || '/' || wal_timeline() end
    $$;


--
-- Name: ledger_is(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.ledger_is(known text) RETURNS boolean
    LANGUAGE sql
    AS $$ select case when ledger_identity() = known then true else ledger_has_changed()::boolean end $$;


--
-- Name: lift_bounces(uuid[], bytea, bytea, text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.lift_bounces(ids uuid[], inner_key bytea, outer_key bytea, operator_name text, explanation text, action text) RETURNS void
    LANGUAGE plpgsql
    AS $$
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


--
-- Name: lock_attachment_files(bytea[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.lock_attachment_files(hashes bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
    bucket integer;
begin
    for bucket in select distinct get_byte(hash, 0) % 64 from unnest(hashes) hash order by 1 loop
        perform pg_advisory_xact_lock(4850194, bucket);
    end loop;
end $$;


--
-- Name: lock_messages(uuid[], boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.lock_messages(ids uuid[], is_exclusive boolean) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
    bucket integer;
begin
    for bucket in select distinct get_byte(uuid_send(id), 0) % 64 from unnest(ids) id order by 1 loop
        if is_exclusive then
            perform pg_advisory_xact_lock(4850270, bucket);
        else
            perform pg_advisory_xact_lock_shared(4850270, bucket);
        end if;
    end loop;
end $$;


--
-- Name: lock_suppressions(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.lock_suppressions() RETURNS void
    LANGUAGE sql
    AS $$
    select pg_advisory_xact_lock(hashtext('nuncio suppressions'), hashtext(current_schema))
$$;


--
-- Name: log_stats_change(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.log_stats_change() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    insert into stats_change (
        notification_id, accepted_at, provider, phone_prefix, attempt, phase, claim,
        send_at, last_request_at, settled_at, delivery, delivery_at)
    select old.id, old.accepted_at, old.provider, phone_prefix(old.recipient), old.attempt, old.phase,
        case when old.phase = 'sending' and old.due_at is null then old.owner end,
        old.send_at, old.last_request_at, old.settled_at, old.delivery, old.delivery_at
    where exists (select from stats_state where counted_until > now() - interval '7 days');
    return null;
end $$;


--
-- Name: manual_retry_time(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.manual_retry_time() RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select '-infinity'::timestamptz $$;


--
-- Name: may_have_own_sender(text, bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.may_have_own_sender(recipient text, content bytea) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select starts_with(recipient, '+') and position('from":"'::bytea in content) > 0
$$;


--
-- Name: message_owners(text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.message_owners(provider text, provider_id text, recipient text) RETURNS TABLE(id uuid, recipient text)
    LANGUAGE sql STABLE
    AS $_$
    select * from record_owners($1, $2, $3)
    union all
    select e.id, e.recipient from provider_request r join entry e on e.id = r.notification_id
    where r.provider_id = $2 and (r.provider = $1 or lower(e.recipient) = lower($3))
$_$;


--
-- Name: metadata_hashes(bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.metadata_hashes(content bytea) RETURNS integer[]
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
    select array(select hashtext(btrim(note, '",:')) from unnest(string_to_array(replace(replace(encode(
        -- This doubles each backslash.
        substring(content from start for greatest(octet_length(content) - start - 2, 0)), 'escape'),
        '\\\\', '\.'), '\\"', '\q'), '","')) note)
    from (select nullif(position('"metadata":{"'::bytea in content), 0) + 13 as start) metadata
$$;


--
-- Name: FUNCTION metadata_hashes(content bytea); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.metadata_hashes(content bytea) IS 'Hashes of the metadata of a notification, for an index.';


--
-- Name: no_recipient(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.no_recipient() RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select ''::text $$;


--
-- Name: note_acceptance(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.note_acceptance() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    insert into event (destination, ids, attempt, phase, settled_by)
    values (tg_argv[0], new.ids, 1, 'sent', 'answer');
    return null;
end $$;


--
-- Name: note_change(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.note_change() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if new.phase not in ('queued', 'sending') and (tg_op = 'INSERT' or new.phase <> old.phase) then
        insert into event (destination, ids, attempt, phase, settled_by)
        values (tg_argv[0], array[new.id], new.attempt, new.phase, new.settled_by);
    end if;
    if tg_op = 'UPDATE' and new.delivery is not null and new.delivery is distinct from old.delivery then
        insert into event (destination, ids, attempt, delivery, delivery_at)
        values (tg_argv[0], array[new.id], new.attempt, new.delivery, new.delivery_at);
    end if;
    return null;
end $$;


--
-- Name: notification_error(uuid, integer, text, timestamp with time zone, text, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.notification_error(of_id uuid, of_attempt integer, phase text, settled_at timestamp with time zone, delivery text, delivery_at timestamp with time zone) RETURNS TABLE(reason text, code text, is_recorded boolean)
    LANGUAGE sql STABLE ROWS 1
    AS $$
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


--
-- Name: FUNCTION notification_error(of_id uuid, of_attempt integer, phase text, settled_at timestamp with time zone, delivery text, delivery_at timestamp with time zone); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.notification_error(of_id uuid, of_attempt integer, phase text, settled_at timestamp with time zone, delivery text, delivery_at timestamp with time zone) IS 'The reason and the provider''s error code of a notification in this state. No row unless it failed or is deferred.';


--
-- Name: notification_requests(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.notification_requests(id uuid) RETURNS TABLE(notification_id uuid, sends integer, provider text, send_key uuid, requested_at timestamp with time zone, ended_at timestamp with time zone, outcome text, provider_id text, delivery text, delivery_at timestamp with time zone, error_code text, cause text, recorded_at timestamp with time zone, resend_reason text, attempt integer, due_at timestamp with time zone)
    LANGUAGE sql STABLE ROWS 2
    AS $_$
    select notification_id, sends, provider, send_key, requested_at, ended_at, outcome, provider_id, delivery,
        delivery_at, error_code, cause, recorded_at, resend_reason, attempt, due_at
    from provider_request where notification_id = $1
    union all
    select n.id, n.sends, n.provider, send_key(n.id, n.generation),
        -- It began after the previous request was recorded.
        greatest(coalesce(n.first_request_at, n.accepted_at),
            (select max(r.recorded_at) from provider_request r where r.notification_id = $1 and r.sends > 0)),
        least(n.last_request_at, n.settled_at, now()),
        case when n.phase = 'sent' or n.delivery is not null then 'accepted' else 'unknown' end,
        n.provider_id, n.delivery::text, n.delivery_at, null, null, null, null, 0, null
    from notification n
    where n.id = $1 and n.sends > 0
        and (n.phase in ('sending', 'sent') or n.doubt_since is not null or n.delivery is not null)
        and (select true from provider_request r where r.notification_id = $1 and r.sends = n.sends) is null
$_$;


--
-- Name: opt_in_lifts(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.opt_in_lifts(of_kind text, reason text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    select reason = 'opted_out' or (of_kind = 'email' and reason <> 'by_hand')
$$;


--
-- Name: phone_prefix(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.phone_prefix(recipient text) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select case when starts_with(recipient, '+') and strpos(recipient, '@') = 0 then left(left(recipient, -3), 8) end
$$;


--
-- Name: FUNCTION phone_prefix(recipient text); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.phone_prefix(recipient text) IS 'The leading digits of a phone number, which identify its country. Null for other recipients.';


--
-- Name: queue_for_scrubbing(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.queue_for_scrubbing() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    insert into erasure_backlog values (new.id) on conflict do nothing;
    return null;
end $$;


--
-- Name: quota_reservations(text, bytea, uuid, double precision, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.quota_reservations(of_channel text, recipient_hash bytea, except_id uuid, period_seconds double precision, quota bigint) RETURNS TABLE(id uuid, at timestamp with time zone, state text)
    LANGUAGE sql STABLE
    AS $$
    select other.id, other.at, coalesce((
        select case when n.phase = 'sent' or n.doubt_since is not null then 'used'
            when n.phase = 'sending' then 'in flight' else 'free' end
        from notification n where n.id = other.id), 'used')
    from recipient_quota q, unnest(q.ids, q.times) as other(id, at)
    where q.channel = of_channel and q.recipient = recipient_hash and cardinality(q.ids) >= quota
        and other.id <> except_id and other.at > now() - make_interval(secs => period_seconds)
$$;


--
-- Name: quota_usage(text, bytea, uuid, double precision, bigint, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.quota_usage(of_channel text, recipient_hash bytea, except_id uuid, period_seconds double precision, quota bigint, is_lenient boolean) RETURNS TABLE(id uuid, at timestamp with time zone, state text)
    LANGUAGE sql STABLE
    AS $$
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


--
-- Name: reconcile_position(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.reconcile_position(recipient text, id text) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select ((hashtextextended(coalesce(nullif(lower(recipient collate "C"), ''), id collate "C"), 0) & 1048575) << 32)
        | (hashtextextended(id collate "C", 0) & 4294967295)
$$;


--
-- Name: FUNCTION reconcile_position(recipient text, id text); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.reconcile_position(recipient text, id text) IS 'The order in which a reconciliation compares notifications and records.';


--
-- Name: record_bulk_action(text, bigint, text, bigint[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.record_bulk_action(action text, total bigint, lines_table text, ids bigint[]) RETURNS bigint
    LANGUAGE sql
    AS $_$
    insert into bulk_action as a (id, kind, actor, subject, reason, decision_id, total,
        history_ids, quarantine_history_ids, suppression_past_ids)
    select u.*, $2,
        case when $3 = 'history' then lines else '{}' end,
        case when $3 = 'quarantine_history' then lines else '{}' end,
        case when $3 = 'suppression_past' then lines else '{}' end
    from json_to_record($1::json) as u(id uuid, kind text, actor text, subject text, reason text, decision_id bigint),
        (select coalesce(range_agg(int8range(id, id, '[]')), '{}') as lines from unnest($4) as id) written
    on conflict (id) do update set
        total = a.total + excluded.total,
        first_at = least(a.first_at, excluded.first_at),
        last_at = greatest(a.last_at, excluded.last_at),
        history_ids = a.history_ids + excluded.history_ids,
        quarantine_history_ids = a.quarantine_history_ids + excluded.quarantine_history_ids,
        suppression_past_ids = a.suppression_past_ids + excluded.suppression_past_ids
    returning total
$_$;


--
-- Name: FUNCTION record_bulk_action(action text, total bigint, lines_table text, ids bigint[]); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.record_bulk_action(action text, total bigint, lines_table text, ids bigint[]) IS 'Adds to a bulk action, and creates it if necessary.';


--
-- Name: record_bulk_lines(text, text, bigint[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.record_bulk_lines(action text, lines_table text, ids bigint[]) RETURNS bigint
    LANGUAGE sql STRICT
    AS $_$
    select case when cardinality($3) > 0 then record_bulk_action($1, cardinality($3), $2, $3) end
$_$;


--
-- Name: FUNCTION record_bulk_lines(action text, lines_table text, ids bigint[]); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.record_bulk_lines(action text, lines_table text, ids bigint[]) IS 'Adds the lines that a statement wrote to its bulk action, if it has one.';


--
-- Name: record_opt_in(text, text, text, text, bytea, text, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.record_opt_in(of_kind text, of_category text, source text, explanation text, hash bytea, address text, reported_at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_custom_plan'
    AS $$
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


--
-- Name: record_owners(text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.record_owners(provider text, provider_id text, recipient text) RETURNS TABLE(id uuid, recipient text)
    LANGUAGE sql STABLE
    AS $_$
    select e.id, e.recipient
    from (
        select notification_id from provider_message m where m.provider_id = $2
        union all
        select notification_id from resent_message m where m.provider_id = $2
    ) known join entry e on e.id = known.notification_id
    where e.provider = $1 or lower(e.recipient) = lower($3)
$_$;


--
-- Name: FUNCTION record_owners(provider text, provider_id text, recipient text); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.record_owners(provider text, provider_id text, recipient text) IS 'The notifications that are known to have the id of a record in a provider''s log.';


--
-- Name: record_recipient_messages(text, uuid[], bytea[], timestamp with time zone[], uuid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.record_recipient_messages(of_channel text, notifications uuid[], hashes bytea[], timestamps timestamp with time zone[], inserted uuid[]) RETURNS boolean
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
begin
    insert into recipient_message (notification_id, channel, recipient, asked_at, is_time_known)
    select id, of_channel, hash, least(occurred_at, now()), occurred_at is not null
    from unnest(notifications, hashes, timestamps) u(id, hash, occurred_at) where id = any(inserted);
    return true;
end $$;


--
-- Name: record_removals(text, text, text, text, bytea[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.record_removals(of_kind text, of_category text, actor text, explanation text, hashes bytea[], addresses text[]) RETURNS bigint[]
    LANGUAGE sql
    AS $$
    select lock_suppressions();
    insert into opt_in as i select distinct of_kind, of_category, hash, '', now() from unnest(hashes) hash
    on conflict (recipient, kind, category, provider) do update set happened_at = excluded.happened_at
        where i.happened_at < excluded.happened_at;
    select remove_suppressions(of_kind, of_category, actor, explanation, false, hashes, addresses)
$$;


--
-- Name: redact_event_keys(text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.redact_event_keys(body text, new_message_key text, new_key text) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    select jsonb_set(
        jsonb_set(body::jsonb, '{data,message_key}', to_jsonb(new_message_key), false),
        '{data,key}', coalesce(to_jsonb(new_key), body::jsonb #> '{data,key}', 'null'), false)::text
$$;


--
-- Name: refuse_erased_content(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.refuse_erased_content() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
    raise check_violation using
        message = 'a notification whose content was erased cannot be sent again',
        detail = format('Notification %s.', new.id),
        hint = 'Publish it under a new key.',
        table = 'entry',
        constraint = 'erased_content_is_final';
end $$;


--
-- Name: release_attachments(uuid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.release_attachments(ids uuid[]) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
declare
    hashes constant bytea[] := array(select distinct sha256 from attachment where notification_id = any(ids));
    deleted bigint := 0;
begin
    if cardinality(hashes) > 0 then
        perform lock_attachment_files(hashes);
        delete from attachment a
        where a.notification_id = any(ids) and array_position(hashes, a.sha256) is not null
            and is_unused_attachment(a.notification_id, a.sha256, a.stored_at);
        delete from attachment_file f
        where f.sha256 = any(hashes) and not exists (select from attachment a where a.sha256 = f.sha256);
        get diagnostics deleted = row_count;
    end if;
    return deleted;
end $$;


--
-- Name: remove_suppressions(text, text, text, text, boolean, bytea[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.remove_suppressions(of_kind text, of_category text, actor text, explanation text, is_opt_in boolean, hashes bytea[], addresses text[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_custom_plan'
    AS $$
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


--
-- Name: replaced_texts(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.replaced_texts(own uuid) RETURNS integer
    LANGUAGE sql STABLE
    AS $$
    select coalesce((select 1 from history where notification_id = own and event = 'replace' limit 1), 0)
$$;


--
-- Name: requested_duplicates(integer, integer, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.requested_duplicates(possible_duplicates integer, sends integer, doubt_generation integer) RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$
    select case when doubt_generation = gap_generation() and sends > 0 then possible_duplicates
        else least(possible_duplicates, greatest(sends - 1, 0)) end
$$;


--
-- Name: reserve_quotas(text, uuid[], bytea[], bigint, double precision, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.reserve_quotas(of_channel text, notifications uuid[], hashes bytea[], quota bigint, seconds double precision, is_lenient boolean) RETURNS text[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
declare
    period constant interval := make_interval(secs => seconds);
    reserved bytea[];
    states text[];
begin
    if cardinality(array_remove(hashes, null)) = 0 then
        return null;
    end if;
    with counted as (
        insert into recipient_quota as q (channel, recipient, ids, times, until)
        select of_channel, hash, array[id], array[now()], now() + period from unnest(notifications, hashes) r(id, hash)
        where hash is not null
        order by hash
        on conflict (channel, recipient) do update set
            until = excluded.until,
            (ids, times) = (
                select excluded.ids || array_agg(id), excluded.times || array_agg(at) from unnest(q.ids, q.times) other(id, at)
                where id <> excluded.ids[1] and at > now() - period)
        where quota > (
            select count(*) from unnest(q.ids, q.times) other(id, at) where id <> excluded.ids[1] and at > now() - period)
        returning q.recipient
    )
    select array(select recipient from counted) into reserved;
    if cardinality(reserved) = cardinality(array_remove(hashes, null)) then
        return array(select case when hash is not null then 'reserved' end from unnest(hashes) hash);
    end if;

    with request as (
        select * from unnest(notifications, hashes) with ordinality r(id, hash, n)
    ), known as materialized (
        select r.n, k.* from request r, lateral (
            select * from quota_usage(of_channel, r.hash, r.id, seconds, quota, is_lenient) offset 0) k
        where r.hash <> all(reserved)
    ), recounted as (
        insert into recipient_quota as q (channel, recipient, ids, times, until)
        select of_channel, hash, array[id], array[now()], now() + period from request
        where hash is not null and hash <> all(reserved)
        on conflict (channel, recipient) do update set
            until = excluded.until,
            (ids, times) = (
                select excluded.ids || array_agg(id), excluded.times || array_agg(at) from unnest(q.ids, q.times) other(id, at)
                where id <> excluded.ids[1] and at > now() - period
                    and (id, at) not in (select id, at from known where state = 'free'))
        where quota > (
            select count(*) from unnest(q.ids, q.times) other(id, at)
            where id <> excluded.ids[1] and at > now() - period
                and (id, at) not in (select id, at from known where state in ('free', 'tolerated')))
        returning q.recipient
    )
    select array_agg(case
        when hash is null then null
        when hash = any(reserved) or hash in (select recipient from recounted) then 'reserved'
        when (select count(*) from known k where k.n = r.n and k.state = 'used') >= quota then 'exhausted'
        else 'pending' end order by n)
    into states from request r;
    return states;
end $$;


--
-- Name: reserve_recipients(text, uuid[], bytea[], bigint, double precision); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.reserve_recipients(of_channel text, notifications uuid[], hashes bytea[], quota bigint, seconds double precision) RETURNS text[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
declare
    period constant interval := make_interval(secs => seconds);
    states text[];
begin
    if cardinality(array_remove(hashes, null)) = 0 then
        return null;
    end if;
    with request as (
        select * from unnest(notifications, hashes) with ordinality r(id, hash, n)
    ), known as materialized (
        select r.n, k.* from request r, lateral (
            select * from quota_reservations(of_channel, r.hash, r.id, seconds, quota) offset 0) k
    ), reserved as (
        insert into recipient_quota as q (channel, recipient, ids, times, until)
        select of_channel, hash, array[id], array[now()], now() + period from request where hash is not null
        order by hash
        -- `q` may be newer than `known`. A reservation that was renewed in between has another time.
        on conflict (channel, recipient) do update set
            until = excluded.until,
            (ids, times) = (
                select array_agg(id order by n), array_agg(at order by n) from (
                    select * from unnest(q.ids, q.times) with ordinality as other(id, at, n)
                    where id <> excluded.ids[1] and at > now() - period
                        and (id, at) not in (select id, at from known where state = 'free')
                    union all select excluded.ids[1], now(), 0) kept)
        where quota > (
            select count(*) from unnest(q.ids, q.times) as other(id, at)
            where id <> excluded.ids[1] and at > now() - period
                and (id, at) not in (select id, at from known where state = 'free'))
        returning q.recipient
    )
    select array_agg(case
        when hash is null then null
        when hash in (select recipient from reserved) then 'reserved'
        when (select count(*) from known k where k.n = r.n and k.state = 'used') >= quota then 'exhausted'
        else 'pending' end order by n)
    into states from request r;
    return states;
end $$;


--
-- Name: resume_erased_stream(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.resume_erased_stream() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
declare
    erased record;
begin
    perform from stream where name = new.name and channel = new.channel for no key update;
    select seq, taken_by into erased from stream
    where name = erased_stream_name(new.channel, new.name) collate "C" and channel = new.channel;
    if found then
        new.before := erased.seq;
        if new.seq is null or new.seq <= erased.seq then
            new.seq := erased.seq;
            new.taken_by := erased.taken_by;
        end if;
    end if;
    return new;
end $$;


--
-- Name: run_members(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.run_members(of_provider text) RETURNS TABLE(channel text, fingerprint integer)
    LANGUAGE sql STABLE
    AS $$
    select e.channel, content_fingerprint(e.content)
    from refusal_run run
    left join last_acceptance a using (provider)
    cross join lateral (
        select notification_id from refusal
        where provider = run.provider and signature = run.signature order by last_at desc limit 50
    ) r
    cross join lateral (select channel, content from entry where id = r.notification_id limit 1) e
    where run.provider = of_provider and run.last_at > coalesce(a.requested_at, '-infinity')
$$;


--
-- Name: FUNCTION run_members(of_provider text); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.run_members(of_provider text) IS 'The latest messages of the runs of refusals that no acceptance has ended.';


--
-- Name: scrub_cursor(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.scrub_cursor() RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select ''::text $$;


--
-- Name: scrub_erased(uuid[], bytea[], bytea, bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.scrub_erased(ids uuid[], text_hashes bytea[], inner_key bytea, outer_key bytea) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
    wanted constant uuid[] := array(select id from entry where id = any(ids) and is_erased(content));
    -- Excludes guard_erased_text(), so that the statements below see what it let through. Waiting for it could
    -- deadlock, because it locks rows in any order. Rows that it holds go to the backlog instead.
    erased constant uuid[] := array(select id from entry where id = any(wanted) for update skip locked);
    skipped constant uuid[] := array(select unnest(wanted) except select unnest(erased));
begin
    insert into erasure_backlog select id from unnest(skipped) id
    where not exists (select from erasure_backlog where notification_id = id)
    order by id on conflict do nothing;
    delete from erasure_backlog where notification_id in (
        select notification_id from erasure_backlog
        where notification_id = any(ids) and notification_id <> all(skipped) for update skip locked);
    update entry set request_hash = 'erased', last_text = null
    where id = any(erased) and (request_hash is distinct from 'erased' or last_text is not null);
    update history set detail = without_provider_text(event, detail)
    where notification_id = any(erased) and detail <> without_provider_text(event, detail);
    delete from unread_answer where notification_id = any(erased);
    update webhook_event set body = without_reason_text(body)
    where notification_id = any(erased) and strpos(body, '"reason_text"') > 0;
    update named_webhook_event set body = without_reason_text(body)
    where notification_id = any(erased) and strpos(body, '"reason_text"') > 0;
    update refused_event set body = without_reason_text(body)
    where notification_id = any(erased) and strpos(body, '"reason_text"') > 0;
    -- Receipts that arrived before their notification was known by that id.
    update receipt r set said = ''
    from (select array_agg(provider_id) as provider_ids from notification where id = any(erased)) n
    where r.said <> '' and (r.notification_id = any(erased) or r.provider_id = any(n.provider_ids))
        and r.received_at between (select min(accepted_at) from entry where id = any(erased))
            and (select max(settled_at) + interval '1 minute' from notification where id = any(erased));
    if text_hashes is null then
        -- Earlier releases did not key the signature.
        delete from refusal where notification_id = any(erased);
    end if;

    -- same_text_within goes on under a keyed hash, which has a prefix.
    with unkeyed as (
        delete from recent_text where ctid = any(case when text_hashes is null
            then array(select ctid from recent_text where notification_id = any(erased) and octet_length(hash) = 32)
            else array(select ctid from recent_text
                where channel = any(array(select distinct channel from entry where id = any(erased)))
                    and hash = any(text_hashes) and notification_id = any(erased)) end)
        returning *
    )
    insert into recent_text as r (channel, hash, notification_id, until)
    select u.channel, 'k'::bytea || sha256(outer_key || sha256(inner_key || u.hash)), u.notification_id, u.until
    from unkeyed u join notification n on n.id = u.notification_id
    where u.until > now() and n.phase in ('sent', 'unconfirmed')
    on conflict (channel, hash) do update set notification_id = excluded.notification_id, until = excluded.until
    where excluded.until > r.until;
end $$;


--
-- Name: send_key(uuid, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.send_key(id uuid, generation integer) RETURNS uuid
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select (left(id::text, 32) || lpad(to_hex(generation), 4, '0'))::uuid
$$;


--
-- Name: skip_row(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.skip_row() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
    return null;
end $$;


--
-- Name: stats_rows(integer, smallint, timestamp with time zone, timestamp with time zone, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.stats_rows(of_seconds integer, of_detail smallint, since timestamp with time zone, until timestamp with time zone, with_destinations boolean) RETURNS TABLE(at timestamp with time zone, channel text, provider text, country text, domain text, prefix text, error text, status text, sign integer, count bigint, segments bigint, time_to_send bytea)
    LANGUAGE sql STABLE
    AS $$
    select at, channel, provider, country,
        case when name = '' and country = '' then 'other' when name <> '' and not starts_with(name, '+') then name end,
        case when name = '' and country <> '' then 'other' when starts_with(name, '+') then name end,
        error, status, sign, sign * count, sign * segments, time_to_send
    from (
        select at, channel, provider, country, '' as name, error, status, 1 as sign, count, segments, time_to_send
        from stats_rollup where seconds = of_seconds and detail = of_detail and at >= since and at < until
        union all
        select at, channel, provider, split_part(country, ' ', 1),
            case when sign > 0 then split_part(country, ' ', 2) else '' end,
            error, status, sign, count, segments, time_to_send
        from stats_rollup, (values (1), (-1)) signs(sign)
        where with_destinations and seconds = of_seconds and detail = 4 and at >= since and at < until
    ) r
$$;


--
-- Name: FUNCTION stats_rows(of_seconds integer, of_detail smallint, since timestamp with time zone, until timestamp with time zone, with_destinations boolean); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.stats_rows(of_seconds integer, of_detail smallint, since timestamp with time zone, until timestamp with time zone, with_destinations boolean) IS 'Rollups of a period. The histogram of a row with a negative sign must be subtracted.';


--
-- Name: store_attachments(uuid[], bytea[], integer[], bytea[], bytea[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.store_attachments(ids uuid[], used_hashes bytea[], sizes integer[], hashes bytea[], contents bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
    perform lock_attachment_files(hashes);
    delete from attachment a using unnest(ids, used_hashes) u(id, hash)
    where a.notification_id = any(ids) and a.notification_id = u.id and a.sha256 = u.hash;
    insert into attachment (notification_id, sha256, size) select distinct * from unnest(ids, used_hashes, sizes);
    for i in 1 .. cardinality(hashes) loop
        if not exists (select from attachment_file where sha256 = hashes[i]) then
            insert into attachment_file (sha256, content) values (hashes[i], contents[i]);
        end if;
    end loop;
end $$;


--
-- Name: subscribed_destinations(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.subscribed_destinations(of_topic text) RETURNS SETOF text
    LANGUAGE sql STABLE
    AS $$
    select distinct s.destination from event_subscription s
    where s.topic = of_topic and exists (select from event_sender e where e.destination = s.destination)
$$;


--
-- Name: suppression_entries(text, text, bytea[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.suppression_entries(of_kind text, of_category text, hashes bytea[]) RETURNS TABLE(recipient bytea, reason text, told_by text, detail text, since timestamp with time zone)
    LANGUAGE sql STABLE
    AS $$
    select s.recipient, s.reason, s.told_by, s.detail, s.since from suppression s
    where of_category = '' and s.kind = of_kind and s.recipient = any(hashes)
    union all
    select c.recipient, c.reason, c.told_by, c.detail, c.since from category_suppression c
    where of_category <> '' and c.kind = of_kind and c.category = of_category and c.recipient = any(hashes)
$$;


--
-- Name: suppression_hash(text, bytea, bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.suppression_hash(address text, inner_key bytea, outer_key bytea) RETURNS bytea
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
        select sha256(outer_key
            || sha256(inner_key || convert_to(lower(address collate "C"), 'UTF8')))
    $$;


--
-- Name: suppression; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.suppression (
    kind text NOT NULL,
    recipient bytea NOT NULL,
    reason text NOT NULL,
    told_by text NOT NULL,
    detail text NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT kind_is_known CHECK ((kind = ANY (ARRAY['sms'::text, 'email'::text]))),
    CONSTRAINT reason_is_known CHECK ((reason = ANY (ARRAY['opted_out'::text, 'complained'::text, 'bounced'::text, 'by_hand'::text]))),
    CONSTRAINT recipient_is_a_hash CHECK ((octet_length(recipient) = 32))
);


--
-- Name: TABLE suppression; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.suppression IS 'The suppression list. Holds no addresses: use `nuncio suppress show ADDRESS`.';


--
-- Name: COLUMN suppression.recipient; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.suppression.recipient IS 'A keyed hash of the address.';


--
-- Name: suppression_of(text, text, bytea, bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.suppression_of(of_kind text, address text, inner_key bytea, outer_key bytea) RETURNS SETOF public.suppression
    LANGUAGE sql STABLE
    AS $$
        select s.*
        from suppression_under(of_kind, suppression_hash(address, inner_key, outer_key)) s
    $$;


--
-- Name: suppression_under(text, bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.suppression_under(of_kind text, hash bytea) RETURNS SETOF public.suppression
    LANGUAGE sql STABLE
    AS $$
        select s.* from suppression s
        where (select exists (select from suppression)) and s.kind = of_kind and s.recipient = hash
        limit 1
    $$;


--
-- Name: token_process(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.token_process(token uuid) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select left(token::text, 13) $$;


--
-- Name: track_erased_streams(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.track_erased_streams() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET lock_timeout TO '2s'
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if not exists (select from pg_trigger where tgrelid = 'stream'::regclass and tgname = 'resume_erased_stream') then
        create trigger resume_erased_stream before insert on stream
            for each row execute function resume_erased_stream();
    end if;
exception when duplicate_object then
    null; -- A concurrent erasure was first.
end $$;


--
-- Name: unknown_request_hash(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.unknown_request_hash() RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ select ''::bytea $$;


--
-- Name: waiting_recipients(text, bytea[], double precision); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.waiting_recipients(of_channel text, hashes bytea[], seconds double precision) RETURNS bytea[]
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
begin
    return array(
        select hash from unnest(hashes) hash, lateral (
            select notification_id from recipient_message
            where recipient = hash and asked_at > now() - make_interval(secs => seconds) and channel = of_channel
            order by asked_at desc limit 1) latest
        where (select delivery from entry where id = latest.notification_id) is distinct from 'delivered');
end $$;


--
-- Name: wal_timeline(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.wal_timeline() RETURNS text
    LANGUAGE sql
    AS $$select left(pg_walfile_name(pg_current_wal_lsn()), 8)$$;


--
-- Name: with_alert_state(jsonb, text, jsonb); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.with_alert_state(states jsonb, destination text, fields jsonb) RETURNS jsonb
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$ select jsonb_set(coalesce(states, '{}'), array[destination], coalesce(states->destination, '{}') || fields) $$;


--
-- Name: without_provider_text(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.without_provider_text(event text, detail text) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    select case when event in ('person', 'repeat') or detail ~ '^asked [^ :]+ for [0-9a-f-]{36}: 0 messages, ' then detail
        when event = 'receipt' then split_part(detail, ' (', 1)
        else regexp_replace(detail, ':.*', ': erased') end
$$;


--
-- Name: without_reason_text(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.without_reason_text(body text) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    -- jsonb cannot hold NUL.
    select (replace(body, '\u0000', '\ufffd')::jsonb #- '{data,reason_text}')::text
$$;


--
-- Name: _sqlx_migrations; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public._sqlx_migrations (
    version bigint NOT NULL,
    description text NOT NULL,
    installed_on timestamp with time zone DEFAULT now() NOT NULL,
    success boolean NOT NULL,
    checksum bytea NOT NULL,
    execution_time bigint NOT NULL
);

ALTER TABLE ONLY public._sqlx_migrations REPLICA IDENTITY FULL;


--
-- Name: acceptance; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.acceptance (
    token uuid NOT NULL,
    at timestamp with time zone NOT NULL,
    ids uuid[] NOT NULL,
    provider_ids text[] NOT NULL,
    CONSTRAINT every_one_has_a_place CHECK ((cardinality(ids) = cardinality(provider_ids)))
)
WITH (toast_tuple_target='8160');
ALTER TABLE ONLY public.acceptance ALTER COLUMN ids SET STORAGE EXTERNAL;
ALTER TABLE ONLY public.acceptance ALTER COLUMN provider_ids SET STORAGE EXTERNAL;

ALTER TABLE ONLY public.acceptance REPLICA IDENTITY FULL;


--
-- Name: TABLE acceptance; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.acceptance IS 'Batches of accepted first attempts. Part of the view "notification".';


--
-- Name: account_refusal; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.account_refusal (
    provider text NOT NULL,
    refused_at timestamp with time zone DEFAULT now() NOT NULL,
    probe uuid
);


--
-- Name: TABLE account_refusal; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.account_refusal IS 'Providers whose receipts blamed the account, and that have delivered no later message.';


--
-- Name: acknowledgement; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.acknowledgement (
    code text NOT NULL,
    channel text,
    provider text,
    headline text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    actor text NOT NULL,
    reason text NOT NULL
);

ALTER TABLE ONLY public.acknowledgement REPLICA IDENTITY FULL;


--
-- Name: TABLE acknowledgement; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.acknowledgement IS 'The latest acknowledgement of each finding. The audit log has them in bulk_action.';


--
-- Name: attachment; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.attachment (
    notification_id uuid NOT NULL,
    sha256 bytea NOT NULL,
    size integer NOT NULL,
    stored_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.attachment REPLICA IDENTITY FULL;


--
-- Name: TABLE attachment; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.attachment IS 'Which notification uses which file. A file is deleted with its last use.';


--
-- Name: attachment_file; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.attachment_file (
    sha256 bytea NOT NULL,
    content bytea NOT NULL
);
ALTER TABLE ONLY public.attachment_file ALTER COLUMN content SET STORAGE EXTERNAL;

ALTER TABLE ONLY public.attachment_file REPLICA IDENTITY FULL;


--
-- Name: TABLE attachment_file; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.attachment_file IS 'The bytes of attachments, once per hash.';


--
-- Name: broker_incident; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.broker_incident (
    process text NOT NULL,
    code text NOT NULL,
    channel text,
    detail text NOT NULL,
    seen_at timestamp with time zone DEFAULT now() NOT NULL,
    expires_at timestamp with time zone NOT NULL
);

ALTER TABLE ONLY public.broker_incident REPLICA IDENTITY FULL;


--
-- Name: TABLE broker_incident; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.broker_incident IS 'Broker alarms, refused declarations, and queues and exchanges that were recreated.';


--
-- Name: budget_charge; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.budget_charge (
    notification_id uuid NOT NULL,
    sends integer NOT NULL,
    attempt integer NOT NULL,
    until timestamp with time zone NOT NULL
);


--
-- Name: TABLE budget_charge; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.budget_charge IS 'Recent requests that were charged to a budget, so that their replays are free.';


--
-- Name: budget_usage; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.budget_usage (
    channel text NOT NULL,
    period_seconds bigint NOT NULL,
    period_start timestamp with time zone NOT NULL,
    used bigint NOT NULL,
    rejected_units bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='10', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='5000');


--
-- Name: TABLE budget_usage; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.budget_usage IS 'Segments or emails that each channel with a budget has used in its latest period.';


--
-- Name: bulk_action; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.bulk_action (
    id uuid NOT NULL,
    kind text NOT NULL,
    actor text NOT NULL,
    subject text NOT NULL,
    reason text NOT NULL,
    decision_id bigint,
    total bigint NOT NULL,
    first_at timestamp with time zone DEFAULT now() NOT NULL,
    last_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    history_ids int8multirange NOT NULL,
    quarantine_history_ids int8multirange NOT NULL,
    suppression_past_ids int8multirange NOT NULL
);


--
-- Name: TABLE bulk_action; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.bulk_action IS 'Operators'' actions on many items, each with the ids of the history lines that it wrote.';


--
-- Name: COLUMN bulk_action.total; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.bulk_action.total IS 'The number of lines that it wrote, or of items that it changed without a line.';


--
-- Name: category_suppression; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.category_suppression (
    kind text NOT NULL,
    category text NOT NULL,
    recipient bytea NOT NULL,
    reason text NOT NULL,
    told_by text NOT NULL,
    detail text NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE category_suppression; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.category_suppression IS 'Recipients who get no messages of one category. Holds no addresses.';


--
-- Name: channel_minute; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.channel_minute (
    at timestamp with time zone NOT NULL,
    channel text NOT NULL,
    accepted bigint NOT NULL,
    waiting bigint NOT NULL,
    in_doubt bigint NOT NULL,
    parked bigint NOT NULL
);

ALTER TABLE ONLY public.channel_minute REPLICA IDENTITY FULL;


--
-- Name: TABLE channel_minute; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.channel_minute IS 'Per-minute load of each channel over the last day. Recorded only while a console runs.';


--
-- Name: claim_batch; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.claim_batch (
    token uuid NOT NULL,
    lease_ends timestamp with time zone NOT NULL,
    ids uuid[] NOT NULL
)
WITH (toast_tuple_target='8160');


--
-- Name: TABLE claim_batch; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.claim_batch IS 'Batches of first attempts in progress. A batch is deleted once its outcomes are recorded.';


--
-- Name: closed_provider; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.closed_provider (
    provider text NOT NULL,
    cause text NOT NULL,
    detail text NOT NULL,
    closed_since timestamp with time zone DEFAULT now() NOT NULL,
    opens_at timestamp with time zone NOT NULL,
    times integer NOT NULL,
    probe_ends_at timestamp with time zone,
    probed_at timestamp with time zone,
    CONSTRAINT cause_is_known CHECK ((cause = ANY (ARRAY['account_refused'::text, 'failing'::text, 'throttled'::text]))),
    CONSTRAINT closed_at_least_once CHECK ((times >= 1)),
    CONSTRAINT throttled_ones_open_by_themselves CHECK (((probe_ends_at IS NULL) OR (cause <> 'throttled'::text)))
);


--
-- Name: TABLE closed_provider; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.closed_provider IS 'Providers that are currently unavailable, with the reason.';


--
-- Name: COLUMN closed_provider.probed_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.closed_provider.probed_at IS 'When its last probe began, which paces the early probes of latest_only.';


--
-- Name: console_key; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.console_key (
    key bytea DEFAULT sha256((uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()))) NOT NULL,
    made_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.console_key REPLICA IDENTITY FULL;


--
-- Name: TABLE console_key; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.console_key IS 'Signs the sessions and forms of the console. Delete its row to end all sessions.';


--
-- Name: content_cursor; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.content_cursor (
    channel text NOT NULL,
    is_sweep boolean NOT NULL,
    "position" timestamp with time zone NOT NULL
)
WITH (fillfactor='50');


--
-- Name: TABLE content_cursor; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.content_cursor IS 'How far workers have searched each channel with keep_content for content to erase.';


--
-- Name: content_expiry; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.content_expiry (
    notification_id uuid NOT NULL,
    channel text NOT NULL,
    check_from timestamp with time zone NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='5000');


--
-- Name: TABLE content_expiry; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.content_expiry IS 'Notifications whose content is still to be erased.';


--
-- Name: credentials_test; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.credentials_test (
    provider text NOT NULL,
    tested_at timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    rejected_since timestamp with time zone,
    restriction text,
    restricted_since timestamp with time zone,
    api_test_due_at timestamp with time zone,
    api_known_until timestamp with time zone,
    api_passes_needed integer,
    api_up_since timestamp with time zone
);

ALTER TABLE ONLY public.credentials_test REPLICA IDENTITY FULL;


--
-- Name: TABLE credentials_test; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.credentials_test IS 'The last test of each provider''s credentials. It never affects routing.';


--
-- Name: COLUMN credentials_test.api_known_until; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.credentials_test.api_known_until IS 'The last test of the API says nothing after this time.';


--
-- Name: COLUMN credentials_test.api_passes_needed; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.credentials_test.api_passes_needed IS 'The API counts as down until this many more tests pass in a row.';


--
-- Name: COLUMN credentials_test.api_up_since; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.credentials_test.api_up_since IS 'When the first test passed after the last failed one.';


--
-- Name: decided; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.decided (
    decision_id bigint NOT NULL,
    place integer NOT NULL,
    notification_id uuid NOT NULL,
    phase text NOT NULL,
    attempt integer NOT NULL,
    sends integer NOT NULL,
    action text NOT NULL,
    proof text,
    provider_id text,
    outcome text,
    why text,
    last_request_at timestamp with time zone,
    logged_failure text,
    absent_at timestamp with time zone
)
WITH (fillfactor='80');

ALTER TABLE ONLY public.decided REPLICA IDENTITY FULL;


--
-- Name: TABLE decided; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.decided IS 'The notifications of each bulk decision: their previewed state and the outcome.';


--
-- Name: COLUMN decided.outcome; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.decided.outcome IS 'done, moved (changed since the preview) or refused. Null until processed.';


--
-- Name: COLUMN decided.logged_failure; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.decided.logged_failure IS 'The failure that the provider''s export or listing reports, as JSON: its status, code and time. No recipient or content.';


--
-- Name: decision; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.decision (
    id bigint NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    actor text NOT NULL,
    reason text NOT NULL,
    about text NOT NULL,
    total integer NOT NULL,
    done integer DEFAULT 0 NOT NULL,
    moved integer DEFAULT 0 NOT NULL,
    refused integer DEFAULT 0 NOT NULL,
    confirmed_at timestamp with time zone,
    ended_at timestamp with time zone
);

ALTER TABLE ONLY public.decision REPLICA IDENTITY FULL;


--
-- Name: TABLE decision; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.decision IS 'Operators'' bulk decisions. See `nuncio decisions`.';


--
-- Name: COLUMN decision.confirmed_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.decision.confirmed_at IS 'Null while the decision is only a preview, which changes nothing.';


--
-- Name: decision_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.decision ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.decision_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: decision_provider; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.decision_provider (
    decision_id bigint NOT NULL,
    provider text NOT NULL,
    quarantine_ids bigint[],
    resend_search text
);

ALTER TABLE ONLY public.decision_provider REPLICA IDENTITY FULL;


--
-- Name: TABLE decision_provider; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.decision_provider IS 'The provider whose export a bulk decision is based on.';


--
-- Name: COLUMN decision_provider.resend_search; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.decision_provider.resend_search IS 'The filter of a bulk cancel as JSON, until it has searched for resends. Holds no recipient.';


--
-- Name: erasure; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.erasure (
    at timestamp with time zone DEFAULT now() NOT NULL,
    kind text NOT NULL,
    recipient bytea NOT NULL,
    actor text NOT NULL,
    reason text NOT NULL,
    notifications bigint NOT NULL,
    quarantined bigint NOT NULL
);

ALTER TABLE ONLY public.erasure REPLICA IDENTITY FULL;


--
-- Name: TABLE erasure; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.erasure IS 'Audit log of erasure requests: who made them and why. Holds no addresses.';


--
-- Name: COLUMN erasure.recipient; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.erasure.recipient IS 'A keyed hash of the address, as on the suppression list.';


--
-- Name: erasure_backlog; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.erasure_backlog (
    notification_id uuid NOT NULL
);


--
-- Name: TABLE erasure_backlog; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.erasure_backlog IS 'Erased notifications whose provider text and unkeyed hashes are still to be removed.';


--
-- Name: error_detail; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.error_detail (
    notification_id uuid NOT NULL,
    attempt integer NOT NULL,
    status text NOT NULL,
    at timestamp with time zone NOT NULL,
    reason text NOT NULL,
    code text,
    cause text
);

ALTER TABLE ONLY public.error_detail REPLICA IDENTITY FULL;


--
-- Name: TABLE error_detail; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.error_detail IS 'Why notifications failed or did not arrive. Read it through notification_error().';


--
-- Name: event; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.event (
    id bigint NOT NULL,
    destination text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    ids uuid[] NOT NULL,
    attempt integer NOT NULL,
    phase text,
    settled_by text,
    delivery text,
    delivery_at timestamp with time zone
)
WITH (toast_tuple_target='8160', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='5000');
ALTER TABLE ONLY public.event ALTER COLUMN ids SET STORAGE EXTERNAL;

ALTER TABLE ONLY public.event REPLICA IDENTITY FULL;


--
-- Name: TABLE event; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.event IS 'Notification events that await delivery to the application. Empty without [events].';


--
-- Name: event_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.event ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.event_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: event_sender; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.event_sender (
    destination text NOT NULL,
    owner uuid NOT NULL,
    until timestamp with time zone NOT NULL
);

ALTER TABLE ONLY public.event_sender REPLICA IDENTITY FULL;


--
-- Name: TABLE event_sender; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.event_sender IS 'The process that currently sends events.';


--
-- Name: event_subscription; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.event_subscription (
    destination text NOT NULL,
    topic text NOT NULL
);

ALTER TABLE ONLY public.event_subscription REPLICA IDENTITY FULL;


--
-- Name: TABLE event_subscription; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.event_subscription IS 'The optional event topics that each destination receives.';


--
-- Name: failed_request; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.failed_request (
    notification_id uuid NOT NULL,
    channel text NOT NULL,
    first_at timestamp with time zone DEFAULT now() NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL,
    attempt integer NOT NULL,
    reason text NOT NULL,
    backoff_until timestamp with time zone
);


--
-- Name: TABLE failed_request; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.failed_request IS 'Notifications that stayed open after a failed request or connection, for findings.';


--
-- Name: COLUMN failed_request.backoff_until; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.failed_request.backoff_until IS 'The due_at that followed the failure, or null if it had a Retry-After. Only such a wait is ended early.';


--
-- Name: failing_provider; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.failing_provider (
    provider text NOT NULL,
    record jsonb NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE failing_provider; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.failing_provider IS 'Providers whose requests end in doubt, so that channels prefer a spare.';


--
-- Name: failing_route; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.failing_route (
    channel text NOT NULL,
    provider text NOT NULL,
    country text NOT NULL,
    recipients bytea[] NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL,
    avoided_until timestamp with time zone
);


--
-- Name: TABLE failing_route; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.failing_route IS 'Where receipts show that a provider does not deliver, so that a channel prefers another.';


--
-- Name: finding; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.finding (
    id uuid NOT NULL,
    code text NOT NULL,
    channel text,
    provider text,
    country text,
    outbox text,
    sources text[] NOT NULL,
    is_critical boolean NOT NULL,
    was_critical boolean NOT NULL,
    count bigint NOT NULL,
    total bigint NOT NULL,
    counted_since timestamp with time zone,
    began_at timestamp with time zone NOT NULL,
    is_confirmed boolean NOT NULL,
    checked_at timestamp with time zone NOT NULL,
    milder_since timestamp with time zone,
    absent_since timestamp with time zone,
    ended_at timestamp with time zone
);

ALTER TABLE ONLY public.finding REPLICA IDENTITY FULL;


--
-- Name: TABLE finding; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.finding IS 'When each finding began and ended. It has no keys, recipients or content.';


--
-- Name: finding_change; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.finding_change (
    finding_id uuid NOT NULL,
    event text NOT NULL,
    at timestamp with time zone NOT NULL,
    is_critical boolean NOT NULL,
    was_critical boolean NOT NULL,
    count bigint NOT NULL,
    total bigint NOT NULL,
    alert_due_at timestamp with time zone DEFAULT now(),
    alert_attempts integer DEFAULT 0 NOT NULL,
    alert_states jsonb
);

ALTER TABLE ONLY public.finding_change REPLICA IDENTITY FULL;


--
-- Name: TABLE finding_change; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.finding_change IS 'Each beginning, change of level and end of a finding, and the state of its alert.';


--
-- Name: forgotten; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.forgotten (
    before timestamp with time zone NOT NULL,
    one_row boolean DEFAULT true NOT NULL,
    CONSTRAINT there_is_one_row CHECK (one_row)
);


--
-- Name: TABLE forgotten; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.forgotten IS 'The retention horizon: earlier notifications may have been pruned.';


--
-- Name: gap; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.gap (
    since timestamp with time zone NOT NULL,
    until timestamp with time zone NOT NULL,
    sends_end timestamp with time zone NOT NULL,
    sign text NOT NULL,
    noticed_at timestamp with time zone DEFAULT now() NOT NULL,
    doubted bigint DEFAULT 0 NOT NULL,
    done boolean DEFAULT false NOT NULL,
    released text,
    survived boolean
);

ALTER TABLE ONLY public.gap REPLICA IDENTITY FULL;


--
-- Name: TABLE gap; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.gap IS 'Periods that are missing from this ledger because of a restore or failover.';


--
-- Name: gap_row; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.gap_row (
    notification_id uuid NOT NULL,
    since timestamp with time zone NOT NULL,
    scheduled boolean NOT NULL,
    last_request_at timestamp with time zone NOT NULL
);


--
-- Name: TABLE gap_row; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.gap_row IS 'Notifications that were neither claimed nor in doubt before a gap, and can be released.';


--
-- Name: heartbeat; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.heartbeat (
    identity text NOT NULL,
    written_by text DEFAULT ((txid_current() % '4294967296'::bigint))::text NOT NULL,
    at timestamp with time zone NOT NULL,
    lease interval NOT NULL
)
WITH (fillfactor='50');

ALTER TABLE ONLY public.heartbeat REPLICA IDENTITY FULL;


--
-- Name: TABLE heartbeat; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.heartbeat IS 'When a process of nuncio was last alive, and which copy of the ledger it had.';


--
-- Name: history; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.history (
    id bigint NOT NULL,
    notification_id uuid NOT NULL,
    at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    attempt integer NOT NULL,
    actor text NOT NULL,
    event text NOT NULL,
    detail text NOT NULL
);


--
-- Name: TABLE history; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.history IS 'Attempts and decisions. A first attempt that was accepted has no row.';


--
-- Name: history_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.history ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.history_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: history_repeat; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.history_repeat (
    notification_id uuid NOT NULL,
    history_id bigint NOT NULL,
    times integer DEFAULT 2 NOT NULL,
    last_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);


--
-- Name: TABLE history_repeat; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.history_repeat IS 'Repeat counts for identical rows of "history".';


--
-- Name: inbound_text; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.inbound_text (
    id bytea NOT NULL,
    received_at timestamp with time zone DEFAULT now() NOT NULL,
    arrivals integer DEFAULT 1 NOT NULL
);


--
-- Name: TABLE inbound_text; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.inbound_text IS 'When each recent inbound text first arrived. Holds no numbers or texts.';


--
-- Name: incident; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.incident (
    id uuid NOT NULL,
    began_at timestamp with time zone NOT NULL,
    ended_at timestamp with time zone,
    record jsonb NOT NULL,
    changed_at timestamp with time zone,
    posted integer DEFAULT 0 NOT NULL,
    alert_due_at timestamp with time zone DEFAULT now() NOT NULL,
    alert_attempts integer DEFAULT 0 NOT NULL,
    alert_states jsonb,
    acknowledged_at timestamp with time zone
);

ALTER TABLE ONLY public.incident REPLICA IDENTITY FULL;


--
-- Name: TABLE incident; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.incident IS 'Findings grouped by their cause, and the state of their alerts. It has no keys, recipients or content.';


--
-- Name: COLUMN incident.acknowledged_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.incident.acknowledged_at IS 'When an operator declined to resend its failed messages.';


--
-- Name: intake_refusal; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.intake_refusal (
    channel text NOT NULL,
    reason text NOT NULL,
    hour timestamp with time zone NOT NULL,
    count bigint NOT NULL,
    messages jsonb,
    overflow bigint,
    location text,
    people jsonb
);

ALTER TABLE ONLY public.intake_refusal REPLICA IDENTITY FULL;


--
-- Name: TABLE intake_refusal; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.intake_refusal IS 'How many messages of the last day were refused over HTTP and SMTP, per hour.';


--
-- Name: COLUMN intake_refusal.people; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.intake_refusal.people IS 'The 16-bit fingerprints of the recipients, each with the time of its first refusal in this period.';


--
-- Name: last_acceptance; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.last_acceptance (
    provider text NOT NULL,
    requested_at timestamp with time zone NOT NULL,
    failing_since timestamp with time zone,
    failed_at timestamp with time zone,
    failed_ids uuid[],
    failure_cause text,
    failure_code text,
    lost_callbacks bigint,
    lost_callback_at timestamp with time zone
);


--
-- Name: TABLE last_acceptance; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.last_acceptance IS 'The start time of each provider''s latest accepted request. Lags by up to a second.';


--
-- Name: lookup_failure; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.lookup_failure (
    provider text NOT NULL,
    notification_id uuid NOT NULL,
    failing_for double precision DEFAULT 0 NOT NULL,
    failed_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE lookup_failure; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.lookup_failure IS 'How long look-ups have been failing, per provider and per notification in doubt.';


--
-- Name: lost_claim; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.lost_claim (
    notification_id uuid NOT NULL,
    process text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.lost_claim REPLICA IDENTITY FULL;


--
-- Name: TABLE lost_claim; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.lost_claim IS 'Claims whose lease ended before their process recorded a result.';


--
-- Name: message_copy; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.message_copy (
    notification_id uuid NOT NULL,
    message_id uuid NOT NULL,
    message_key text NOT NULL COLLATE pg_catalog."C",
    "position" integer NOT NULL,
    recipients bytea,
    shown text[],
    list_key bytea NOT NULL,
    stored_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.message_copy REPLICA IDENTITY FULL;


--
-- Name: TABLE message_copy; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.message_copy IS 'Which notifications are copies of one email, and the key of that message.';


--
-- Name: missing_control; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.missing_control (
    provider text NOT NULL,
    notification_id uuid NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL,
    missed_at timestamp with time zone DEFAULT now() NOT NULL,
    checked_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE missing_control; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.missing_control IS 'Providers whose log does not show a notification that they accepted.';


--
-- Name: monitored_channel; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.monitored_channel (
    channel text NOT NULL,
    keep interval NOT NULL,
    evaluated_at timestamp with time zone DEFAULT now() NOT NULL,
    dead_lettered_at timestamp with time zone[],
    repeated_id uuid,
    repeated_at timestamp with time zone,
    repeated_copies bigint,
    foreign_consumers_since timestamp with time zone,
    foreign_consumers_seen_at timestamp with time zone,
    send_window text
)
WITH (fillfactor='20');

ALTER TABLE ONLY public.monitored_channel REPLICA IDENTITY FULL;


--
-- Name: TABLE monitored_channel; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.monitored_channel IS 'When a process with this channel and retention.keep last evaluated its health.';


--
-- Name: COLUMN monitored_channel.send_window; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.monitored_channel.send_window IS 'The send_window of the latest worker to start, by which others detect a change.';


--
-- Name: named_webhook_event; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.named_webhook_event (
    id bigint NOT NULL,
    destination text NOT NULL,
    notification_id uuid NOT NULL,
    event_id text NOT NULL,
    at timestamp with time zone NOT NULL,
    body text NOT NULL,
    tries integer DEFAULT 0 NOT NULL,
    due_at timestamp with time zone DEFAULT now() NOT NULL,
    error text
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='5000');

ALTER TABLE ONLY public.named_webhook_event REPLICA IDENTITY FULL;


--
-- Name: TABLE named_webhook_event; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.named_webhook_event IS 'Like webhook_event, for each [events.webhooks.NAME].';


--
-- Name: COLUMN named_webhook_event.destination; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.named_webhook_event.destination IS 'webhook:NAME';


--
-- Name: named_webhook_event_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.named_webhook_event ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.named_webhook_event_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: notification; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.notification AS
 SELECT e.id,
    e.channel,
    e.key,
    e.recipient,
    e.content,
    e.stream,
    e.seq,
    e.send_at,
    e.expires_at,
    e.accepted_at,
        CASE
            WHEN (a.at IS NULL) THEN e.phase
            ELSE 'sent'::public.phase
        END AS phase,
    e.attempt,
    e.sends,
    e.generation,
    e.provider,
    e.request_hash,
    e.owner,
    e.due_at,
    e.waits_since,
    e.first_request_at,
    e.last_request_at,
    e.doubt_since,
    e.doubt_cause,
    e.doubt_generation,
    e.checks,
    e.empty_reads,
    e.possible_duplicates,
    COALESCE(a.provider_id, e.provider_id) AS provider_id,
        CASE
            WHEN (a.at IS NULL) THEN e.settled_by
            ELSE 'answer'::text
        END AS settled_by,
    COALESCE(e.settled_at, a.at) AS settled_at,
    e.parked_at,
    e.last_text,
    e.delivery,
    e.delivery_at,
    e.phase AS entry_phase
   FROM (public.entry e
     LEFT JOIN LATERAL ( SELECT acceptance.at,
            acceptance.provider_ids[array_position(acceptance.ids, e.id)] AS provider_id
           FROM public.acceptance
          WHERE ((e.phase = 'sending'::public.phase) AND (e.due_at IS NULL) AND (acceptance.token = e.owner) AND (e.id = ANY (acceptance.ids)))
         LIMIT 1) a ON (true));


--
-- Name: VIEW notification; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON VIEW public.notification IS 'The current state of every notification. Query this view, not the table "entry".';


--
-- Name: COLUMN notification.id; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.id IS 'The reference that providers receive, except that they get the generation in the last four digits.';


--
-- Name: COLUMN notification.key; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.key IS 'The producer''s key, unique within the channel. Not indexed: `nuncio explain KEY` is faster.';


--
-- Name: COLUMN notification.recipient; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.recipient IS 'Normalized: E.164, or an email address with a lowercase ASCII domain. Empty if erased on request, or if cancelled before the message arrived.';


--
-- Name: COLUMN notification.content; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.content IS 'JSON in UTF-8: convert_from(content, ''UTF8'')::json.';


--
-- Name: COLUMN notification.accepted_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.accepted_at IS 'When nuncio accepted the notification. For the provider''s acceptance, see settled_at.';


--
-- Name: COLUMN notification.phase; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.phase IS 'Open: queued, sending, parked (in doubt, needs an operator). Final: sent; failed, expired, superseded, suppressed, cancelled (definitely not sent); unconfirmed (possibly sent, will not be resent).';


--
-- Name: COLUMN notification.attempt; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.attempt IS 'The number of the latest claim, including the resolver''s. For the number of requests, see sends.';


--
-- Name: COLUMN notification.sends; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.sends IS 'The number of requests that were or may have been made.';


--
-- Name: COLUMN notification.provider; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.provider IS 'The current or last provider. It may not have received a request: see sends.';


--
-- Name: COLUMN notification.due_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.due_at IS 'When it is next processed. Null if final, parked, waiting in a stream, or in its first request.';


--
-- Name: COLUMN notification.first_request_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.first_request_at IS 'A lower bound on the time of its requests: the time of the claim.';


--
-- Name: COLUMN notification.last_request_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.last_request_at IS 'An upper bound on the time of its requests: the end of a lease.';


--
-- Name: COLUMN notification.doubt_since; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.doubt_since IS 'When it became unknown whether it was sent. Null once that is known.';


--
-- Name: COLUMN notification.possible_duplicates; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.possible_duplicates IS 'The number of times that it was resent while in doubt.';


--
-- Name: COLUMN notification.settled_by; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.settled_by IS 'The proof that it was sent: answer, replay, look_up, inferred, receipt or person.';


--
-- Name: COLUMN notification.settled_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.settled_at IS 'When it reached a final phase.';


--
-- Name: COLUMN notification.last_text; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.last_text IS 'The provider''s message, or the error, from the last attempt that was not accepted.';


--
-- Name: COLUMN notification.delivery; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.delivery IS 'The delivery status that the provider reported. Null means no report, not undelivered.';


--
-- Name: COLUMN notification.entry_phase; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.entry_phase IS 'Like phase, but most sent notifications show as sending. Faster for filtering on other phases.';


--
-- Name: nuncio_migration; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.nuncio_migration (
    version bigint NOT NULL,
    description text NOT NULL,
    installed_on timestamp with time zone DEFAULT now() NOT NULL,
    success boolean NOT NULL,
    checksum bytea NOT NULL,
    execution_time bigint NOT NULL
);

ALTER TABLE ONLY public.nuncio_migration REPLICA IDENTITY FULL;


--
-- Name: open_notification; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.open_notification AS
 SELECT n.id,
    n.channel,
    n.key,
    n.recipient,
    n.content,
    n.stream,
    n.seq,
    n.send_at,
    n.expires_at,
    n.accepted_at,
    n.phase,
    n.attempt,
    n.sends,
    n.generation,
    n.provider,
    n.request_hash,
    n.owner,
    n.due_at,
    n.waits_since,
    n.first_request_at,
    n.last_request_at,
    n.doubt_since,
    n.doubt_cause,
    n.doubt_generation,
    n.checks,
    n.empty_reads,
    n.possible_duplicates,
    n.provider_id,
    n.settled_by,
    n.settled_at,
    n.parked_at,
    n.last_text,
    n.delivery,
    n.delivery_at,
    n.entry_phase,
    n.due_at AS look_at
   FROM public.notification n
  WHERE (n.due_at IS NOT NULL)
UNION ALL
 SELECT n.id,
    n.channel,
    n.key,
    n.recipient,
    n.content,
    n.stream,
    n.seq,
    n.send_at,
    n.expires_at,
    n.accepted_at,
    n.phase,
    n.attempt,
    n.sends,
    n.generation,
    n.provider,
    n.request_hash,
    n.owner,
    n.due_at,
    n.waits_since,
    n.first_request_at,
    n.last_request_at,
    n.doubt_since,
    n.doubt_cause,
    n.doubt_generation,
    n.checks,
    n.empty_reads,
    n.possible_duplicates,
    n.provider_id,
    n.settled_by,
    n.settled_at,
    n.parked_at,
    n.last_text,
    n.delivery,
    n.delivery_at,
    n.entry_phase,
    n.last_request_at AS look_at
   FROM public.notification n
  WHERE ((n.id = ANY (ARRAY( SELECT unnest(claim_batch.ids) AS unnest
           FROM public.claim_batch))) AND (n.phase = 'sending'::public.phase) AND (n.due_at IS NULL))
UNION ALL
 SELECT n.id,
    n.channel,
    n.key,
    n.recipient,
    n.content,
    n.stream,
    n.seq,
    n.send_at,
    n.expires_at,
    n.accepted_at,
    n.phase,
    n.attempt,
    n.sends,
    n.generation,
    n.provider,
    n.request_hash,
    n.owner,
    n.due_at,
    n.waits_since,
    n.first_request_at,
    n.last_request_at,
    n.doubt_since,
    n.doubt_cause,
    n.doubt_generation,
    n.checks,
    n.empty_reads,
    n.possible_duplicates,
    n.provider_id,
    n.settled_by,
    n.settled_at,
    n.parked_at,
    n.last_text,
    n.delivery,
    n.delivery_at,
    n.entry_phase,
    NULL::timestamp with time zone AS look_at
   FROM public.notification n
  WHERE (n.parked_at IS NOT NULL);


--
-- Name: VIEW open_notification; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON VIEW public.open_notification IS 'Notifications that are not final, except those waiting for their turn in a stream.';


--
-- Name: COLUMN open_notification.look_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.open_notification.look_at IS 'When it is next processed. A notification that is still sending after this time is in doubt.';


--
-- Name: opt_in; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.opt_in (
    kind text NOT NULL,
    category text NOT NULL,
    recipient bytea NOT NULL,
    provider text NOT NULL,
    happened_at timestamp with time zone NOT NULL
);


--
-- Name: TABLE opt_in; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.opt_in IS 'The latest opt-in that each provider has reported for a recipient. Holds no addresses.';


--
-- Name: COLUMN opt_in.provider; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.opt_in.provider IS 'Empty for a removal on request, which lifts every cause. bounced:NAME if only the bounces of NAME were lifted.';


--
-- Name: orphaned_marker; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.orphaned_marker (
    name text NOT NULL
);

ALTER TABLE ONLY public.orphaned_marker REPLICA IDENTITY FULL;


--
-- Name: TABLE orphaned_marker; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.orphaned_marker IS 'Session markers of servers whose shutdown this database did not record.';


--
-- Name: outbox_relay; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_relay (
    outbox text NOT NULL,
    process text NOT NULL,
    scope text NOT NULL,
    eligible_since timestamp with time zone,
    seen_at timestamp with time zone NOT NULL,
    poll_seconds double precision NOT NULL,
    waiting bigint,
    oldest_seconds double precision,
    is_restricted boolean NOT NULL,
    error text,
    failing_since timestamp with time zone
)
WITH (fillfactor='50', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='1000');

ALTER TABLE ONLY public.outbox_relay REPLICA IDENTITY FULL;


--
-- Name: TABLE outbox_relay; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_relay IS 'Which process reads each outbox, and what its relays report. Rows expire after an hour.';


--
-- Name: pause; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.pause (
    part text NOT NULL,
    name text NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL,
    until timestamp with time zone,
    paused_by text NOT NULL,
    reason text NOT NULL,
    ended_at timestamp with time zone,
    ended_by text,
    ended_for text
);

ALTER TABLE ONLY public.pause REPLICA IDENTITY FULL;


--
-- Name: TABLE pause; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.pause IS 'Paused channels and providers: by whom, why and until when.';


--
-- Name: pinned_resend; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.pinned_resend (
    notification_id uuid NOT NULL
);


--
-- Name: TABLE pinned_resend; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.pinned_resend IS 'Notifications in doubt that a provider has refused, as for an opt-out or fraud. No spare may resend them.';


--
-- Name: process; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.process (
    id text NOT NULL,
    host text NOT NULL,
    pid bigint NOT NULL,
    version text NOT NULL,
    roles text NOT NULL,
    started_at timestamp with time zone NOT NULL,
    seen_at timestamp with time zone DEFAULT now() NOT NULL,
    stopped_at timestamp with time zone,
    lost_claims bigint DEFAULT 0 NOT NULL,
    schema_version bigint,
    tzdata_version text,
    forwarded_at timestamp with time zone,
    tasks text[],
    failing_logins text[]
)
WITH (fillfactor='50', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='1000');

ALTER TABLE ONLY public.process REPLICA IDENTITY FULL;


--
-- Name: TABLE process; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.process IS 'nuncio processes: where they run, when they were last seen, and how they exited.';


--
-- Name: COLUMN process.schema_version; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.process.schema_version IS 'The last migration that the process knows. Null for versions before this column.';


--
-- Name: COLUMN process.tzdata_version; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.process.tzdata_version IS 'The release of the IANA time zone data that the process uses. Null for versions before this column.';


--
-- Name: COLUMN process.forwarded_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.process.forwarded_at IS 'When its HTTP API, without tokens, last served a request that came through a proxy.';


--
-- Name: COLUMN process.tasks; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.process.tasks IS 'The housekeeping that it is configured for. Of the running processes that list a task, the oldest runs it.';


--
-- Name: COLUMN process.failing_logins; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.process.failing_logins IS 'The sections of its configuration whose URL file has a new login that keeps failing its test.';


--
-- Name: process_scope; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.process_scope (
    process text NOT NULL,
    channel text NOT NULL,
    provider text NOT NULL,
    scope text NOT NULL,
    last_used timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE process_scope; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.process_scope IS 'The part of each provider''s log (account, stream, domain) in which the requests of a process can be found.';


--
-- Name: COLUMN process_scope.scope; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.process_scope.scope IS 'A hash of the lookup request, without credentials.';


--
-- Name: provider_limit; Type: TABLE; Schema: public; Owner: -
--

CREATE UNLOGGED TABLE public.provider_limit (
    name text NOT NULL,
    rate double precision,
    step double precision DEFAULT 0 NOT NULL,
    peak double precision DEFAULT 0 NOT NULL,
    congested boolean DEFAULT false NOT NULL,
    adjusted_at timestamp with time zone DEFAULT now() NOT NULL,
    sampled_from timestamp with time zone DEFAULT now() NOT NULL,
    requests integer NOT NULL,
    throttled integer NOT NULL,
    served integer NOT NULL,
    throttled_at timestamp with time zone DEFAULT now() NOT NULL,
    served_at timestamp with time zone DEFAULT now() NOT NULL,
    paused_until timestamp with time zone NOT NULL,
    tested_rate double precision,
    CONSTRAINT rate_is_positive CHECK ((rate > (0)::double precision))
);


--
-- Name: TABLE provider_limit; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.provider_limit IS 'The rate limits that workers have learned from throttled requests.';


--
-- Name: provider_message; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.provider_message (
    provider_id text NOT NULL,
    notification_id uuid NOT NULL,
    at timestamp with time zone NOT NULL
);

ALTER TABLE ONLY public.provider_message REPLICA IDENTITY FULL;


--
-- Name: TABLE provider_message; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.provider_message IS 'Maps provider message ids to notifications.';


--
-- Name: provider_pace; Type: TABLE; Schema: public; Owner: -
--

CREATE UNLOGGED TABLE public.provider_pace (
    provider text NOT NULL,
    free_at timestamp with time zone NOT NULL
);


--
-- Name: TABLE provider_pace; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.provider_pace IS 'How far ahead the capacity of each rate-limited provider is reserved.';


--
-- Name: provider_request; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.provider_request (
    notification_id uuid NOT NULL,
    sends integer NOT NULL,
    provider text,
    send_key uuid,
    requested_at timestamp with time zone,
    ended_at timestamp with time zone,
    outcome text NOT NULL,
    provider_id text,
    delivery text,
    delivery_at timestamp with time zone,
    error_code text,
    cause text,
    recorded_at timestamp with time zone DEFAULT now() NOT NULL,
    channel text,
    resend_reason text,
    attempt integer DEFAULT 0 NOT NULL,
    due_at timestamp with time zone,
    blames_account boolean,
    expects_receipt boolean,
    wait text,
    waiting_since timestamp with time zone,
    absent_at timestamp with time zone,
    resent_absent_at timestamp with time zone,
    CONSTRAINT pending_request_is_due CHECK (((outcome <> 'pending'::text) OR (due_at IS NOT NULL))),
    CONSTRAINT reason_exactly_for_a_delivery_resend CHECK (((resend_reason IS NOT NULL) = (sends = 0))),
    CONSTRAINT request_is_whole CHECK (((num_nulls(provider, send_key, requested_at, ended_at) = 0) OR ((num_nulls(provider, send_key, requested_at, ended_at) = 4) AND (outcome = ANY (ARRAY['pending'::text, 'not_sent'::text])))))
);


--
-- Name: TABLE provider_request; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.provider_request IS 'Requests of notifications that were resent, or whose delivery failed. notification_requests(id) has all.';


--
-- Name: prune_schedule; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.prune_schedule (
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    finished_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.prune_schedule REPLICA IDENTITY FULL;


--
-- Name: TABLE prune_schedule; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.prune_schedule IS 'The last pass of retention.prune_every, or when that was first set.';


--
-- Name: quarantine; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.quarantine (
    id bigint NOT NULL,
    queue text NOT NULL,
    reason text NOT NULL,
    detail text NOT NULL,
    body bytea NOT NULL,
    body_size bigint NOT NULL,
    body_sha256 bytea NOT NULL,
    message_id text,
    content_type text,
    event_source text,
    event_id text,
    occurred_at timestamp with time zone,
    digest bytea NOT NULL,
    first_at timestamp with time zone DEFAULT now() NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL,
    seen bigint DEFAULT 1 NOT NULL,
    state text DEFAULT 'held'::text NOT NULL,
    person integer,
    CONSTRAINT event_is_whole CHECK (((event_source IS NULL) = (event_id IS NULL))),
    CONSTRAINT hashes_are_sha256 CHECK (((octet_length(body_sha256) = 32) AND (octet_length(digest) = 32))),
    CONSTRAINT only_held_ones_keep_bytes CHECK (((state = 'held'::text) OR (body = '\x'::bytea))),
    CONSTRAINT seen_at_least_once CHECK ((seen >= 1)),
    CONSTRAINT state_is_known CHECK ((state = ANY (ARRAY['held'::text, 'released'::text, 'dropped'::text])))
);


--
-- Name: TABLE quarantine; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.quarantine IS 'Incoming messages that could not become notifications, with the reason.';


--
-- Name: COLUMN quarantine.body; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.quarantine.body IS 'Empty if the message was too large, or has been released or dropped.';


--
-- Name: COLUMN quarantine.seen; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.quarantine.seen IS 'The number of times that the message was received.';


--
-- Name: COLUMN quarantine.state; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.quarantine.state IS 'held, released or dropped. Returns to held if the message is received again.';


--
-- Name: COLUMN quarantine.person; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.quarantine.person IS 'A 16-bit fingerprint of the recipient. Null if nobody is missing a message, or if an earlier release wrote the row.';


--
-- Name: quarantine_history; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.quarantine_history (
    id bigint NOT NULL,
    quarantine_id bigint NOT NULL,
    at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    actor text NOT NULL,
    event text NOT NULL,
    detail text NOT NULL
);


--
-- Name: TABLE quarantine_history; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.quarantine_history IS 'Operators'' actions on quarantined messages.';


--
-- Name: quarantine_history_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.quarantine_history ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.quarantine_history_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: quarantine_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.quarantine ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.quarantine_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: quarantine_kept; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.quarantine_kept (
    queue text NOT NULL,
    reason text NOT NULL,
    bytes bigint NOT NULL,
    counted_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE quarantine_kept; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.quarantine_kept IS 'An upper bound on the bytes in quarantine, per queue and reason.';


--
-- Name: quarantined_event; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.quarantined_event (
    queue text NOT NULL,
    digest bytea NOT NULL,
    reason text NOT NULL,
    routing_key text NOT NULL,
    attributes text NOT NULL,
    recipients text NOT NULL,
    headers text
);

ALTER TABLE ONLY public.quarantined_event REPLICA IDENTITY FULL;


--
-- Name: TABLE quarantined_event; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.quarantined_event IS 'What rules see of a held event besides its body, and whom it was for.';


--
-- Name: quarantined_key; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.quarantined_key (
    notification_id uuid NOT NULL,
    channel text NOT NULL,
    queue text NOT NULL,
    digest bytea NOT NULL,
    reason text NOT NULL,
    event_id uuid NOT NULL
);

ALTER TABLE ONLY public.quarantined_key REPLICA IDENTITY FULL;


--
-- Name: TABLE quarantined_key; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.quarantined_key IS 'The notification id that a quarantined message would have had. Holds no keys.';


--
-- Name: queue_inspection; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.queue_inspection (
    queue text NOT NULL,
    deliveries bigint NOT NULL,
    last_id uuid,
    inspected_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE queue_inspection; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.queue_inspection IS 'How much of a queue''s delivery limit `nuncio quarantine take` has used.';


--
-- Name: receipt; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.receipt (
    id bigint NOT NULL,
    notification_id uuid,
    provider text NOT NULL,
    provider_id text,
    delivery public.delivery NOT NULL,
    opted_out boolean NOT NULL,
    at timestamp with time zone,
    said text NOT NULL,
    received_at timestamp with time zone DEFAULT now() NOT NULL,
    look_at timestamp with time zone DEFAULT (now() + '00:00:01'::interval),
    CONSTRAINT receipt_names_a_message CHECK ((num_nonnulls(notification_id, provider_id) > 0))
);


--
-- Name: TABLE receipt; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.receipt IS 'Receipts that match no notification yet. For matched receipts, see notification.delivery.';


--
-- Name: receipt_cause; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.receipt_cause (
    provider text NOT NULL,
    message text NOT NULL,
    cause text NOT NULL,
    received_at timestamp with time zone DEFAULT now() NOT NULL,
    blames_account boolean
);

ALTER TABLE ONLY public.receipt_cause REPLICA IDENTITY FULL;


--
-- Name: TABLE receipt_cause; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.receipt_cause IS 'Causes of "undelivered" receipts that matched no notification when they arrived.';


--
-- Name: receipt_code; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.receipt_code (
    notification_id uuid NOT NULL,
    provider text NOT NULL,
    delivery text NOT NULL,
    opted_out boolean NOT NULL,
    result text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.receipt_code REPLICA IDENTITY FULL;


--
-- Name: TABLE receipt_code; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.receipt_code IS 'What the receipts in "history" reported, as codes. Holds no provider text.';


--
-- Name: receipt_error; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.receipt_error (
    provider text NOT NULL,
    message text NOT NULL,
    delivery text NOT NULL,
    code text NOT NULL,
    received_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.receipt_error REPLICA IDENTITY FULL;


--
-- Name: TABLE receipt_error; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.receipt_error IS 'Error codes of receipts that matched no notification when they arrived.';


--
-- Name: receipt_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.receipt ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.receipt_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: receipt_uptime; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.receipt_uptime (
    provider text NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL,
    until timestamp with time zone DEFAULT now() NOT NULL,
    last_receipt_at timestamp with time zone
)
WITH (fillfactor='10');

ALTER TABLE ONLY public.receipt_uptime REPLICA IDENTITY FULL;


--
-- Name: TABLE receipt_uptime; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.receipt_uptime IS 'The latest period in which nuncio could take all receipts of a provider.';


--
-- Name: recent_text; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.recent_text (
    channel text NOT NULL,
    hash bytea NOT NULL,
    notification_id uuid NOT NULL,
    until timestamp with time zone NOT NULL,
    due_at timestamp with time zone,
    is_replaced boolean,
    awaited_by uuid
);


--
-- Name: TABLE recent_text; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.recent_text IS 'Hashes of recent texts on channels with same_text_within. Old rows are deleted as new ones are added.';


--
-- Name: recipient_event; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.recipient_event (
    id bigint NOT NULL,
    destination text NOT NULL,
    event_id uuid NOT NULL,
    type text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    recipient bytea NOT NULL,
    data jsonb NOT NULL
);

ALTER TABLE ONLY public.recipient_event REPLICA IDENTITY FULL;


--
-- Name: TABLE recipient_event; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.recipient_event IS 'Suppression changes and replies, until they are sent to the application.';


--
-- Name: recipient_event_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.recipient_event ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.recipient_event_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: recipient_message; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.recipient_message (
    notification_id uuid NOT NULL,
    channel text NOT NULL,
    recipient bytea NOT NULL,
    asked_at timestamp with time zone NOT NULL,
    diverted_to text,
    diverted_after uuid,
    is_time_known boolean,
    counts_as_rescue boolean,
    CONSTRAINT diversion_is_whole CHECK (((diverted_to IS NULL) = (diverted_after IS NULL)))
);

ALTER TABLE ONLY public.recipient_message REPLICA IDENTITY FULL;


--
-- Name: TABLE recipient_message; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.recipient_message IS 'When each notification of a channel with latest_only or same_text_within was asked for, by recipient.';


--
-- Name: recipient_quota; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.recipient_quota (
    channel text NOT NULL,
    recipient bytea NOT NULL,
    ids uuid[] NOT NULL,
    times timestamp with time zone[] NOT NULL,
    until timestamp with time zone NOT NULL
);


--
-- Name: TABLE recipient_quota; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.recipient_quota IS 'Recent notifications to each recipient, on channels with per_recipient.';


--
-- Name: reconcile_cause; Type: TABLE; Schema: public; Owner: -
--

CREATE UNLOGGED TABLE public.reconcile_cause (
    run uuid NOT NULL,
    identity text NOT NULL COLLATE pg_catalog."C",
    cause text NOT NULL
);


--
-- Name: TABLE reconcile_cause; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.reconcile_cause IS 'Causes of the "undelivered" records in reconcile_record.';


--
-- Name: reconcile_record; Type: TABLE; Schema: public; Owner: -
--

CREATE UNLOGGED TABLE public.reconcile_record (
    run uuid NOT NULL,
    identity text NOT NULL COLLATE pg_catalog."C",
    "position" bigint NOT NULL,
    has_id boolean NOT NULL,
    is_rejected boolean NOT NULL,
    reference uuid,
    owner uuid,
    recipient text,
    content text,
    sender text,
    at timestamp with time zone NOT NULL,
    delivery text,
    delivery_at timestamp with time zone NOT NULL,
    error_code text,
    opted_out_at timestamp with time zone,
    segments integer,
    cost_micros bigint,
    currency text
);


--
-- Name: TABLE reconcile_record; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.reconcile_record IS 'The provider''s log, as listed by a reconciliation in progress.';


--
-- Name: reconcile_row; Type: TABLE; Schema: public; Owner: -
--

CREATE UNLOGGED TABLE public.reconcile_row (
    run uuid NOT NULL,
    notification_id uuid NOT NULL,
    "position" bigint NOT NULL,
    provider_id text COLLATE pg_catalog."C"
);


--
-- Name: TABLE reconcile_row; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.reconcile_row IS 'The notifications that a reconciliation in progress compares.';


--
-- Name: reconcile_run; Type: TABLE; Schema: public; Owner: -
--

CREATE UNLOGGED TABLE public.reconcile_run (
    id uuid NOT NULL,
    provider text NOT NULL,
    name text NOT NULL,
    owner uuid NOT NULL,
    lease_ends timestamp with time zone NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    checkpoint json NOT NULL
);


--
-- Name: TABLE reconcile_run; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.reconcile_run IS 'Reconciliations that are in progress or were interrupted.';


--
-- Name: reconciliation; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.reconciliation (
    id uuid NOT NULL,
    provider text NOT NULL,
    is_continuous boolean NOT NULL,
    finished_at timestamp with time zone DEFAULT now() NOT NULL,
    scan_from timestamp with time zone,
    report json NOT NULL,
    discrepancies_from timestamp with time zone,
    discrepancies_until timestamp with time zone
);


--
-- Name: TABLE reconciliation; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.reconciliation IS 'Per provider: the last manual and continuous reconciliations, and earlier ones whose findings still apply.';


--
-- Name: COLUMN reconciliation.discrepancies_from; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.reconciliation.discrepancies_from IS 'The start of the period that has its discrepancies. Null if it has none, or a later run has covered them.';


--
-- Name: reconciliation_finding; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.reconciliation_finding (
    reconciliation_id uuid NOT NULL,
    number integer NOT NULL,
    kind text NOT NULL,
    notification_id uuid,
    finding json NOT NULL
);


--
-- Name: TABLE reconciliation_finding; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.reconciliation_finding IS 'The findings of a reconciliation, without recipients, keys or content.';


--
-- Name: recovery_wait; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.recovery_wait (
    notification_id uuid NOT NULL,
    attempt integer NOT NULL,
    checks integer NOT NULL,
    spares text[] NOT NULL,
    delay interval NOT NULL,
    deadline timestamp with time zone,
    has_resend boolean,
    awaits_api boolean,
    api_up_since timestamp with time zone,
    can_be_held boolean,
    is_paused boolean
);


--
-- Name: TABLE recovery_wait; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.recovery_wait IS 'Notifications in doubt that wait for a resend: its deadline, and what brings it forward.';


--
-- Name: COLUMN recovery_wait.deadline; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.recovery_wait.deadline IS 'Infinity if the resend has no deadline. Null if an earlier release wrote the row.';


--
-- Name: COLUMN recovery_wait.awaits_api; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.recovery_wait.awaits_api IS 'The return of the provider''s API ends the wait.';


--
-- Name: COLUMN recovery_wait.api_up_since; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.recovery_wait.api_up_since IS 'The last return of the API that the resolver has considered.';


--
-- Name: COLUMN recovery_wait.can_be_held; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.recovery_wait.can_be_held IS 'An outage of the provider''s API holds this resend. Null if an earlier release wrote the row.';


--
-- Name: COLUMN recovery_wait.is_paused; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.recovery_wait.is_paused IS 'Only the pause of its channel holds back the next request.';


--
-- Name: refusal; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.refusal (
    notification_id uuid NOT NULL,
    provider text NOT NULL,
    signature integer NOT NULL,
    names_account boolean NOT NULL,
    first_at timestamp with time zone DEFAULT now() NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL,
    strikes integer DEFAULT 0 NOT NULL,
    accepted_at timestamp with time zone
);


--
-- Name: TABLE refusal; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.refusal IS 'Recent refusals that may be about the account, per notification and provider.';


--
-- Name: refusal_run; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.refusal_run (
    provider text NOT NULL,
    signature integer NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE refusal_run; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.refusal_run IS 'When a run of identical refusals first and last made a provider unavailable.';


--
-- Name: refused_event; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.refused_event (
    id bigint NOT NULL,
    notification_id uuid NOT NULL,
    event_id text NOT NULL,
    routing_key text NOT NULL,
    at timestamp with time zone NOT NULL,
    body text NOT NULL,
    tries integer DEFAULT 1 NOT NULL,
    due_at timestamp with time zone NOT NULL
);

ALTER TABLE ONLY public.refused_event REPLICA IDENTITY FULL;


--
-- Name: TABLE refused_event; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.refused_event IS 'Events that a queue bound to the exchange refused. The other queues have received them.';


--
-- Name: COLUMN refused_event.due_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.refused_event.due_at IS 'infinity once the automatic retries are used up; -infinity after `nuncio events retry`.';


--
-- Name: refused_event_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.refused_event ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.refused_event_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: rejected_receipts; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.rejected_receipts (
    provider text NOT NULL,
    requests bigint NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.rejected_receipts REPLICA IDENTITY FULL;


--
-- Name: TABLE rejected_receipts; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.rejected_receipts IS 'How many requests to each provider''s receipt URL failed authentication recently.';


--
-- Name: request_form; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.request_form (
    channel text NOT NULL,
    provider text NOT NULL,
    hash bytea NOT NULL,
    form text NOT NULL,
    last_used timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE request_form; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.request_form IS 'Request templates, kept so that requests can be replayed after a configuration change.';


--
-- Name: request_scope; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.request_scope (
    notification_id uuid NOT NULL,
    generation integer NOT NULL,
    last_request_at timestamp with time zone,
    scope text NOT NULL,
    absence_hold text,
    absence_record text,
    absence_checked_at timestamp with time zone,
    absence_waits_until timestamp with time zone,
    replacement_search_from timestamp with time zone
);


--
-- Name: TABLE request_scope; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.request_scope IS 'The log scope of the requests under one send key of a notification in doubt.';


--
-- Name: COLUMN request_scope.scope; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.request_scope.scope IS 'As process_scope.scope, or ''mixed'' if the requests had different scopes.';


--
-- Name: COLUMN request_scope.absence_hold; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.request_scope.absence_hold IS 'Why resend_absent did not resend the notification at its last check.';


--
-- Name: COLUMN request_scope.absence_record; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.request_scope.absence_record IS 'The id of the record, or of the newer notification, that prevented it.';


--
-- Name: COLUMN request_scope.absence_checked_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.request_scope.absence_checked_at IS 'The time of that check.';


--
-- Name: COLUMN request_scope.absence_waits_until; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.request_scope.absence_waits_until IS 'Until then it needs no operator, because resend_absent waits for the provider''s queue or for the send window.';


--
-- Name: COLUMN request_scope.replacement_search_from; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.request_scope.replacement_search_from IS 'No newer notification of its channel and recipient was accepted before this time.';


--
-- Name: reschedule; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.reschedule (
    notification_id uuid NOT NULL,
    as_of timestamp with time zone NOT NULL,
    said text[] NOT NULL,
    first_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE reschedule; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.reschedule IS 'Which message last set the times of a rescheduled notification, so that an older one cannot revert them.';


--
-- Name: resending_channel; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.resending_channel (
    channel text NOT NULL,
    undelivered_since timestamp with time zone,
    late_since timestamp with time zone,
    has_spare boolean
);

ALTER TABLE ONLY public.resending_channel REPLICA IDENTITY FULL;


--
-- Name: TABLE resending_channel; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.resending_channel IS 'Since when a channel resends after failed or late delivery. Earlier requests are not resent.';


--
-- Name: resent_message; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.resent_message (
    notification_id uuid NOT NULL,
    provider_id text NOT NULL
);


--
-- Name: TABLE resent_message; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.resent_message IS 'The provider ids of undelivered messages that an operator has resent.';


--
-- Name: resolver_progress; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.resolver_progress (
    provider text NOT NULL,
    checked double precision NOT NULL,
    seconds double precision NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    listed_due_by timestamp with time zone,
    lookups_held_until timestamp with time zone,
    absence_listed_at timestamp with time zone,
    absence_paused_until timestamp with time zone
);


--
-- Name: TABLE resolver_progress; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.resolver_progress IS 'How fast resolvers check the notifications in doubt at each provider.';


--
-- Name: COLUMN resolver_progress.listed_due_by; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.resolver_progress.listed_due_by IS 'No listing is started for rows that were due by this time.';


--
-- Name: COLUMN resolver_progress.lookups_held_until; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.resolver_progress.lookups_held_until IS 'Set while a listing is in progress that lookups wait for.';


--
-- Name: route_profile; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.route_profile (
    provider text NOT NULL,
    destination text NOT NULL,
    record jsonb NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE route_profile; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.route_profile IS 'How promptly each route usually delivers, and whether it does now.';


--
-- Name: sent_again; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.sent_again (
    notification_id uuid NOT NULL,
    generation integer NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE sent_again; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.sent_again IS 'Undelivered notifications that an operator has resent, with the generation.';


--
-- Name: silent_channel; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.silent_channel (
    channel text NOT NULL,
    detected_at timestamp with time zone NOT NULL,
    usual bigint NOT NULL,
    threshold bigint NOT NULL
);

ALTER TABLE ONLY public.silent_channel REPLICA IDENTITY FULL;


--
-- Name: TABLE silent_channel; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.silent_channel IS 'Channels that have fallen silent, so that the finding outlasts the hourly statistics.';


--
-- Name: stats_change; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_change (
    notification_id uuid NOT NULL,
    "position" bigint NOT NULL,
    accepted_at timestamp with time zone NOT NULL,
    provider text NOT NULL,
    phone_prefix text,
    attempt integer DEFAULT 1 NOT NULL,
    phase text DEFAULT 'sending'::text NOT NULL,
    claim uuid,
    send_at timestamp with time zone,
    last_request_at timestamp with time zone,
    settled_at timestamp with time zone,
    delivery text,
    delivery_at timestamp with time zone
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='5000');

ALTER TABLE ONLY public.stats_change REPLICA IDENTITY FULL;


--
-- Name: TABLE stats_change; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.stats_change IS 'The previous states of changed notifications, until statistics are corrected.';


--
-- Name: stats_change_position_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.stats_change ALTER COLUMN "position" ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.stats_change_position_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: stats_destination; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_destination (
    name text NOT NULL COLLATE pg_catalog."C",
    since timestamp with time zone NOT NULL,
    until timestamp with time zone NOT NULL
);

ALTER TABLE ONLY public.stats_destination REPLICA IDENTITY FULL;


--
-- Name: TABLE stats_destination; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.stats_destination IS 'The email domains and number prefixes that statistics count by name, and when.';


--
-- Name: stats_resend; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_resend (
    notification_id uuid NOT NULL,
    accepted_requests text NOT NULL
);

ALTER TABLE ONLY public.stats_resend REPLICA IDENTITY FULL;


--
-- Name: TABLE stats_resend; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.stats_resend IS 'The requests of resent notifications, as statistics last counted them.';


--
-- Name: stats_rollup; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_rollup (
    seconds integer NOT NULL,
    detail smallint NOT NULL,
    at timestamp with time zone NOT NULL,
    channel text NOT NULL COLLATE pg_catalog."C",
    provider text NOT NULL COLLATE pg_catalog."C",
    country text NOT NULL COLLATE pg_catalog."C",
    error text NOT NULL COLLATE pg_catalog."C",
    status text NOT NULL COLLATE pg_catalog."C",
    count bigint NOT NULL,
    segments bigint NOT NULL,
    time_to_send bytea NOT NULL
)
WITH (fillfactor='90');

ALTER TABLE ONLY public.stats_rollup REPLICA IDENTITY FULL;


--
-- Name: TABLE stats_rollup; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.stats_rollup IS 'Counts of notifications per minute, hour and day, for `nuncio stats`.';


--
-- Name: stats_state; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stats_state (
    version uuid DEFAULT gen_random_uuid() NOT NULL,
    trigger_oid oid NOT NULL,
    counted_from timestamp with time zone DEFAULT now() NOT NULL,
    counted_until timestamp with time zone DEFAULT now() NOT NULL,
    frozen_before timestamp with time zone,
    missing_before timestamp with time zone,
    updated_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.stats_state REPLICA IDENTITY FULL;


--
-- Name: TABLE stats_state; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.stats_state IS 'The progress of statistics collection. Delete its row to recompute the statistics.';


--
-- Name: stream; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.stream (
    channel text NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    seq bigint,
    taken_by uuid,
    taken_at timestamp with time zone DEFAULT now() NOT NULL,
    before bigint,
    look_at timestamp with time zone,
    CONSTRAINT place_is_whole CHECK (((seq IS NULL) = (taken_by IS NULL)))
)
WITH (fillfactor='70', autovacuum_vacuum_scale_factor='0.05');


--
-- Name: TABLE stream; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.stream IS 'The position of each stream on ordered channels.';


--
-- Name: suppression_cause; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.suppression_cause (
    kind text NOT NULL,
    category text NOT NULL,
    recipient bytea NOT NULL,
    reason text NOT NULL,
    told_by text NOT NULL,
    detail text NOT NULL,
    happened_at timestamp with time zone NOT NULL
);


--
-- Name: TABLE suppression_cause; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.suppression_cause IS 'When each source last reported a suppressed recipient. Holds no addresses.';


--
-- Name: suppression_fit; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.suppression_fit (
    hash bytea NOT NULL
);

ALTER TABLE ONLY public.suppression_fit REPLICA IDENTITY FULL;


--
-- Name: TABLE suppression_fit; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.suppression_fit IS 'Detects a mismatch between the suppression list and its key.';


--
-- Name: suppression_key; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.suppression_key (
    one boolean DEFAULT true NOT NULL,
    key bytea DEFAULT sha256((uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()))) NOT NULL,
    nonce bytea,
    CONSTRAINT key_is_whole CHECK ((octet_length(key) =
CASE
    WHEN (nonce IS NULL) THEN 32
    ELSE 48
END)),
    CONSTRAINT there_is_one_key CHECK (one)
);


--
-- Name: TABLE suppression_key; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.suppression_key IS 'The key for recipient hashes. The suppression list is unusable without it.';


--
-- Name: suppression_past; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.suppression_past (
    id bigint NOT NULL,
    kind text NOT NULL,
    recipient bytea NOT NULL,
    reason text NOT NULL,
    told_by text NOT NULL,
    detail text NOT NULL,
    since timestamp with time zone NOT NULL,
    until timestamp with time zone DEFAULT now() NOT NULL,
    removed_by text NOT NULL,
    why text NOT NULL,
    by_opt_in boolean
);


--
-- Name: TABLE suppression_past; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.suppression_past IS 'Removals from the suppression list, with who made them and why.';


--
-- Name: COLUMN suppression_past.by_opt_in; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.suppression_past.by_opt_in IS 'True if an opt-in or a lifted bounce ended the entry. Its time is in opt_in.';


--
-- Name: suppression_past_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.suppression_past ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.suppression_past_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: switchover; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.switchover (
    identity text NOT NULL,
    heartbeat_at timestamp with time zone NOT NULL,
    noticed_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE ONLY public.switchover REPLICA IDENTITY FULL;


--
-- Name: TABLE switchover; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.switchover IS 'Promotions and server upgrades for which no gap was recorded.';


--
-- Name: test_message; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.test_message (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    send_key uuid NOT NULL,
    provider_id text,
    sent_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE test_message; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.test_message IS 'The requests of `nuncio check --send-to`, without recipients or content.';


--
-- Name: unread_answer; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.unread_answer (
    id bigint NOT NULL,
    notification_id uuid NOT NULL,
    provider text NOT NULL,
    sends integer NOT NULL,
    repeated boolean NOT NULL,
    older_doubt boolean NOT NULL,
    repeated_since boolean DEFAULT false NOT NULL,
    status smallint NOT NULL,
    headers text NOT NULL,
    body text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE unread_answer; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.unread_answer IS 'Provider responses that no configured rule could classify.';


--
-- Name: unread_answer_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.unread_answer ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.unread_answer_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: webhook_event; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.webhook_event (
    id bigint NOT NULL,
    notification_id uuid NOT NULL,
    event_id text NOT NULL,
    at timestamp with time zone NOT NULL,
    body text NOT NULL,
    tries integer DEFAULT 0 NOT NULL,
    due_at timestamp with time zone DEFAULT now() NOT NULL,
    error text
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='5000');

ALTER TABLE ONLY public.webhook_event REPLICA IDENTITY FULL;


--
-- Name: TABLE webhook_event; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.webhook_event IS 'Events that the webhook has not accepted yet. Deleting a row discards the event.';


--
-- Name: COLUMN webhook_event.error; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.webhook_event.error IS 'Why the last attempt of this event, or of an earlier one of its notification, failed. Earlier versions leave it null.';


--
-- Name: webhook_event_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.webhook_event ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.webhook_event_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: without_form; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.without_form (
    notification_id uuid NOT NULL,
    attempt integer NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: TABLE without_form; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.without_form IS 'Queued notifications whose request could not be built. A row is obsolete after a later attempt.';


--
-- Data for Name: _sqlx_migrations; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public._sqlx_migrations (version, description, installed_on, success, checksum, execution_time) FROM stdin;
1	ledger	2027-01-08 17:55:26.078072+00	t	\\x955518072fcb57ff83f8b5832579d4499941b47b12b6a2fe7c16f049e50707ec15eed4e94b179fd524bdf5234668d514	391087951
2	closed provider	2027-01-08 17:55:26.078072+00	t	\\xb81899351ed93b571391a168f75d2ba2a1c6fe8ced2462ffc523e99a97152b9150e57f2c7cb5571346ca1dac29bbbf63	47689344
3	provider pace	2027-01-08 17:55:26.078072+00	t	\\x14fa7f4028b540ffae5565336b75ae030dd221f692e28bd0ea3ac7b44dd436b31c6efd39dd10b758de63596b535826bc	47693512
4	streams	2027-01-08 17:55:26.078072+00	t	\\x7069aeab10279468301e644fd3fd8f7a16de565ade1b7024505d4207ab157b237a75c2e651a23eca6d11bc931d9fb226	71153342
5	suppression	2027-01-08 17:55:26.078072+00	t	\\x8994674f295d86ed6d76b4be4ff8205b883b89a202817b451c357ab162b48ffcb065a654dee84eaafe261a5948d861f0	98782160
6	receipts	2027-01-08 17:55:26.078072+00	t	\\x9b5ed80b9ce890e8a96c6bbe73ce386cf8e02d2e81e1582005199e63b32ce6fe75d3827f3862139ab34a742c7baaa8b6	52253533
7	retention	2027-01-08 17:55:26.078072+00	t	\\x4ce9251d1e275c76e67951a2130539ad5a80f7c4e60062532b9c462acaf3cc7088601043df4bb21d1c6c6606076e5f23	44158183
\.


--
-- Data for Name: acceptance; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.acceptance (token, at, ids, provider_ids) FROM stdin;
2b14c967-d497-8188-8fd3-2ab7a049eb3b	2027-01-08 17:55:35.039589+00	{b39d7c3a-2d96-8d14-9a6c-355d98380001}	{153bbad16b61}
2b14c967-d497-825a-a3ac-c396f1c95c4b	2027-01-08 17:55:35.152893+00	{41db0ba1-b615-8402-83e3-bd339b450001}	{a4b29d493fa7}
\.


--
-- Data for Name: account_refusal; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.account_refusal (provider, refused_at, probe) FROM stdin;
\.


--
-- Data for Name: acknowledgement; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.acknowledgement (code, channel, provider, headline, at, actor, reason) FROM stdin;
\.


--
-- Data for Name: attachment; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.attachment (notification_id, sha256, size, stored_at) FROM stdin;
\.


--
-- Data for Name: attachment_file; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.attachment_file (sha256, content) FROM stdin;
\.


--
-- Data for Name: broker_incident; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.broker_incident (process, code, channel, detail, seen_at, expires_at) FROM stdin;
\.


--
-- Data for Name: budget_charge; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.budget_charge (notification_id, sends, attempt, until) FROM stdin;
\.


--
-- Data for Name: budget_usage; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.budget_usage (channel, period_seconds, period_start, used, rejected_units) FROM stdin;
\.


--
-- Data for Name: bulk_action; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.bulk_action (id, kind, actor, subject, reason, decision_id, total, first_at, last_at, history_ids, quarantine_history_ids, suppression_past_ids) FROM stdin;
\.


--
-- Data for Name: category_suppression; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.category_suppression (kind, category, recipient, reason, told_by, detail, since) FROM stdin;
\.


--
-- Data for Name: channel_minute; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.channel_minute (at, channel, accepted, waiting, in_doubt, parked) FROM stdin;
2027-01-08 17:55:00+00	alarms	0	0	0	0
2027-01-08 17:55:00+00	codes	0	0	0	0
2027-01-08 17:55:00+00	offers	0	0	0	0
2027-01-08 17:55:00+00	orders	0	0	0	0
2027-01-08 17:55:00+00	paced	0	0	0	0
2027-01-08 17:55:00+00	teams	0	0	0	0
2027-01-08 17:56:00+00	alarms	2	1	0	0
2027-01-08 17:56:00+00	codes	1	0	0	0
2027-01-08 17:56:00+00	offers	1	0	0	0
2027-01-08 17:56:00+00	orders	0	0	0	0
2027-01-08 17:56:00+00	paced	0	0	0	0
2027-01-08 17:56:00+00	teams	4	2	0	0
2027-01-08 17:57:00+00	alarms	0	1	0	0
2027-01-08 17:57:00+00	codes	0	0	0	0
2027-01-08 17:57:00+00	offers	0	0	0	1
2027-01-08 17:57:00+00	orders	0	0	1	0
2027-01-08 17:57:00+00	paced	0	0	0	0
2027-01-08 17:57:00+00	teams	0	2	0	0
\.


--
-- Data for Name: claim_batch; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.claim_batch (token, lease_ends, ids) FROM stdin;
\.


--
-- Data for Name: closed_provider; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.closed_provider (provider, cause, detail, closed_since, opens_at, times, probe_ends_at, probed_at) FROM stdin;
\.


--
-- Data for Name: console_key; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.console_key (key, made_at) FROM stdin;
\\x5d6522f974d9ae441eb1ffd7d4d6f7a522e3fd0564c8c3a3a40368cfcfb447e7	2027-01-08 17:55:26.078072+00
\.


--
-- Data for Name: content_cursor; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.content_cursor (channel, is_sweep, "position") FROM stdin;
	t	infinity
\.


--
-- Data for Name: content_expiry; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.content_expiry (notification_id, channel, check_from) FROM stdin;
\.


--
-- Data for Name: credentials_test; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.credentials_test (provider, tested_at, rejected_since, restriction, restricted_since, api_test_due_at, api_known_until, api_passes_needed, api_up_since) FROM stdin;
\.


--
-- Data for Name: decided; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.decided (decision_id, place, notification_id, phase, attempt, sends, action, proof, provider_id, outcome, why, last_request_at, logged_failure, absent_at) FROM stdin;
\.


--
-- Data for Name: decision; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.decision (id, at, actor, reason, about, total, done, moved, refused, confirmed_at, ended_at) FROM stdin;
\.


--
-- Data for Name: decision_provider; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.decision_provider (decision_id, provider, quarantine_ids, resend_search) FROM stdin;
\.


--
-- Data for Name: entry; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.entry (id, channel, key, recipient, content, stream, seq, send_at, expires_at, accepted_at, phase, attempt, sends, generation, provider, request_hash, owner, due_at, waits_since, first_request_at, last_request_at, doubt_since, doubt_cause, doubt_generation, checks, empty_reads, possible_duplicates, provider_id, settled_by, settled_at, parked_at, last_text, delivery, delivery_at) FROM stdin;
b39d7c3a-2d96-8d14-9a6c-355d98380001	codes	login/1/1	+442079460401	\\x7b2274657874223a22636f6465227d	\N	\N	\N	2035-03-27 17:55:34.725114+00	2027-01-08 17:55:34.801008+00	sending	1	1	1	gateway	\\x39c88d99aad7212174650b2de63962ca492fc10650327afe9a7970cb148b8e50	2b14c967-d497-8188-8fd3-2ab7a049eb3b	\N	\N	2027-01-08 17:55:34.801008+00	2027-01-08 17:55:57.801008+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
41db0ba1-b615-8402-83e3-bd339b450001	alarms	random:3840d660-4dfc-47f3-970f-0d0de0b46d41	+442079460402	\\x7b2274657874223a22646f776e227d	\N	\N	\N	\N	2027-01-08 17:55:35.123049+00	sending	1	1	1	gateway	\\x9055e2fe7c641f603d8fea6735112b7e1564f9edac2f5e82960e2f4e35804dce	2b14c967-d497-825a-a3ac-c396f1c95c4b	\N	\N	2027-01-08 17:55:35.123049+00	2027-01-08 17:55:58.123049+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
01f2a1b0-e8c7-87fe-83bc-3c2d61110001	orders	order/4	+442079460404	\\x7b2274657874223a2277616974696e67227d	\N	\N	\N	\N	2027-01-08 17:57:01.166043+00	sending	5	2	1	flaky	\\xd07f586b6498e4db3bcd60e37931ab5731bf05857abeacb4ae146c2721ba9379	e09a15ed-a811-8f18-81da-b2778b5e624a	2027-01-08 17:59:01.464239+00	\N	2027-01-08 17:57:01.166043+00	2027-01-08 17:57:06.461523+00	2027-01-08 17:57:01.195745+00	server_error	1	1	0	1	\N	\N	\N	\N	HTTP 502: {}	\N	\N
cf41746f-c2e5-8b8e-90bd-db143d360001	teams	report/1	ann@example.org	\\x7b226174746163686d656e7473223a5b5d2c2274657874223a227265706f72742031222c227375626a656374223a225265706f7274222c22657874656e646564223a7b7d2c226d65746164617461223a7b225c75303030316576656e745f74696d65223a225b5c226f6c642e746f6d6c3a353720286368616e6e656c732e7465616d732e72756c65735b315d295c222c5c225c225d227d7d	\N	\N	\N	\N	2027-01-08 17:55:35.198055+00	sent	1	1	1	mailer	\\xcf1a3ab78d2a4897ea20b095aec3ca9a10666ca1c5bb6370df244590c34bf07d	2b14c967-d497-84e1-a27a-5373633c86de	\N	\N	2027-01-08 17:55:35.272433+00	2027-01-08 17:55:58.272433+00	\N	\N	\N	0	0	0	3eb99500e358	answer	2027-01-08 17:55:35.361161+00	\N	\N	\N	\N
e8f91d3e-2117-8bb6-a08e-3df214c90001	teams	copy:cf41746f-c2e5-8b8e-90bd-db143d360001:2	bob@example.org	\\x7b226174746163686d656e7473223a5b5d2c2274657874223a227265706f72742031222c227375626a656374223a225265706f7274222c22657874656e646564223a7b7d2c226d65746164617461223a7b225c75303030316576656e745f74696d65223a225b5c226f6c642e746f6d6c3a353720286368616e6e656c732e7465616d732e72756c65735b315d295c222c5c225c225d227d7d	\N	\N	\N	\N	2027-01-08 17:55:35.198055+00	sent	1	1	1	mailer	\\x00419d983df213c5b1b410865d01fd9428738772da91f70987635ce9cf3db129	2b14c967-d497-84e1-a27a-5373633c86de	\N	\N	2027-01-08 17:55:35.272433+00	2027-01-08 17:55:58.272433+00	\N	\N	\N	0	0	0	9c906c3d4345	answer	2027-01-08 17:55:35.503407+00	\N	\N	\N	\N
479e74a8-38e4-81ea-b5d4-0618d73a0001	alarms	random:1695c093-4289-49ab-9b1f-10a671a8060a	+442079460402	\\x7b2274657874223a22646f776e227d	\N	\N	\N	\N	2027-01-08 17:55:40.524401+00	queued	0	0	1	gateway	\\x18545656b133a55bff49f0b08f5d727074c0c83051c264be07031035932daade	\N	2027-01-08 17:55:40.524401+00	\N	\N	\N	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
615727e4-aa64-83f1-bb5c-8c9bc98a0001	teams	report/2	ann@example.org	\\x7b226174746163686d656e7473223a5b5d2c2274657874223a227265706f72742032222c227375626a656374223a225265706f7274222c22657874656e646564223a7b7d2c226d65746164617461223a7b225c75303030316576656e745f74696d65223a225b5c226f6c642e746f6d6c3a353720286368616e6e656c732e7465616d732e72756c65735b315d295c222c5c225c225d227d7d	\N	\N	\N	\N	2027-01-08 17:55:40.5683+00	queued	0	0	1	mailer	\\x	\N	2027-01-08 17:55:40.5683+00	\N	\N	\N	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
f8050796-997a-8640-81b4-046041dd0001	teams	copy:615727e4-aa64-83f1-bb5c-8c9bc98a0001:2	bob@example.org	\\x7b226174746163686d656e7473223a5b5d2c2274657874223a227265706f72742032222c227375626a656374223a225265706f7274222c22657874656e646564223a7b7d2c226d65746164617461223a7b225c75303030316576656e745f74696d65223a225b5c226f6c642e746f6d6c3a353720286368616e6e656c732e7465616d732e72756c65735b315d295c222c5c225c225d227d7d	\N	\N	\N	\N	2027-01-08 17:55:40.5683+00	queued	0	0	1	mailer	\\x	\N	2027-01-08 17:55:40.5683+00	\N	\N	\N	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
24243495-44c7-8799-b1c5-014e6dd20001	offers	offer/3	+442079460403	\\x7b2274657874223a226f66666572227d	\N	\N	\N	\N	2027-01-08 17:55:40.639655+00	parked	2	1	1	gateway	\\xb94c4889082e0d1a35df9f0a028520f916aa5a91cbc7498954758075e1646249	e09a15ed-a811-872b-b968-42de8a009cfe	\N	\N	2027-01-08 17:55:40.639655+00	2027-01-08 17:56:03.639655+00	2027-01-08 17:56:03.639655+00	worker_lost	1	0	0	0	\N	\N	\N	2027-01-08 17:56:14.960432+00	\N	\N	\N
1178a511-e9aa-8093-8cb9-739524890001	paced	reminder/6	+442079460406	\\x7b2274657874223a2272656675736564227d	\N	\N	\N	\N	2027-01-08 17:57:07.195309+00	failed	1	1	1	picky	\\x36e7b2d70267dac1fce697430cdbf61a04122f619de2046d8e78a9220f44f63a	e09a15ed-a811-8232-8076-1792590cc743	\N	\N	2027-01-08 17:57:07.222728+00	2027-01-08 17:57:30.222728+00	\N	\N	\N	0	0	0	\N	\N	2027-01-08 17:57:07.264594+00	\N	HTTP 400: {"status": "[content]"}	\N	\N
f2493409-f1ac-879c-bf47-216d230d0001	paced	reminder/7	+442079460407	\\x7b2274657874223a227265667573656420616e642063616e63656c6c6564227d	\N	\N	\N	\N	2027-01-08 17:57:07.230351+00	failed	1	1	1	picky	\\x8fbbf64ec568ff0960ac1a7f42ae39341bd123ddd8471efd20f5958cfe01fe72	e09a15ed-a811-8737-b8a2-37ce16242672	\N	\N	2027-01-08 17:57:08.172055+00	2027-01-08 17:57:31.172055+00	\N	\N	\N	0	0	0	\N	\N	2027-01-08 17:57:08.222691+00	\N	HTTP 400: {"status": "refused"}	\N	\N
dab0b6ba-4c83-87fb-a259-50fcd4cc0001	orders	order/5	+442079460405	\\x7b2274657874223a2263616e63656c6c6564227d	\N	\N	\N	\N	2027-01-08 17:57:06.601162+00	unconfirmed	2	1	1	flaky	\\xcaef8638cc1bada4fc2930c99a09af93f07969640bd0b6bbd688a4b01e4de5c5	e09a15ed-a811-893a-8fc9-d8f75f034306	\N	\N	2027-01-08 17:57:06.601162+00	2027-01-08 17:57:08.609857+00	2027-01-08 17:57:08.609857+00	server_error	1	0	0	0	\N	\N	2027-01-08 17:57:09.752263+00	\N	HTTP 502: {}	\N	\N
bfc353ff-5425-8959-a50b-5dfd297a0001	paced	reminder/8	+442079460408	\\x7b2274657874223a227061636564227d	\N	\N	\N	\N	2027-01-08 17:57:12.999827+00	queued	0	0	1	picky	\\x91324f3bfcde774bdc4c7886297c0e0e52cb52e5e794afdca6ce4a2cc62e6f05	\N	2027-01-08 17:57:12.999827+00	\N	\N	\N	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
\.


--
-- Data for Name: erasure; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.erasure (at, kind, recipient, actor, reason, notifications, quarantined) FROM stdin;
\.


--
-- Data for Name: erasure_backlog; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.erasure_backlog (notification_id) FROM stdin;
\.


--
-- Data for Name: error_detail; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.error_detail (notification_id, attempt, status, at, reason, code, cause) FROM stdin;
1178a511-e9aa-8093-8cb9-739524890001	1	failed	2027-01-08 17:57:07.264594+00	refused	http_400	refused
f2493409-f1ac-879c-bf47-216d230d0001	1	failed	2027-01-08 17:57:08.222691+00	refused	http_400	refused
\.


--
-- Data for Name: event; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.event (id, destination, at, ids, attempt, phase, settled_by, delivery, delivery_at) FROM stdin;
\.


--
-- Data for Name: event_sender; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.event_sender (destination, owner, until) FROM stdin;
\.


--
-- Data for Name: event_subscription; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.event_subscription (destination, topic) FROM stdin;
\.


--
-- Data for Name: failed_request; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.failed_request (notification_id, channel, first_at, last_at, attempt, reason, backoff_until) FROM stdin;
01f2a1b0-e8c7-87fe-83bc-3c2d61110001	orders	2027-01-08 17:57:01.195745+00	2027-01-08 17:57:06.461523+00	4	server_error	2027-01-08 17:57:11.461523+00
dab0b6ba-4c83-87fb-a259-50fcd4cc0001	orders	2027-01-08 17:57:08.609857+00	2027-01-08 17:57:08.609857+00	1	server_error	2027-01-08 17:57:09.343302+00
\.


--
-- Data for Name: failing_provider; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.failing_provider (provider, record, updated_at) FROM stdin;
\.


--
-- Data for Name: failing_route; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.failing_route (channel, provider, country, recipients, last_at, avoided_until) FROM stdin;
\.


--
-- Data for Name: finding; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.finding (id, code, channel, provider, country, outbox, sources, is_critical, was_critical, count, total, counted_since, began_at, is_confirmed, checked_at, milder_since, absent_since, ended_at) FROM stdin;
e8074572-a763-4ff0-a3fd-4165246fe813	intake_refused	teams	\N	\N	\N	{"channel teams"}	f	f	2	6	2027-01-08 17:55:00+00	2027-01-08 17:55:42.926119+00	t	2027-01-08 17:57:15.18354+00	\N	\N	\N
d99e1d52-717f-4b9b-90e7-7cda687f6892	paused	alarms	\N	\N	\N	{"channel alarms"}	f	f	1	1	\N	2027-01-08 17:55:42.926119+00	t	2027-01-08 17:57:15.18354+00	\N	\N	\N
8b593a9b-5485-48b3-b70f-8f4bcb96b223	paused	teams	\N	\N	\N	{"channel teams"}	f	f	2	2	\N	2027-01-08 17:55:42.926119+00	t	2027-01-08 17:57:15.18354+00	\N	\N	\N
ea69d879-2b68-4d3a-b4c9-56591131330d	parked	offers	gateway	\N	\N	{"channel offers","provider gateway"}	f	f	1	1	\N	2027-01-08 17:56:29.07099+00	t	2027-01-08 17:57:15.18354+00	\N	\N	\N
8f401e2e-f800-4c1b-b719-c68b420ebbfa	paused	orders	\N	\N	\N	{"channel orders"}	f	f	0	0	\N	2027-01-08 17:57:15.18354+00	f	2027-01-08 17:57:15.18354+00	\N	\N	\N
40ccbcf6-c311-4a5c-a431-b62e0037dcfa	paused	paced	\N	\N	\N	{"channel paced"}	f	f	1	1	\N	2027-01-08 17:57:15.18354+00	f	2027-01-08 17:57:15.18354+00	\N	\N	\N
\.


--
-- Data for Name: finding_change; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.finding_change (finding_id, event, at, is_critical, was_critical, count, total, alert_due_at, alert_attempts, alert_states) FROM stdin;
8b593a9b-5485-48b3-b70f-8f4bcb96b223	began	2027-01-08 17:56:29.07099+00	f	f	2	2	\N	0	{"webhook 1": {"due_at": null, "attempts": 1}}
d99e1d52-717f-4b9b-90e7-7cda687f6892	began	2027-01-08 17:56:29.07099+00	f	f	1	1	\N	0	{"webhook 1": {"due_at": null, "attempts": 1}}
e8074572-a763-4ff0-a3fd-4165246fe813	began	2027-01-08 17:56:29.07099+00	f	f	2	6	\N	0	{"webhook 1": {"due_at": null, "attempts": 1}}
ea69d879-2b68-4d3a-b4c9-56591131330d	began	2027-01-08 17:56:59.959663+00	f	f	1	1	\N	0	{"webhook 1": {"due_at": null, "attempts": 1}}
\.


--
-- Data for Name: forgotten; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.forgotten (before, one_row) FROM stdin;
\.


--
-- Data for Name: gap; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.gap (since, until, sends_end, sign, noticed_at, doubted, done, released, survived) FROM stdin;
\.


--
-- Data for Name: gap_row; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.gap_row (notification_id, since, scheduled, last_request_at) FROM stdin;
\.


--
-- Data for Name: heartbeat; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.heartbeat (identity, written_by, at, lease) FROM stdin;
27851/00000001	13548	2027-01-08 17:57:27.273078+00	00:00:23
\.


--
-- Data for Name: history; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.history (id, notification_id, at, attempt, actor, event, detail) FROM stdin;
1	cf41746f-c2e5-8b8e-90bd-db143d360001	2027-01-08 17:55:35.276137+00	0	intake	dropped	to[1] is null or missing
2	615727e4-aa64-83f1-bb5c-8c9bc98a0001	2027-01-08 17:55:40.598507+00	0	intake	dropped	to[1] is null or missing
3	24243495-44c7-8799-b1c5-014e6dd20001	2027-01-08 17:56:15.050282+00	2	resolver	decision	in doubt, the worker that was sending it did not report a result: cannot be settled, so at-most-once parks it for an operator
4	01f2a1b0-e8c7-87fe-83bc-3c2d61110001	2027-01-08 17:57:01.203851+00	1	worker	outcome	in doubt, the provider's error does not say whether it was sent: HTTP 502: {}
5	01f2a1b0-e8c7-87fe-83bc-3c2d61110001	2027-01-08 17:57:02.397406+00	2	resolver	decision	in doubt, the provider's error does not say whether it was sent: next check in 3s
6	01f2a1b0-e8c7-87fe-83bc-3c2d61110001	2027-01-08 17:57:06.252399+00	3	resolver	decision	in doubt, the provider's error does not say whether it was sent: not settled within its deadline of 5s, so at-least-once sends it again: a possible duplicate
7	01f2a1b0-e8c7-87fe-83bc-3c2d61110001	2027-01-08 17:57:06.468294+00	4	worker	outcome	in doubt, the provider's error does not say whether it was sent: HTTP 502: {}
8	dab0b6ba-4c83-87fb-a259-50fcd4cc0001	2027-01-08 17:57:06.903142+00	1	test	person	cancelled when it was already sending. Reason: made up
9	dab0b6ba-4c83-87fb-a259-50fcd4cc0001	2027-01-08 17:57:06.908501+00	1	test	cancel	no further request starts. Reason: made up
10	1178a511-e9aa-8093-8cb9-739524890001	2027-01-08 17:57:07.280803+00	1	worker	outcome	refused: HTTP 400: {"status": "[content]"}
11	f2493409-f1ac-879c-bf47-216d230d0001	2027-01-08 17:57:08.236971+00	1	worker	outcome	refused: HTTP 400: {"status": "refused"}
12	dab0b6ba-4c83-87fb-a259-50fcd4cc0001	2027-01-08 17:57:08.650353+00	1	worker	outcome	in doubt, the provider's error does not say whether it was sent: HTTP 502: {}
13	f2493409-f1ac-879c-bf47-216d230d0001	2027-01-08 17:57:08.780716+00	1	test	person	cancelled when it was already failed. Reason: made up
14	f2493409-f1ac-879c-bf47-216d230d0001	2027-01-08 17:57:08.780802+00	1	test	cancel	no further request starts. Reason: made up
15	dab0b6ba-4c83-87fb-a259-50fcd4cc0001	2027-01-08 17:57:09.775335+00	2	ledger	decision	in doubt, the provider's error does not say whether it was sent: not sent again, since its key was cancelled; the first request may have sent it
16	01f2a1b0-e8c7-87fe-83bc-3c2d61110001	2027-01-08 17:57:11.542793+00	5	resolver	decision	in doubt, the provider's error does not say whether it was sent: nothing is sent while the channel is paused or its send window is closed, next check in 109s
\.


--
-- Data for Name: history_repeat; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.history_repeat (notification_id, history_id, times, last_at) FROM stdin;
\.


--
-- Data for Name: inbound_text; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.inbound_text (id, received_at, arrivals) FROM stdin;
\.


--
-- Data for Name: incident; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.incident (id, began_at, ended_at, record, changed_at, posted, alert_due_at, alert_attempts, alert_states, acknowledged_at) FROM stdin;
daa064a7-b6a8-4f08-bab2-8a65c6988280	2027-01-08 17:55:42.926119+00	\N	{"id": "daa064a7-b6a8-4f08-bab2-8a65c6988280", "key": {"code": "intake_refused", "outbox": null, "channel": "teams", "country": null, "provider": null}, "cause": null, "count": 2, "fault": null, "level": "warning", "total": 6, "account": null, "changes": [{"at": "2027-01-08T17:56:29.070990Z", "event": "began", "level": "warning", "highest_level": "warning"}], "command": "nuncio workers", "began_at": "2027-01-08T17:55:42.926119Z", "channels": {}, "ended_at": null, "findings": [{"id": "e8074572-a763-4ff0-a3fd-4165246fe813", "key": {"code": "intake_refused", "outbox": null, "channel": "teams", "country": null, "provider": null}}], "messages": [], "reported": null, "failed_at": null, "remaining": [], "is_withheld": false, "absent_since": null, "also_affects": [], "is_tolerated": false, "recovered_at": null, "highest_level": "warning", "failure_reason": null, "is_intermittent": false, "refused_requests": 0}	2027-01-08 17:56:29.07099+00	0	2027-01-08 17:56:29.070211+00	0	{"slack 1": {"due_at": "2027-01-08T17:56:31.9583+00:00", "posted": 1, "attempts": 0}}	\N
684e59ab-4d1d-4d94-874a-d091253884f8	2027-01-08 17:55:42.926119+00	\N	{"id": "684e59ab-4d1d-4d94-874a-d091253884f8", "key": {"code": "paused", "outbox": null, "channel": "alarms", "country": null, "provider": null}, "cause": null, "count": 1, "fault": null, "level": "warning", "total": 1, "account": null, "changes": [{"at": "2027-01-08T17:56:29.070990Z", "event": "began", "level": "warning", "highest_level": "warning"}], "command": null, "began_at": "2027-01-08T17:55:42.926119Z", "channels": {}, "ended_at": null, "findings": [{"id": "d99e1d52-717f-4b9b-90e7-7cda687f6892", "key": {"code": "paused", "outbox": null, "channel": "alarms", "country": null, "provider": null}}], "messages": [], "reported": null, "failed_at": null, "remaining": [], "is_withheld": false, "absent_since": null, "also_affects": [], "is_tolerated": false, "recovered_at": null, "highest_level": "warning", "failure_reason": null, "is_intermittent": false, "refused_requests": 0}	2027-01-08 17:56:29.07099+00	0	2027-01-08 17:56:29.070211+00	0	{"slack 1": {"due_at": "2027-01-08T17:56:32.962881+00:00", "posted": 1, "attempts": 0}}	\N
eb2dc67b-dfbb-4d0f-91b7-13d43cf03673	2027-01-08 17:55:42.926119+00	\N	{"id": "eb2dc67b-dfbb-4d0f-91b7-13d43cf03673", "key": {"code": "paused", "outbox": null, "channel": "teams", "country": null, "provider": null}, "cause": null, "count": 2, "fault": null, "level": "warning", "total": 2, "account": null, "changes": [{"at": "2027-01-08T17:56:29.070990Z", "event": "began", "level": "warning", "highest_level": "warning"}], "command": null, "began_at": "2027-01-08T17:55:42.926119Z", "channels": {}, "ended_at": null, "findings": [{"id": "8b593a9b-5485-48b3-b70f-8f4bcb96b223", "key": {"code": "paused", "outbox": null, "channel": "teams", "country": null, "provider": null}}], "messages": [], "reported": null, "failed_at": null, "remaining": [], "is_withheld": false, "absent_since": null, "also_affects": [], "is_tolerated": false, "recovered_at": null, "highest_level": "warning", "failure_reason": null, "is_intermittent": false, "refused_requests": 0}	2027-01-08 17:56:29.07099+00	0	2027-01-08 17:56:29.070211+00	0	{"slack 1": {"due_at": "2027-01-08T17:56:33.965531+00:00", "posted": 1, "attempts": 0}}	\N
b4098c5d-af9c-44d8-8737-787ad4b7e198	2027-01-08 17:56:04.549959+00	\N	{"id": "b4098c5d-af9c-44d8-8737-787ad4b7e198", "key": {"code": "in_doubt", "outbox": null, "channel": null, "country": null, "provider": null}, "cause": {"code": null, "kind": "crash"}, "count": 1, "fault": {"kind": "crash", "process": "2b14c967-d497"}, "level": "warning", "total": 0, "account": null, "changes": [{"at": "2027-01-08T17:56:44.647442Z", "event": "began", "level": "warning", "highest_level": "warning"}], "command": null, "began_at": "2027-01-08T17:56:04.549959Z", "channels": {"offers": {"in_queue": null, "is_stopped": false}}, "ended_at": null, "findings": [{"id": "ea69d879-2b68-4d3a-b4c9-56591131330d", "key": {"code": "parked", "outbox": null, "channel": "offers", "country": null, "provider": "gateway"}}], "messages": [], "reported": {"count": 1, "requested_at": "2027-01-08T17:56:03.639655Z"}, "failed_at": null, "remaining": [], "is_withheld": false, "absent_since": null, "also_affects": [], "is_tolerated": false, "recovered_at": null, "highest_level": "warning", "failure_reason": null, "is_intermittent": false, "refused_requests": 0}	2027-01-08 17:56:44.647442+00	0	2027-01-08 17:56:44.642296+00	0	{"slack 1": {"due_at": "2027-01-08T17:56:45.095721+00:00", "posted": 1, "attempts": 0}}	\N
\.


--
-- Data for Name: intake_refusal; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.intake_refusal (channel, reason, hour, count, messages, overflow, location, people) FROM stdin;
teams	dropped_recipients	2027-01-08 17:55:00+00	2	\N	0	\N	\N
\.


--
-- Data for Name: last_acceptance; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.last_acceptance (provider, requested_at, failing_since, failed_at, failed_ids, failure_cause, failure_code, lost_callbacks, lost_callback_at) FROM stdin;
mailer	2027-01-08 17:55:35.348623+00	\N	\N	\N	\N	\N	\N	\N
gateway	2027-01-08 17:55:35.137794+00	\N	\N	\N	\N	\N	\N	\N
flaky	-infinity	2027-01-08 17:57:01.181745+00	2027-01-08 17:57:06.606773+00	{dab0b6ba-4c83-87fb-a259-50fcd4cc0001,01f2a1b0-e8c7-87fe-83bc-3c2d61110001}	status	502	\N	\N
\.


--
-- Data for Name: lookup_failure; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.lookup_failure (provider, notification_id, failing_for, failed_at) FROM stdin;
\.


--
-- Data for Name: lost_claim; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.lost_claim (notification_id, process, at) FROM stdin;
24243495-44c7-8799-b1c5-014e6dd20001	2b14c967-d497	2027-01-08 17:56:04.549959+00
\.


--
-- Data for Name: message_copy; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.message_copy (notification_id, message_id, message_key, "position", recipients, shown, list_key, stored_at) FROM stdin;
cf41746f-c2e5-8b8e-90bd-db143d360001	cf41746f-c2e5-8b8e-90bd-db143d360001	report/1	0	\\x77bbac52204e932d13a0bba6f62bdad6b234ca2b9c2469318d555bc94fce970c	\N	\\x838d537d8c091da09bdfc2c0e7d6b0276aeaafc064fb8879dc84be8cae86e50b	2027-01-08 17:55:35.198055+00
e8f91d3e-2117-8bb6-a08e-3df214c90001	cf41746f-c2e5-8b8e-90bd-db143d360001	report/1	1	\\x77bbac52204e932d13a0bba6f62bdad6b234ca2b9c2469318d555bc94fce970c	\N	\\x838d537d8c091da09bdfc2c0e7d6b0276aeaafc064fb8879dc84be8cae86e50b	2027-01-08 17:55:35.198055+00
615727e4-aa64-83f1-bb5c-8c9bc98a0001	615727e4-aa64-83f1-bb5c-8c9bc98a0001	report/2	0	\\xabe302de96a161c77d192961f80a684e1bf56fbbd5ee0e227fb502f8f881f859	\N	\\x838d537d8c091da09bdfc2c0e7d6b0276aeaafc064fb8879dc84be8cae86e50b	2027-01-08 17:55:40.5683+00
f8050796-997a-8640-81b4-046041dd0001	615727e4-aa64-83f1-bb5c-8c9bc98a0001	report/2	1	\\xabe302de96a161c77d192961f80a684e1bf56fbbd5ee0e227fb502f8f881f859	\N	\\x838d537d8c091da09bdfc2c0e7d6b0276aeaafc064fb8879dc84be8cae86e50b	2027-01-08 17:55:40.5683+00
\.


--
-- Data for Name: missing_control; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.missing_control (provider, notification_id, since, missed_at, checked_at) FROM stdin;
\.


--
-- Data for Name: monitored_channel; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.monitored_channel (channel, keep, evaluated_at, dead_lettered_at, repeated_id, repeated_at, repeated_copies, foreign_consumers_since, foreign_consumers_seen_at, send_window) FROM stdin;
alarms	87600:00:00	2027-01-08 17:57:15.191905+00	\N	\N	\N	\N	\N	\N	none
codes	87600:00:00	2027-01-08 17:57:15.191905+00	\N	\N	\N	\N	\N	\N	none
offers	87600:00:00	2027-01-08 17:57:15.191905+00	\N	\N	\N	\N	\N	\N	none
orders	87600:00:00	2027-01-08 17:57:15.191905+00	\N	\N	\N	\N	\N	\N	none
paced	87600:00:00	2027-01-08 17:57:15.191905+00	\N	\N	\N	\N	\N	\N	none
teams	87600:00:00	2027-01-08 17:57:15.191905+00	\N	\N	\N	\N	\N	\N	none
\.


--
-- Data for Name: named_webhook_event; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.named_webhook_event (id, destination, notification_id, event_id, at, body, tries, due_at, error) FROM stdin;
\.


--
-- Data for Name: nuncio_migration; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.nuncio_migration (version, description, installed_on, success, checksum, execution_time) FROM stdin;
8	unread answer	2027-01-08 17:55:26.078072+00	t	\\x207f5be2396db5d0e2d384452378d5ccb8c031804e49403b90ead8714e2989593fe6811dd41eef012872a38a225ca0be	52754231
9	repeats	2027-01-08 17:55:26.078072+00	t	\\x23e05df36b284245d50dbd04ce6a990d0efd7d5c83f98ac6cf97cd2337d7891e644caff2ad2ae4248c8a3a8eae6d4770	76399239
10	comments	2027-01-08 17:55:26.078072+00	t	\\x145dece97cc72b4d773f37cb2a91f7cac72b5c81cac6d836fe80e6571e1ce230df8bee9cb8cd4f22fbb4f103868d58a7	17271676
11	reschedule	2027-01-08 17:55:26.078072+00	t	\\x9398fde8ad96fd884a9dbb52043a536fcd5dc8604cbe7c155e6143b4a82df6aa587af5647fd8fa5d14fb39b8a77e5375	51262764
12	recent text	2027-01-08 17:55:26.078072+00	t	\\x466fcc1f0144da5dd6fa344d8b01d89108fa4a24af4d4b6e90d88254348ddff2032835525e7a8ada97a593ff8d1ad628	41042440
13	restored	2027-01-08 17:55:26.078072+00	t	\\x7dca081393c1fd81e2610b044af1e92979e3142238b3564d85197dabe5832e9541369dbdae7bd8760f01d3423a4721e1	67811926
17	sent again	2027-01-08 17:55:26.078072+00	t	\\x487403d32f7576cfb0d7eaab171106610011aecf27df02114b4335684af9254028c10f2b406152bb6dc8ea0fd6d76334	15590154
19	row rules	2027-01-08 17:55:26.078072+00	t	\\x49f5f9593e4cf3bd2d24919eb75d89d82098cdad6a56965cca529c169f217eef00cd83283a7c2354a7d29764d8e7aa15	7584282
20	events	2027-01-08 17:55:26.078072+00	t	\\x9060a163aa04e7257a3ae6df8b62e548f460c1e81b774e3d639666f30f0fca44e1bfad71fb0e4264f834e2983e00b7a0	75100403
22	quarantine kept	2027-01-08 17:55:26.078072+00	t	\\x624b61bc6b459ab1f3c84dbc0d68d1d8d0f98fec9408382fb453981d30adad3633e1f464ab07ca06d8d55f7a600b9f77	12777970
25	decisions	2027-01-08 17:55:26.078072+00	t	\\xe27d67ae94cb6205495b739fdc186c7f96b43a18120dc647b50f3b3dc2a90ef083bbf0ec8bc2e5657b867ce08ead23f9	36385427
27	pause	2027-01-08 17:55:26.078072+00	t	\\x4d263ce06e3fa70ad9b0b0bd249b2ccca4218c874ac18f44723fa436a5a27c722dd0258ccb92d4453b995fcaa0d74e0a	7124960
28	process	2027-01-08 17:55:26.078072+00	t	\\x4e5766315d880b87315a80a950b6f00bfcb28a2e3fbc93f20a05f0f65baa71b0c3702cf5b50c2a60d6730adf5e8ba940	6053361
30	erasure	2027-01-08 17:55:26.078072+00	t	\\xea8ca874bc41b99593604ce9469134b01b3c4676050121a77efe065da828248580d9ed3b237bfa4b1025ddb34434c11b	11466481
33	console	2027-01-08 17:55:26.078072+00	t	\\xd0b037e592670a38ca25ef15021fc55c72a5ceae0337ceaa16d363959b383a6518de7dfcbb4bafa3faff820d4281e498	15591045
34	metadata index	2027-01-08 17:55:26.078072+00	t	\\x7caf66bba090e9db1f6879c38a9d02b744246cf2992ccb2aff2597d29a9c853cf18aa03ee06306a1f11cb0919bbe11db	5116914
35	provider limit	2027-01-08 17:55:26.078072+00	t	\\x00ac0c77d39e0998c75b78251c5ece57174754c2b03b7de0e4907f590ae13f1218c875d79fae69e39ef982d26568c6a0	7929329
36	resolver backlog	2027-01-08 17:55:26.078072+00	t	\\xe58c216bab3ad7f790bc40faeba0b3cacea7fc0d639ee79dd5f0f1ff74488a0c6fd7c370a0741cfdf2c021cde0b82342	38860869
37	refusals	2027-01-08 17:55:26.078072+00	t	\\x5d53ed00992d3595faea2dfddff95fcd8304f8bb03989c80551da6da3123c9e1f44fd16fc2620c3aa3fb1d73ac2c8070	41267902
38	erased streams	2027-01-08 17:55:26.078072+00	t	\\x75ece083d0bf774a1e2dbe9dff11cff8e5747b546959f64eee9d926ac42af04b083733d414bd6b0c9b9470a2012ab898	7569634
40	gaps	2027-01-08 17:55:26.078072+00	t	\\x8c19ddf61221374936896c95b947e7d1756175260d77bd6ec3fab80ff445a64167e9cbc9ebc00686a2faad4c1bb2905b	30208625
42	queue inspection	2027-01-08 17:55:26.078072+00	t	\\xf0a66868da05fc1707f9c610155fd77c4dde22135daa4c188070d8cb375d9eee1fb8f8cae01418b4df994e22a46816b7	12530056
43	bulk actions	2027-01-08 17:55:26.078072+00	t	\\x114181991f99434b050eda289f81dc411de5be9dd2c7983696e6c7f68d127f69924adf923d27da92e71450b4afd2bf6d	13282486
44	reconciliation	2027-01-08 17:55:26.078072+00	t	\\xda9f33ad9a2655e01d4dec7dfc7120b53fdb6517fc201c2ab4bf6fa6392744feff8d4228e88db329d1c1aeaa2886edf1	98669819
45	statistics	2027-01-08 17:55:26.078072+00	t	\\xc617a1f41c27efd6caa73125076759b727b5fb46f131fac1e5e58353c59c9fe5d1a1ee9fb57a9fc3f2af88ba8fead6e2	119350318
47	attachments	2027-01-08 17:55:26.078072+00	t	\\x26feef2d61edc5f09ccc87c3260044bb2833d4e2a381faea3fc1ed0eb77d8f2df083dc1a3ad1cfb5b5baa749a34fabd7	47069161
48	send limits	2027-01-08 17:55:26.078072+00	t	\\x3f83381d8a9a4fb204cf9c3359a932bbb2912ca134b26567dc77971c1c3ba2fdf163bf657b7490e543fae317a420afe1	28987275
50	content retention	2027-01-08 17:55:26.078072+00	t	\\xa2c031d4a597694bfdb189c3e79d8a2e60b10164809782803c127b6114682278dcacf3f2c63671679097c73c8b235b0d	23168003
51	resolver listing	2027-01-08 17:55:26.078072+00	t	\\xd1ca1af96f3200c48896987b8ee38fadcd4b96cca697cdaad3ff045e415bb495b885718a489814c7e7d25ab7ba0099f9	4206408
52	consent	2027-01-08 17:55:26.078072+00	t	\\x412361139131b554bd5798fca63886dc2f518fbf81e067768bd5d6498f24d11da5ed3c96129d136762ed67a93ee9f62e	55690267
53	late reports	2027-01-08 17:55:26.078072+00	t	\\x9467c22ab10c54dd04e11a0e839fe81b5c4127d2ecc8bce375d8326d547ed0cfcc075084a9377031c146ed3743bd40ac	19512278
54	event retries	2027-01-08 17:55:26.078072+00	t	\\xc7b4dd72125ea46b17ebd50597903dad9eafabfc2586bed23abe68ea9b42499eafaa6ecdfddd96e30e9d78398d114298	40119970
55	outbox relay	2027-01-08 17:55:26.078072+00	t	\\x8debbc531e248fa7747b44bac80cd0b698dfdeee6ee79791d5033e083abdabc468b7b5f18fbb949d53ea9f7ff56b4a8a	7149807
56	controls	2027-01-08 17:55:26.078072+00	t	\\x7cc27ac085b7906bd714c05a75183baf3550b075faa43b10b60e29b60f474352dcd4786c193b71450ee81072ee6c7004	27148276
57	record owners	2027-01-08 17:55:26.078072+00	t	\\x0d6b0a4f8a05b879ea947d143c47aa41f7ee40b9b2578169e1d30afa56b923757f2033c7d16b19fbab44d7e705839565	15953615
58	budget charges	2027-01-08 17:55:26.078072+00	t	\\xfd21236889e927f204a4069ddc19c0b9ffb67a026aa316ab0b35d6e422413c303e2c3c6e4d8aa15ec7223db88be20b4d	9906686
59	erasure scrub	2027-01-08 17:55:26.078072+00	t	\\x9061a1df520c1eac5424dbefe7c8dfc7f48d1a1eb759b099f2af8a903662c2c20647d43af94261ba03ae6576c06437bd	9364851
60	time zone data	2027-01-08 17:55:26.078072+00	t	\\x7371a5c538b242efaafc6cd1c25610f7a66f415091483d14cf45717cd057326e6e16b6d30cc54ac48bbc90dce23e8398	2566703
61	erased stream race	2027-01-08 17:55:26.078072+00	t	\\x55aa4501850fca7f27a156bf2e7eb7e5565778537f5224249b8e94e9153cdefc64c9c6e7216acf55de16ee0ecc713177	8563017
62	comments	2027-01-08 17:55:26.078072+00	t	\\x8ff5ac638c7e495ff4a77a361a3615580572ea14549c3b53b16578339c08bba344ec30ee6aa7ab72cf39da51b4a9bdff	27595035
63	named states	2027-01-08 17:55:26.078072+00	t	\\x48ab16c61805584eed529a0ecf55c72bd805150dc5d7b4b60b8403ad4e1e1bc4ab51e59f5b424806084f9e3e0553b962	22066247
64	findings	2027-01-08 17:55:26.078072+00	t	\\xcdeff491ab0cf293bc79f6820b7cb8351a903681ab477a4c3daffed5f88afc6fb476b6eeb5e59988d8a5a9464d1795a3	7786500
65	test messages	2027-01-08 17:55:26.078072+00	t	\\xdd934c2db84b83e4c9adc28ec1955a7dd4a374f10d3b1a8eeb45265d07087f6f5803896ad9e651fd629cd3c51b143774	11945058
67	destinations	2027-01-08 17:55:26.078072+00	t	\\x7dbf207410205a1a3be0f1a9fb1735f8408ea474d1e28444be322c4221ac106daaa6653607d317718c0ee03252b20963	19311101
68	lifted bounces	2027-01-08 17:55:26.078072+00	t	\\x7bc6fc792235b3d65e68c094088de84fa735c37fb6b6ba58e7ffe5f7d39e7d9437e0839eba830ffa5b4764c83969a4f4	9215861
70	copies	2027-01-08 17:55:26.078072+00	t	\\xc38d86783e3d303b0c05edf2d5fde17aacd88478c23788bf26f627755fcbc8315349594db378e8e2502cc7c7eae2d0ef	19112328
71	batched limits	2027-01-08 17:55:26.078072+00	t	\\x29e8c87294a0af7ab8d42101f3bbe42afe48a8845127441f795739be16f0b674381d6657f0db67ac8f3df77a85ac8fde	5592607
72	tested rate	2027-01-08 17:55:26.078072+00	t	\\xc0f186b23b08fc0b7c29cadff26d06cef29f3d1a9f96825bf2a99bee1c33449a222af2040b885fb97fc65141785d36b4	2861736
73	intake refusals	2027-01-08 17:55:26.078072+00	t	\\x6f1c7adde025c7e46e5899b72946684b19a2d174a7f77acb6f010f70850bc09de2beaedf810b9f08ed4a1eb5de2bc2d9	7189972
74	failing routes	2027-01-08 17:55:26.078072+00	t	\\xd90dede8eb06ade2c128cd6f20de6574682fd8c4d355d8ef8eea709fc642ac8ea1c0b51cef02d7bd4959bb1fab7c30aa	10517142
75	failover	2027-01-08 17:55:26.078072+00	t	\\xc41d1f331924d9939322a33a099557f96d263d3d348ca9ece2290fe168c50de03dff36f0622c9b4157ab3eca0686dcf3	19785591
76	broker incidents	2027-01-08 17:55:26.078072+00	t	\\x45c30a7427efb11fd522c1adc9062263135553af29f92022fb32ab356ffd0148858ba9ceeab933810f3052d3a910a4c8	8454944
77	acknowledgements	2027-01-08 17:55:26.078072+00	t	\\xb78439ed78816d070c5507c6b7ca37cf7733db862c9411ee4623fb45d4924bce9c2b1e2dd399317205de6a1d32f6f3ea	15192288
78	failed requests	2027-01-08 17:55:26.078072+00	t	\\xa009987fe3d77fcfc1ec3667e1fa7979034bb5360aec85c4864803fa5149f6f60e1e20b54e2177a9fcdf9b2fcdeaba49	11956600
79	requests	2027-01-08 17:55:26.078072+00	t	\\x74880d5b4132e3fd4b525e0036ac933c431c9e53c48d9065ada59f7532d9020119f208c973cd1325b9d3cd6fecf7cff1	22708111
80	recovery wait	2027-01-08 17:55:26.078072+00	t	\\x6e822bb0a79992d31b7517591bee56a7d36c4662baa91dc2844c18c3d996624294111522ee653f05adfba6d914ae7a7d	10049574
81	credentials tests	2027-01-08 17:55:26.078072+00	t	\\xf32df840bc37474bf021912dc210f0c8676fd5a868ad8c1e50886da7f4c2e0b622cd14d6d7c048c8e370142e0dca65b3	5643572
82	delivery resends	2027-01-08 17:55:26.078072+00	t	\\x0a817487be204e87f243569718bcb7b17ca667b0c669bb31cd2c390da7a224798ee38382ad80896c3e0f347dcb7b1276	13620881
83	delivery	2027-01-08 17:55:26.078072+00	t	\\xb5d62c9aa543f10881a10fe6d1c8f27b8e7eac6ada1fce6c91e3e626f2564b41797e63b28031b0335438bf7007212b13	32273628
84	request readers	2027-01-08 17:55:26.078072+00	t	\\xbd8dd76c48755027031482369cd46664c37d9818073ed29fe209f18c30407982763a40d87bc2ada7ce10c62026f46dd4	7258872
85	finding history	2027-01-08 17:55:26.078072+00	t	\\xa4db6b602cd79aa6c610a79639b284a6ce5501c18c2919b861dacbb998efea14575d194d9a4b384b73973d2d34fe8aef	43574618
86	quarantined events	2027-01-08 17:55:26.078072+00	t	\\x7fbb8f45ae6fc5ccc7a0f7aa5620e1eaad2ab6ac3927245cf1a45960673155f4271cdad1b992f0711dc626d7fdd9f6a8	19167451
87	latest only	2027-01-08 17:55:26.078072+00	t	\\x59e7c5da7502a1f74ab0bd3cfec1d0d9287009c6daa4d364e97dbafc4bb35d108659b1fe23a27711cff9f4fe5ff63c74	75333681
88	waiting resends	2027-01-08 17:55:26.078072+00	t	\\x5f5182d4a40ea9745daef72fa2ef396da5b03f07b6bc50afdff7f37c16815aacc590d4530b0eff1cb01071a1d0f65a10	42548113
89	account restrictions	2027-01-08 17:55:26.078072+00	t	\\x6509b575af5033431c8267b4702702bb1bf6b81d670def6e74c4f9e2042b31efd4e401bfb06e3999f1129fb22d323534	7139398
90	failure times	2027-01-08 17:55:26.078072+00	t	\\x7e4b02c0ce0d53541f255864b9eee42e604e76fd9b71fc23444a434498504225e53b266cdb4af14b22fdb352b5ff190a	4297448
91	event headers	2027-01-08 17:55:26.078072+00	t	\\xa96d68babf695e2c610713f3b252791e2a33a6fabf2bf2704b4f3db7f14cdf300c2bccee30e523163a1d4f599b3b492f	18483809
92	recovery	2027-01-08 17:55:26.078072+00	t	\\xb7f5d1feff4008adf1993998a244e29e372db5eb284568eb2af21a041fa44db386bd510629e12cdec4cb122b5f89a520	2892444
93	incidents	2027-01-08 17:55:26.078072+00	t	\\x03f274f43b7f1f92843e6a23c60f9a0b5f82537054360f68a4f412d7865df2dce279f4570c50c58bf2f11fc6090057af	50817199
94	refusal causes	2027-01-08 17:55:26.078072+00	t	\\x2fdc9e04cd176127d9405be7acb29eb27daf2c84a5bfb430e2fd0d04f18c25d448fd9ad291eea5d561f97401fa7a1789	3841734
95	forwarded requests	2027-01-08 17:55:26.078072+00	t	\\x3e5603af887a0995330f75ce7491426e613991f9088bb15ea20ea40aafe292dc1cf8504cebe92cb80de6f2b45d0801da	5515373
96	named webhooks	2027-01-08 17:55:26.078072+00	t	\\xd34e9a464a955befcdc54fb8ca6923a35ce2e6aca01b2127e3a4a0ace6ba6ce89d1279303af99bbef7508405fd02f0ba	37285345
97	early probes	2027-01-08 17:55:26.078072+00	t	\\x9f12a669be00140aebee655d7ab638b3e834c4a233b45dcb5ba80a70d21a56fbef58c4d7b4177632bf2dfe6bd3f71969	6302298
98	repeats and overtaking	2027-01-08 17:55:26.078072+00	t	\\x478bf765b20ddfa8f3c6c864bfbb14cf965f2e30e714847dbb3c5581cdb823edcc8b042986621de3d038a1716d9914cf	12910008
99	alert destinations	2027-01-08 17:55:26.078072+00	t	\\xc0d3b1fd4315297b2d32f9634743a01aa56613f8864f2e35a8164c3a1038d39711e959d244c7245051d15ba18996b9ea	16347614
100	lost claims	2027-01-08 17:55:26.078072+00	t	\\x5a840b0e7a395dd4b99c80fc06bc1e73b82d960cad10cbacf36a642e11cf9de0473e2ba45a3a8f83a281d2de25201c67	21351517
101	cancel first	2027-01-08 17:55:26.078072+00	t	\\x8ad96dd650f14cebfe73853a7317cbed21e178da6286a71d0c293bff6ef192456e5ddee22e2c5bb2a12e57993e36d439	12833084
102	leases and deadlines	2027-01-08 17:55:26.078072+00	t	\\x070084771492aca4069994cd028e8f1eedd7ecfa5b3491e51cadd6b16b7f18f1353dcc170fe6d02aab8deb307be07973	11534238
103	decided request	2027-01-08 17:55:26.078072+00	t	\\x099270cbb9e7e863400317cd2b0868eb4b2b31f093d5ee42eedbbaec86d9ccee2dc581e50ecf540327e4e90f4ae8fbd9	1062352
104	resend schedule	2027-01-08 17:55:26.078072+00	t	\\xd8be0ef869ed677943a79962455b15b78405dbbfa95f7fd07e709f3420c6766e986fb7945d94b3c6bcf827063ec89458	12965692
107	logged refusals	2027-01-08 17:55:26.078072+00	t	\\x11c46b8480b06dbfda9e3b48ce8d079d8777f5f2733166036b2b52319c4077d755e3b29f8ccd53f87648865156b31143	12586130
108	decided failures	2027-01-08 17:55:26.078072+00	t	\\x5397a0acd02ee1d16c0d71e9abb59c653e801aca80ca33744c2cf35ec13b807163c07e392f58ea29ba51ce91bb072222	4332734
109	resend absent	2027-01-08 17:55:26.078072+00	t	\\x4bb2c20d881e43f37462e840fd6144403e56be6e38139658124468b189b7c638627b802f82f6abb3314e85aefc8df050	5017038
111	intake warnings	2027-01-08 17:55:26.078072+00	t	\\xede98a097716e4f79413ef28ce1a47ae6dc928fd398d172292bfa05ad61401e61f0afebad1d3a8e4208fcaa2278c5c52	4595357
112	maintenance	2027-01-08 17:55:26.078072+00	t	\\xaa4285b2896c2f05fe086548d3c7dca53dc21c007ec3da115b9a93627ac6d738fece518f91f6445e36c03fb23e649bc0	1433257
116	absence holds	2027-01-08 17:55:26.078072+00	t	\\xfae8a13c912446215f79c44fc7e62373d3ab06c7b60261dc27d97425fb988a6ff0f75b82e476926f12d2a198a307bdb5	10706866
118	holdable resends	2027-01-08 17:55:26.078072+00	t	\\x659544b920272fdf5fcf4b0b06dd5bef28eb1f6be3f4c843fda6659cdd6d820011a015227eb861cb6234b8bb9464e910	4235582
119	failing channels	2027-01-08 17:55:26.078072+00	t	\\x280b9e51ba9a8fddf70d7b9fa6eb8a37fe2b80b29a3d263509dcdd99cfdfcd88e6727f0d8deedcc1fa5df2f5e5cac831	4933801
120	acknowledged incidents	2027-01-08 17:55:26.078072+00	t	\\x4ecfe42bd9ab32194d4f00399402109444f77fbf8da487a3c61a113d56f018d6ecfe0ff3d90037c4feddbf744a1f9a1f	3562300
121	postponed messages	2027-01-08 17:55:26.078072+00	t	\\xde5dc82fd05dd94de917a4695dcc24c260efa8657b7eba61c1f9a549af05a263f55ba738ca7c4a096ef1434c3728a4c4	7640978
122	failing logins	2027-01-08 17:55:26.078072+00	t	\\xbdf4d4fd2e7cf88ae43fff388c30461f0b781fb4a43310dc92c19b9e2d878dff0da55ec4f6a7805b4961113661af58aa	1292934
123	gap resends	2027-01-08 17:55:26.078072+00	t	\\x123afcd0797a027f7e9f5d500375134726174065258dd275815addc754637c7211736b7109cd2a8884cf21701d7b9392	10312487
124	cheaper quotas	2027-01-08 17:55:26.078072+00	t	\\xc8c745b086a1108edb60467d104be8c634378e1df2c513f32fcfa85646e60ebcbd1e21bc42ce62a8ef6a57d76ba8754f	8667452
\.


--
-- Data for Name: opt_in; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.opt_in (kind, category, recipient, provider, happened_at) FROM stdin;
\.


--
-- Data for Name: orphaned_marker; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.orphaned_marker (name) FROM stdin;
\.


--
-- Data for Name: outbox_relay; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_relay (outbox, process, scope, eligible_since, seen_at, poll_seconds, waiting, oldest_seconds, is_restricted, error, failing_since) FROM stdin;
\.


--
-- Data for Name: pause; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.pause (part, name, since, until, paused_by, reason, ended_at, ended_by, ended_for) FROM stdin;
channel	alarms	2027-01-08 17:55:35.982947+00	\N	test	made up	\N	\N	\N
channel	teams	2027-01-08 17:55:36.462865+00	\N	test	made up	\N	\N	\N
channel	orders	2027-01-08 17:57:07.169284+00	\N	test	made up	\N	\N	\N
channel	paced	2027-01-08 17:57:08.980856+00	\N	test	made up	\N	\N	\N
\.


--
-- Data for Name: pinned_resend; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.pinned_resend (notification_id) FROM stdin;
\.


--
-- Data for Name: process; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.process (id, host, pid, version, roles, started_at, seen_at, stopped_at, lost_claims, schema_version, tzdata_version, forwarded_at, tasks, failing_logins) FROM stdin;
2b14c967-d497	host-1	22776	0.10.0 (92026ec0fe)	worker,resolver,receipts,intake,outbox,events,console	2027-01-08 17:55:29.482268+00	2027-01-08 17:55:39.525674+00	\N	1	124	2026f	\N	{erasure_backlog(),expired_content(codes=3600s),expired_counters(),expired_parked(codes),overtaken_parked(codes=false),repeated_messages()}	{}
e09a15ed-a811	host-1	24661	0.10.0 (92026ec0fe)	worker,resolver,receipts,intake,outbox,events,console	2027-01-08 17:55:41.744298+00	2027-01-08 17:57:28.076927+00	2027-01-08 17:57:28.076927+00	0	124	2026f	\N	{erasure_backlog(),expired_content(codes=3600s),expired_counters(),expired_parked(codes),overtaken_parked(codes=false),repeated_messages()}	{}
\.


--
-- Data for Name: process_scope; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.process_scope (process, channel, provider, scope, last_used) FROM stdin;
2b14c967-d497	offers	gateway	no reference	2027-01-08 17:55:29.392473+00
2b14c967-d497	paced	picky	no reference	2027-01-08 17:55:29.392473+00
2b14c967-d497	codes	gateway	no reference	2027-01-08 17:55:29.392473+00
2b14c967-d497	alarms	gateway	no reference	2027-01-08 17:55:29.392473+00
2b14c967-d497	teams	mailer	no reference	2027-01-08 17:55:29.392473+00
2b14c967-d497	orders	flaky	no reference	2027-01-08 17:55:29.392473+00
e09a15ed-a811	alarms	gateway	no reference	2027-01-08 17:56:14.765513+00
e09a15ed-a811	codes	gateway	no reference	2027-01-08 17:56:14.765513+00
e09a15ed-a811	offers	gateway	no reference	2027-01-08 17:56:14.765513+00
e09a15ed-a811	orders	flaky	no reference	2027-01-08 17:56:14.765513+00
e09a15ed-a811	paced	picky	no reference	2027-01-08 17:56:14.765513+00
e09a15ed-a811	teams	mailer	no reference	2027-01-08 17:56:14.765513+00
\.


--
-- Data for Name: provider_limit; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.provider_limit (name, rate, step, peak, congested, adjusted_at, sampled_from, requests, throttled, served, throttled_at, served_at, paused_until, tested_rate) FROM stdin;
\.


--
-- Data for Name: provider_message; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.provider_message (provider_id, notification_id, at) FROM stdin;
\.


--
-- Data for Name: provider_pace; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.provider_pace (provider, free_at) FROM stdin;
paced/channel	2027-01-08 17:57:09.219828+00
\.


--
-- Data for Name: provider_request; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.provider_request (notification_id, sends, provider, send_key, requested_at, ended_at, outcome, provider_id, delivery, delivery_at, error_code, cause, recorded_at, channel, resend_reason, attempt, due_at, blames_account, expects_receipt, wait, waiting_since, absent_at, resent_absent_at) FROM stdin;
01f2a1b0-e8c7-87fe-83bc-3c2d61110001	1	flaky	01f2a1b0-e8c7-87fe-83bc-3c2d61110001	2027-01-08 17:57:01.166043+00	2027-01-08 17:57:01.195745+00	unknown	\N	\N	\N	\N	\N	2027-01-08 17:57:06.241752+00	\N	\N	0	\N	\N	\N	\N	\N	\N	\N
\.


--
-- Data for Name: prune_schedule; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.prune_schedule (started_at, finished_at) FROM stdin;
\.


--
-- Data for Name: quarantine; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.quarantine (id, queue, reason, detail, body, body_size, body_sha256, message_id, content_type, event_source, event_id, occurred_at, digest, first_at, last_at, seen, state, person) FROM stdin;
\.


--
-- Data for Name: quarantine_history; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.quarantine_history (id, quarantine_id, at, actor, event, detail) FROM stdin;
\.


--
-- Data for Name: quarantine_kept; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.quarantine_kept (queue, reason, bytes, counted_at) FROM stdin;
\.


--
-- Data for Name: quarantined_event; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.quarantined_event (queue, digest, reason, routing_key, attributes, recipients, headers) FROM stdin;
\.


--
-- Data for Name: quarantined_key; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.quarantined_key (notification_id, channel, queue, digest, reason, event_id) FROM stdin;
\.


--
-- Data for Name: queue_inspection; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.queue_inspection (queue, deliveries, last_id, inspected_at) FROM stdin;
\.


--
-- Data for Name: receipt; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.receipt (id, notification_id, provider, provider_id, delivery, opted_out, at, said, received_at, look_at) FROM stdin;
\.


--
-- Data for Name: receipt_cause; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.receipt_cause (provider, message, cause, received_at, blames_account) FROM stdin;
\.


--
-- Data for Name: receipt_code; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.receipt_code (notification_id, provider, delivery, opted_out, result, at) FROM stdin;
\.


--
-- Data for Name: receipt_error; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.receipt_error (provider, message, delivery, code, received_at) FROM stdin;
\.


--
-- Data for Name: receipt_uptime; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.receipt_uptime (provider, since, until, last_receipt_at) FROM stdin;
\.


--
-- Data for Name: recent_text; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.recent_text (channel, hash, notification_id, until, due_at, is_replaced, awaited_by) FROM stdin;
\.


--
-- Data for Name: recipient_event; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.recipient_event (id, destination, event_id, type, at, recipient, data) FROM stdin;
\.


--
-- Data for Name: recipient_message; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.recipient_message (notification_id, channel, recipient, asked_at, diverted_to, diverted_after, is_time_known, counts_as_rescue) FROM stdin;
b39d7c3a-2d96-8d14-9a6c-355d98380001	codes	\\xe0e5282a8a67a2b99b1e7aa716c7e711f63ab5d240482b4927f398d0b7ced5f3	2027-01-08 17:55:34.801008+00	\N	\N	t	\N
\.


--
-- Data for Name: recipient_quota; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.recipient_quota (channel, recipient, ids, times, until) FROM stdin;
codes	\\xe0e5282a8a67a2b99b1e7aa716c7e711f63ab5d240482b4927f398d0b7ced5f3	{b39d7c3a-2d96-8d14-9a6c-355d98380001}	{"2027-01-08 17:55:34.870791+00"}	2027-01-08 18:55:34.870791+00
offers	\\xd635a8ff19e465a4eb37c0e4270279d5a3100617dcdc5251ccc0f36203845e5f	{24243495-44c7-8799-b1c5-014e6dd20001}	{"2027-01-08 17:55:40.653457+00"}	2027-01-09 17:55:40.653457+00
paced	\\x40234d49911d39d184dd3dd519a8ea552c0ef5cbe0d24e542f358709422975ab	{1178a511-e9aa-8093-8cb9-739524890001}	{"2027-01-08 17:57:07.240568+00"}	2027-01-09 17:57:07.240568+00
paced	\\xe3b6f70463c25f9f246a3213835b0331006ea16e34b8c718f4fff769944bab53	{f2493409-f1ac-879c-bf47-216d230d0001}	{"2027-01-08 17:57:08.196515+00"}	2027-01-09 17:57:08.196515+00
\.


--
-- Data for Name: reconcile_cause; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.reconcile_cause (run, identity, cause) FROM stdin;
\.


--
-- Data for Name: reconcile_record; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.reconcile_record (run, identity, "position", has_id, is_rejected, reference, owner, recipient, content, sender, at, delivery, delivery_at, error_code, opted_out_at, segments, cost_micros, currency) FROM stdin;
\.


--
-- Data for Name: reconcile_row; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.reconcile_row (run, notification_id, "position", provider_id) FROM stdin;
\.


--
-- Data for Name: reconcile_run; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.reconcile_run (id, provider, name, owner, lease_ends, started_at, checkpoint) FROM stdin;
\.


--
-- Data for Name: reconciliation; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.reconciliation (id, provider, is_continuous, finished_at, scan_from, report, discrepancies_from, discrepancies_until) FROM stdin;
\.


--
-- Data for Name: reconciliation_finding; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.reconciliation_finding (reconciliation_id, number, kind, notification_id, finding) FROM stdin;
\.


--
-- Data for Name: recovery_wait; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.recovery_wait (notification_id, attempt, checks, spares, delay, deadline, has_resend, awaits_api, api_up_since, can_be_held, is_paused) FROM stdin;
01f2a1b0-e8c7-87fe-83bc-3c2d61110001	5	0	{}	00:01:00	2027-01-08 17:59:01.460292+00	t	t	\N	t	f
\.


--
-- Data for Name: refusal; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.refusal (notification_id, provider, signature, names_account, first_at, last_at, strikes, accepted_at) FROM stdin;
\.


--
-- Data for Name: refusal_run; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.refusal_run (provider, signature, started_at, last_at) FROM stdin;
\.


--
-- Data for Name: refused_event; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.refused_event (id, notification_id, event_id, routing_key, at, body, tries, due_at) FROM stdin;
\.


--
-- Data for Name: rejected_receipts; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.rejected_receipts (provider, requests, last_at) FROM stdin;
\.


--
-- Data for Name: request_form; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.request_form (channel, provider, hash, form, last_used) FROM stdin;
teams	mailer	\\x3f1b03e49b76096394d76d0de78edbf5fa6b4097b5a46e99ec30c84beedc2a8f	{"from":"shop@example.org","provider":{"kind":"http","send":{"json":{"reference":"{{ send_key }}","subject":"{{ subject }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24793/mailer"}}}	2027-01-08 17:56:14.765513+00
codes	gateway	\\xe0f113d4cf409d528b852c1cf6a24b8dd4be19bb46f57402e63ede202d14c7a8	{"from":null,"provider":{"kind":"http","send":{"json":{"reference":"{{ send_key }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24793/gateway"}}}	2027-01-08 17:56:14.765513+00
offers	gateway	\\xe0f113d4cf409d528b852c1cf6a24b8dd4be19bb46f57402e63ede202d14c7a8	{"from":null,"provider":{"kind":"http","send":{"json":{"reference":"{{ send_key }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24793/gateway"}}}	2027-01-08 17:56:14.765513+00
paced	picky	\\x8905589c1101373609fb46662ac8a240648d54f16f1d3a1a1cfb57e602b8e103	{"from":null,"provider":{"kind":"http","send":{"json":{"reference":"{{ send_key }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24793/picky"}}}	2027-01-08 17:56:14.765513+00
alarms	gateway	\\xe0f113d4cf409d528b852c1cf6a24b8dd4be19bb46f57402e63ede202d14c7a8	{"from":null,"provider":{"kind":"http","send":{"json":{"reference":"{{ send_key }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24793/gateway"}}}	2027-01-08 17:56:14.765513+00
orders	flaky	\\xc02d659d9d140407d92f22bf881ba70bfa4297d60359550b4e022cd4d134fe4d	{"from":null,"provider":{"kind":"http","send":{"json":{"reference":"{{ send_key }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24793/flaky"}}}	2027-01-08 17:56:14.765513+00
\.


--
-- Data for Name: request_scope; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.request_scope (notification_id, generation, last_request_at, scope, absence_hold, absence_record, absence_checked_at, absence_waits_until, replacement_search_from) FROM stdin;
24243495-44c7-8799-b1c5-014e6dd20001	1	2027-01-08 17:56:03.639655+00	no reference	\N	\N	\N	\N	\N
dab0b6ba-4c83-87fb-a259-50fcd4cc0001	1	2027-01-08 17:57:08.609857+00	no reference	\N	\N	\N	\N	\N
01f2a1b0-e8c7-87fe-83bc-3c2d61110001	1	2027-01-08 17:57:06.461523+00	no reference	\N	\N	\N	\N	\N
\.


--
-- Data for Name: reschedule; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.reschedule (notification_id, as_of, said, first_at) FROM stdin;
\.


--
-- Data for Name: resending_channel; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.resending_channel (channel, undelivered_since, late_since, has_spare) FROM stdin;
\.


--
-- Data for Name: resent_message; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.resent_message (notification_id, provider_id) FROM stdin;
\.


--
-- Data for Name: resolver_progress; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.resolver_progress (provider, checked, seconds, updated_at, listed_due_by, lookups_held_until, absence_listed_at, absence_paused_until) FROM stdin;
\.


--
-- Data for Name: route_profile; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.route_profile (provider, destination, record, updated_at) FROM stdin;
\.


--
-- Data for Name: sent_again; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.sent_again (notification_id, generation, at) FROM stdin;
\.


--
-- Data for Name: silent_channel; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.silent_channel (channel, detected_at, usual, threshold) FROM stdin;
\.


--
-- Data for Name: stats_change; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_change (notification_id, "position", accepted_at, provider, phone_prefix, attempt, phase, claim, send_at, last_request_at, settled_at, delivery, delivery_at) FROM stdin;
\.


--
-- Data for Name: stats_destination; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_destination (name, since, until) FROM stdin;
\.


--
-- Data for Name: stats_resend; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_resend (notification_id, accepted_requests) FROM stdin;
\.


--
-- Data for Name: stats_rollup; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_rollup (seconds, detail, at, channel, provider, country, error, status, count, segments, time_to_send) FROM stdin;
60	0	2027-01-08 17:55:00+00	codes	gateway			accepted	1	0	\\x
60	0	2027-01-08 17:55:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
60	0	2027-01-08 17:55:00+00	codes	gateway			sent	1	1	\\x1f00000001
60	0	2027-01-08 17:55:00+00	alarms	gateway			sent	1	1	\\x1300000001
60	1	2027-01-08 17:55:00+00	codes	gateway	GB		sent	1	1	\\x1f00000001
60	1	2027-01-08 17:55:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
60	1	2027-01-08 17:55:00+00	alarms	gateway	GB		sent	1	1	\\x1300000001
60	1	2027-01-08 17:55:00+00	codes	gateway	GB		accepted	1	0	\\x
60	2	2027-01-08 17:55:00+00	codes	gateway			accepted	1	0	\\x
60	2	2027-01-08 17:55:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
60	2	2027-01-08 17:55:00+00	alarms	gateway			sent	1	1	\\x1300000001
60	2	2027-01-08 17:55:00+00	codes	gateway			sent	1	1	\\x1f00000001
60	3	2027-01-08 17:55:00+00	alarms	gateway	GB		sent	1	1	\\x1300000001
60	3	2027-01-08 17:55:00+00	codes	gateway	GB		accepted	1	0	\\x
60	3	2027-01-08 17:55:00+00	codes	gateway	GB		sent	1	1	\\x1f00000001
60	3	2027-01-08 17:55:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
3600	0	2027-01-08 17:00:00+00	codes	gateway			accepted	1	0	\\x
3600	0	2027-01-08 17:00:00+00	codes	gateway			sent	1	1	\\x1f00000001
3600	0	2027-01-08 17:00:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
3600	0	2027-01-08 17:00:00+00	alarms	gateway			sent	1	1	\\x1300000001
3600	1	2027-01-08 17:00:00+00	codes	gateway	GB		accepted	1	0	\\x
3600	1	2027-01-08 17:00:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
3600	1	2027-01-08 17:00:00+00	alarms	gateway	GB		sent	1	1	\\x1300000001
3600	1	2027-01-08 17:00:00+00	codes	gateway	GB		sent	1	1	\\x1f00000001
3600	2	2027-01-08 17:00:00+00	codes	gateway			accepted	1	0	\\x
3600	2	2027-01-08 17:00:00+00	alarms	gateway			sent	1	1	\\x1300000001
3600	2	2027-01-08 17:00:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
3600	2	2027-01-08 17:00:00+00	codes	gateway			sent	1	1	\\x1f00000001
3600	3	2027-01-08 17:00:00+00	codes	gateway	GB		accepted	1	0	\\x
3600	3	2027-01-08 17:00:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
3600	3	2027-01-08 17:00:00+00	codes	gateway	GB		sent	1	1	\\x1f00000001
3600	3	2027-01-08 17:00:00+00	alarms	gateway	GB		sent	1	1	\\x1300000001
86400	0	2027-01-08 00:00:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
86400	0	2027-01-08 00:00:00+00	codes	gateway			accepted	1	0	\\x
86400	0	2027-01-08 00:00:00+00	codes	gateway			sent	1	1	\\x1f00000001
86400	0	2027-01-08 00:00:00+00	alarms	gateway			sent	1	1	\\x1300000001
86400	1	2027-01-08 00:00:00+00	alarms	gateway	GB		sent	1	1	\\x1300000001
86400	1	2027-01-08 00:00:00+00	codes	gateway	GB		accepted	1	0	\\x
86400	1	2027-01-08 00:00:00+00	codes	gateway	GB		sent	1	1	\\x1f00000001
86400	1	2027-01-08 00:00:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
86400	2	2027-01-08 00:00:00+00	codes	gateway			sent	1	1	\\x1f00000001
86400	2	2027-01-08 00:00:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
86400	2	2027-01-08 00:00:00+00	codes	gateway			accepted	1	0	\\x
86400	2	2027-01-08 00:00:00+00	alarms	gateway			sent	1	1	\\x1300000001
86400	3	2027-01-08 00:00:00+00	codes	gateway	GB		sent	1	1	\\x1f00000001
86400	3	2027-01-08 00:00:00+00	teams	mailer			sent	2	0	\\x1d000000012100000001
86400	3	2027-01-08 00:00:00+00	codes	gateway	GB		accepted	1	0	\\x
86400	3	2027-01-08 00:00:00+00	alarms	gateway	GB		sent	1	1	\\x1300000001
60	2	2027-01-08 17:55:00+00	teams	mailer			accepted	4	0	\\x
60	3	2027-01-08 17:55:00+00	alarms	gateway	GB		accepted	2	0	\\x
60	2	2027-01-08 17:55:00+00	alarms	gateway			accepted	2	0	\\x
86400	2	2027-01-08 00:00:00+00	teams	mailer			accepted	4	0	\\x
86400	2	2027-01-08 00:00:00+00	alarms	gateway			accepted	2	0	\\x
3600	1	2027-01-08 17:00:00+00	alarms	gateway	GB		accepted	2	0	\\x
3600	0	2027-01-08 17:00:00+00	alarms	gateway			accepted	2	0	\\x
86400	0	2027-01-08 00:00:00+00	teams	mailer			accepted	4	0	\\x
3600	1	2027-01-08 17:00:00+00	teams	mailer			accepted	4	0	\\x
86400	1	2027-01-08 00:00:00+00	teams	mailer			accepted	4	0	\\x
86400	3	2027-01-08 00:00:00+00	teams	mailer			accepted	4	0	\\x
60	1	2027-01-08 17:55:00+00	teams	mailer			accepted	4	0	\\x
60	0	2027-01-08 17:55:00+00	teams	mailer			accepted	4	0	\\x
3600	2	2027-01-08 17:00:00+00	teams	mailer			accepted	4	0	\\x
3600	3	2027-01-08 17:00:00+00	teams	mailer			accepted	4	0	\\x
60	0	2027-01-08 17:55:00+00	alarms	gateway			accepted	2	0	\\x
3600	3	2027-01-08 17:00:00+00	alarms	gateway	GB		accepted	2	0	\\x
60	1	2027-01-08 17:55:00+00	alarms	gateway	GB		accepted	2	0	\\x
60	3	2027-01-08 17:55:00+00	teams	mailer			accepted	4	0	\\x
3600	0	2027-01-08 17:00:00+00	teams	mailer			accepted	4	0	\\x
3600	2	2027-01-08 17:00:00+00	alarms	gateway			accepted	2	0	\\x
86400	0	2027-01-08 00:00:00+00	alarms	gateway			accepted	2	0	\\x
86400	3	2027-01-08 00:00:00+00	alarms	gateway	GB		accepted	2	0	\\x
86400	1	2027-01-08 00:00:00+00	alarms	gateway	GB		accepted	2	0	\\x
60	0	2027-01-08 17:55:00+00	offers	gateway			accepted	1	0	\\x
60	1	2027-01-08 17:55:00+00	offers	gateway	GB		accepted	1	0	\\x
60	2	2027-01-08 17:55:00+00	offers	gateway			accepted	1	0	\\x
60	3	2027-01-08 17:55:00+00	offers	gateway	GB		accepted	1	0	\\x
3600	0	2027-01-08 17:00:00+00	offers	gateway			accepted	1	0	\\x
3600	1	2027-01-08 17:00:00+00	offers	gateway	GB		accepted	1	0	\\x
3600	2	2027-01-08 17:00:00+00	offers	gateway			accepted	1	0	\\x
3600	3	2027-01-08 17:00:00+00	offers	gateway	GB		accepted	1	0	\\x
86400	0	2027-01-08 00:00:00+00	offers	gateway			accepted	1	0	\\x
86400	1	2027-01-08 00:00:00+00	offers	gateway	GB		accepted	1	0	\\x
86400	2	2027-01-08 00:00:00+00	offers	gateway			accepted	1	0	\\x
86400	3	2027-01-08 00:00:00+00	offers	gateway	GB		accepted	1	0	\\x
60	1	2027-01-08 17:57:00+00	orders	flaky	GB		accepted	2	0	\\x
3600	2	2027-01-08 17:00:00+00	orders	flaky			accepted	2	0	\\x
60	0	2027-01-08 17:57:00+00	orders	flaky			accepted	2	0	\\x
3600	3	2027-01-08 17:00:00+00	orders	flaky	GB		accepted	2	0	\\x
60	3	2027-01-08 17:57:00+00	orders	flaky	GB		accepted	2	0	\\x
86400	1	2027-01-08 00:00:00+00	orders	flaky	GB		accepted	2	0	\\x
86400	0	2027-01-08 00:00:00+00	orders	flaky			accepted	2	0	\\x
60	2	2027-01-08 17:57:00+00	orders	flaky			accepted	2	0	\\x
86400	3	2027-01-08 00:00:00+00	orders	flaky	GB		accepted	2	0	\\x
3600	0	2027-01-08 17:00:00+00	orders	flaky			accepted	2	0	\\x
3600	1	2027-01-08 17:00:00+00	orders	flaky	GB		accepted	2	0	\\x
86400	2	2027-01-08 00:00:00+00	orders	flaky			accepted	2	0	\\x
60	0	2027-01-08 17:57:00+00	paced	picky			failed	2	0	\\x
60	1	2027-01-08 17:57:00+00	paced	picky	GB		failed	2	0	\\x
60	2	2027-01-08 17:57:00+00	paced	picky		http_400	accepted	2	0	\\x
60	2	2027-01-08 17:57:00+00	paced	picky		http_400	failed	2	0	\\x
60	3	2027-01-08 17:57:00+00	paced	picky	GB	http_400	failed	2	0	\\x
60	3	2027-01-08 17:57:00+00	paced	picky	GB	http_400	accepted	2	0	\\x
3600	0	2027-01-08 17:00:00+00	paced	picky			failed	2	0	\\x
3600	1	2027-01-08 17:00:00+00	paced	picky	GB		failed	2	0	\\x
3600	2	2027-01-08 17:00:00+00	paced	picky		http_400	accepted	2	0	\\x
3600	2	2027-01-08 17:00:00+00	paced	picky		http_400	failed	2	0	\\x
3600	3	2027-01-08 17:00:00+00	paced	picky	GB	http_400	accepted	2	0	\\x
3600	3	2027-01-08 17:00:00+00	paced	picky	GB	http_400	failed	2	0	\\x
86400	0	2027-01-08 00:00:00+00	paced	picky			failed	2	0	\\x
86400	1	2027-01-08 00:00:00+00	paced	picky	GB		failed	2	0	\\x
86400	2	2027-01-08 00:00:00+00	paced	picky		http_400	accepted	2	0	\\x
86400	2	2027-01-08 00:00:00+00	paced	picky		http_400	failed	2	0	\\x
86400	3	2027-01-08 00:00:00+00	paced	picky	GB	http_400	failed	2	0	\\x
86400	3	2027-01-08 00:00:00+00	paced	picky	GB	http_400	accepted	2	0	\\x
60	0	2027-01-08 17:57:00+00	orders	flaky			unconfirmed	1	0	\\x
60	1	2027-01-08 17:57:00+00	orders	flaky	GB		unconfirmed	1	0	\\x
60	2	2027-01-08 17:57:00+00	orders	flaky			unconfirmed	1	0	\\x
60	3	2027-01-08 17:57:00+00	orders	flaky	GB		unconfirmed	1	0	\\x
86400	0	2027-01-08 00:00:00+00	paced	picky			accepted	3	0	\\x
60	0	2027-01-08 17:57:00+00	paced	picky			accepted	3	0	\\x
60	1	2027-01-08 17:57:00+00	paced	picky	GB		accepted	3	0	\\x
3600	0	2027-01-08 17:00:00+00	paced	picky			accepted	3	0	\\x
3600	1	2027-01-08 17:00:00+00	paced	picky	GB		accepted	3	0	\\x
86400	1	2027-01-08 00:00:00+00	paced	picky	GB		accepted	3	0	\\x
3600	0	2027-01-08 17:00:00+00	orders	flaky			unconfirmed	1	0	\\x
3600	1	2027-01-08 17:00:00+00	orders	flaky	GB		unconfirmed	1	0	\\x
3600	2	2027-01-08 17:00:00+00	orders	flaky			unconfirmed	1	0	\\x
3600	3	2027-01-08 17:00:00+00	orders	flaky	GB		unconfirmed	1	0	\\x
86400	0	2027-01-08 00:00:00+00	orders	flaky			unconfirmed	1	0	\\x
86400	1	2027-01-08 00:00:00+00	orders	flaky	GB		unconfirmed	1	0	\\x
86400	2	2027-01-08 00:00:00+00	orders	flaky			unconfirmed	1	0	\\x
86400	3	2027-01-08 00:00:00+00	orders	flaky	GB		unconfirmed	1	0	\\x
60	2	2027-01-08 17:57:00+00	paced	picky			accepted	1	0	\\x
60	3	2027-01-08 17:57:00+00	paced	picky	GB		accepted	1	0	\\x
3600	2	2027-01-08 17:00:00+00	paced	picky			accepted	1	0	\\x
3600	3	2027-01-08 17:00:00+00	paced	picky	GB		accepted	1	0	\\x
86400	2	2027-01-08 00:00:00+00	paced	picky			accepted	1	0	\\x
86400	3	2027-01-08 00:00:00+00	paced	picky	GB		accepted	1	0	\\x
\.


--
-- Data for Name: stats_state; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_state (version, trigger_oid, counted_from, counted_until, frozen_before, missing_before, updated_at) FROM stdin;
dc18f2fa-90a0-4420-b913-a377e4fa30e7	28923	2027-01-08 17:55:29.911249+00	2027-01-08 17:57:23.316365+00	\N	\N	2027-01-08 17:57:54.344495+00
\.


--
-- Data for Name: stream; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stream (channel, name, seq, taken_by, taken_at, before, look_at) FROM stdin;
\.


--
-- Data for Name: suppression; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.suppression (kind, recipient, reason, told_by, detail, since) FROM stdin;
\.


--
-- Data for Name: suppression_cause; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.suppression_cause (kind, category, recipient, reason, told_by, detail, happened_at) FROM stdin;
\.


--
-- Data for Name: suppression_fit; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.suppression_fit (hash) FROM stdin;
\.


--
-- Data for Name: suppression_key; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.suppression_key (one, key, nonce) FROM stdin;
t	\\x52820e91b889112ea52c8e42f172db8212d059d863195527f2335bb4632af350b58adc10986cc7f9426052deab7b1aca	\\x31d50a0d75e84ed3b18cb946
\.


--
-- Data for Name: suppression_past; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.suppression_past (id, kind, recipient, reason, told_by, detail, since, until, removed_by, why, by_opt_in) FROM stdin;
\.


--
-- Data for Name: switchover; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.switchover (identity, heartbeat_at, noticed_at) FROM stdin;
\.


--
-- Data for Name: test_message; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.test_message (id, send_key, provider_id, sent_at) FROM stdin;
\.


--
-- Data for Name: unread_answer; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.unread_answer (id, notification_id, provider, sends, repeated, older_doubt, repeated_since, status, headers, body, at) FROM stdin;
\.


--
-- Data for Name: webhook_event; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.webhook_event (id, notification_id, event_id, at, body, tries, due_at, error) FROM stdin;
\.


--
-- Data for Name: without_form; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.without_form (notification_id, attempt, since) FROM stdin;
\.


--
-- Name: decision_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.decision_id_seq', 1, false);


--
-- Name: event_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.event_id_seq', 1, false);


--
-- Name: history_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.history_id_seq', 16, true);


--
-- Name: named_webhook_event_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.named_webhook_event_id_seq', 1, false);


--
-- Name: quarantine_history_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.quarantine_history_id_seq', 1, false);


--
-- Name: quarantine_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.quarantine_id_seq', 1, false);


--
-- Name: receipt_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.receipt_id_seq', 1, false);


--
-- Name: recipient_event_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.recipient_event_id_seq', 1, false);


--
-- Name: refused_event_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.refused_event_id_seq', 1, false);


--
-- Name: stats_change_position_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.stats_change_position_seq', 8, true);


--
-- Name: suppression_past_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.suppression_past_id_seq', 1, false);


--
-- Name: unread_answer_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.unread_answer_id_seq', 1, false);


--
-- Name: webhook_event_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.webhook_event_id_seq', 1, false);


--
-- Name: account_refusal account_refusal_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.account_refusal
    ADD CONSTRAINT account_refusal_pkey PRIMARY KEY (provider);


--
-- Name: budget_charge budget_charge_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.budget_charge
    ADD CONSTRAINT budget_charge_pkey PRIMARY KEY (notification_id, sends);


--
-- Name: budget_usage budget_usage_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.budget_usage
    ADD CONSTRAINT budget_usage_pkey PRIMARY KEY (channel, period_seconds);


--
-- Name: bulk_action bulk_action_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.bulk_action
    ADD CONSTRAINT bulk_action_pkey PRIMARY KEY (id);


--
-- Name: category_suppression category_suppression_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.category_suppression
    ADD CONSTRAINT category_suppression_pkey PRIMARY KEY (recipient, kind, category);


--
-- Name: claim_batch claim_batch_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.claim_batch
    ADD CONSTRAINT claim_batch_pkey PRIMARY KEY (token);


--
-- Name: closed_provider closed_provider_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.closed_provider
    ADD CONSTRAINT closed_provider_pkey PRIMARY KEY (provider);


--
-- Name: content_cursor content_cursor_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.content_cursor
    ADD CONSTRAINT content_cursor_pkey PRIMARY KEY (channel, is_sweep);


--
-- Name: content_expiry content_expiry_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.content_expiry
    ADD CONSTRAINT content_expiry_pkey PRIMARY KEY (notification_id);


--
-- Name: entry entry_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.entry
    ADD CONSTRAINT entry_pkey PRIMARY KEY (id);


--
-- Name: erasure_backlog erasure_backlog_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.erasure_backlog
    ADD CONSTRAINT erasure_backlog_pkey PRIMARY KEY (notification_id);


--
-- Name: failed_request failed_request_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.failed_request
    ADD CONSTRAINT failed_request_pkey PRIMARY KEY (notification_id);


--
-- Name: failing_provider failing_provider_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.failing_provider
    ADD CONSTRAINT failing_provider_pkey PRIMARY KEY (provider);


--
-- Name: failing_route failing_route_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.failing_route
    ADD CONSTRAINT failing_route_pkey PRIMARY KEY (channel, provider, country);


--
-- Name: forgotten forgotten_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.forgotten
    ADD CONSTRAINT forgotten_pkey PRIMARY KEY (one_row);


--
-- Name: gap_row gap_row_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.gap_row
    ADD CONSTRAINT gap_row_pkey PRIMARY KEY (notification_id);


--
-- Name: history history_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.history
    ADD CONSTRAINT history_pkey PRIMARY KEY (id);


--
-- Name: history_repeat history_repeat_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.history_repeat
    ADD CONSTRAINT history_repeat_pkey PRIMARY KEY (notification_id, history_id);


--
-- Name: inbound_text inbound_text_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.inbound_text
    ADD CONSTRAINT inbound_text_pkey PRIMARY KEY (id);


--
-- Name: last_acceptance last_acceptance_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.last_acceptance
    ADD CONSTRAINT last_acceptance_pkey PRIMARY KEY (provider);


--
-- Name: lookup_failure lookup_failure_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.lookup_failure
    ADD CONSTRAINT lookup_failure_pkey PRIMARY KEY (provider, notification_id);


--
-- Name: missing_control missing_control_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.missing_control
    ADD CONSTRAINT missing_control_pkey PRIMARY KEY (provider);


--
-- Name: opt_in opt_in_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.opt_in
    ADD CONSTRAINT opt_in_pkey PRIMARY KEY (recipient, kind, category, provider);


--
-- Name: pinned_resend pinned_resend_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.pinned_resend
    ADD CONSTRAINT pinned_resend_pkey PRIMARY KEY (notification_id);


--
-- Name: process_scope process_scope_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.process_scope
    ADD CONSTRAINT process_scope_pkey PRIMARY KEY (process, channel, provider);


--
-- Name: provider_limit provider_limit_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.provider_limit
    ADD CONSTRAINT provider_limit_pkey PRIMARY KEY (name);


--
-- Name: provider_pace provider_pace_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.provider_pace
    ADD CONSTRAINT provider_pace_pkey PRIMARY KEY (provider);


--
-- Name: provider_request provider_request_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.provider_request
    ADD CONSTRAINT provider_request_pkey PRIMARY KEY (notification_id, sends);


--
-- Name: quarantine_history quarantine_history_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.quarantine_history
    ADD CONSTRAINT quarantine_history_pkey PRIMARY KEY (id);


--
-- Name: quarantine_kept quarantine_kept_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.quarantine_kept
    ADD CONSTRAINT quarantine_kept_pkey PRIMARY KEY (queue, reason);


--
-- Name: quarantine quarantine_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.quarantine
    ADD CONSTRAINT quarantine_pkey PRIMARY KEY (id);


--
-- Name: quarantine quarantine_queue_digest_reason_key; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.quarantine
    ADD CONSTRAINT quarantine_queue_digest_reason_key UNIQUE (queue, digest, reason);


--
-- Name: queue_inspection queue_inspection_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.queue_inspection
    ADD CONSTRAINT queue_inspection_pkey PRIMARY KEY (queue);


--
-- Name: receipt receipt_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.receipt
    ADD CONSTRAINT receipt_pkey PRIMARY KEY (id);


--
-- Name: recent_text recent_text_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.recent_text
    ADD CONSTRAINT recent_text_pkey PRIMARY KEY (channel, hash);


--
-- Name: recipient_quota recipient_quota_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.recipient_quota
    ADD CONSTRAINT recipient_quota_pkey PRIMARY KEY (channel, recipient);


--
-- Name: reconcile_cause reconcile_cause_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.reconcile_cause
    ADD CONSTRAINT reconcile_cause_pkey PRIMARY KEY (run, identity, cause);


--
-- Name: reconcile_record reconcile_record_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.reconcile_record
    ADD CONSTRAINT reconcile_record_pkey PRIMARY KEY (identity, run);


--
-- Name: reconcile_row reconcile_row_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.reconcile_row
    ADD CONSTRAINT reconcile_row_pkey PRIMARY KEY (run, "position", notification_id);


--
-- Name: reconcile_run reconcile_run_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.reconcile_run
    ADD CONSTRAINT reconcile_run_pkey PRIMARY KEY (id);


--
-- Name: reconciliation_finding reconciliation_finding_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.reconciliation_finding
    ADD CONSTRAINT reconciliation_finding_pkey PRIMARY KEY (reconciliation_id, number);


--
-- Name: reconciliation reconciliation_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.reconciliation
    ADD CONSTRAINT reconciliation_pkey PRIMARY KEY (id);


--
-- Name: recovery_wait recovery_wait_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.recovery_wait
    ADD CONSTRAINT recovery_wait_pkey PRIMARY KEY (notification_id);


--
-- Name: refusal refusal_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.refusal
    ADD CONSTRAINT refusal_pkey PRIMARY KEY (notification_id, provider);


--
-- Name: refusal_run refusal_run_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.refusal_run
    ADD CONSTRAINT refusal_run_pkey PRIMARY KEY (provider, signature);


--
-- Name: request_form request_form_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.request_form
    ADD CONSTRAINT request_form_pkey PRIMARY KEY (channel, provider, hash);


--
-- Name: request_scope request_scope_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.request_scope
    ADD CONSTRAINT request_scope_pkey PRIMARY KEY (notification_id, generation);


--
-- Name: reschedule reschedule_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.reschedule
    ADD CONSTRAINT reschedule_pkey PRIMARY KEY (notification_id);


--
-- Name: resent_message resent_message_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.resent_message
    ADD CONSTRAINT resent_message_pkey PRIMARY KEY (notification_id, provider_id);


--
-- Name: resolver_progress resolver_progress_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.resolver_progress
    ADD CONSTRAINT resolver_progress_pkey PRIMARY KEY (provider);


--
-- Name: route_profile route_profile_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.route_profile
    ADD CONSTRAINT route_profile_pkey PRIMARY KEY (provider, destination);


--
-- Name: entry row_is_sound; Type: CHECK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE public.entry
    ADD CONSTRAINT row_is_sound CHECK (public.entry_is_sound(entry.*)) NOT VALID;


--
-- Name: sent_again sent_again_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.sent_again
    ADD CONSTRAINT sent_again_pkey PRIMARY KEY (notification_id);


--
-- Name: stream stream_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.stream
    ADD CONSTRAINT stream_pkey PRIMARY KEY (name, channel);


--
-- Name: suppression_cause suppression_cause_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.suppression_cause
    ADD CONSTRAINT suppression_cause_pkey PRIMARY KEY (recipient, kind, category, told_by, reason);


--
-- Name: suppression_key suppression_key_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.suppression_key
    ADD CONSTRAINT suppression_key_pkey PRIMARY KEY (one);


--
-- Name: suppression_past suppression_past_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.suppression_past
    ADD CONSTRAINT suppression_past_pkey PRIMARY KEY (id);


--
-- Name: suppression suppression_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.suppression
    ADD CONSTRAINT suppression_pkey PRIMARY KEY (recipient, kind);


--
-- Name: test_message test_message_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.test_message
    ADD CONSTRAINT test_message_pkey PRIMARY KEY (id);


--
-- Name: unread_answer unread_answer_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.unread_answer
    ADD CONSTRAINT unread_answer_pkey PRIMARY KEY (id);


--
-- Name: without_form without_form_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.without_form
    ADD CONSTRAINT without_form_pkey PRIMARY KEY (notification_id);


--
-- Name: acceptance_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX acceptance_at ON public.acceptance USING btree (at);


--
-- Name: acceptance_token; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX acceptance_token ON public.acceptance USING btree (token);


--
-- Name: attachment_file_sha256; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX attachment_file_sha256 ON public.attachment_file USING btree (sha256);


--
-- Name: attachment_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX attachment_of_notification ON public.attachment USING btree (notification_id);


--
-- Name: attachment_sha256; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX attachment_sha256 ON public.attachment USING btree (sha256);


--
-- Name: budget_charge_until; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX budget_charge_until ON public.budget_charge USING btree (until);


--
-- Name: channel_minute_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX channel_minute_at ON public.channel_minute USING btree (at);


--
-- Name: claim_batch_lease; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX claim_batch_lease ON public.claim_batch USING btree (lease_ends);


--
-- Name: content_expiry_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX content_expiry_due ON public.content_expiry USING btree (channel, check_from);


--
-- Name: decided_place; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX decided_place ON public.decided USING btree (decision_id, place);


--
-- Name: decision_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX decision_id ON public.decision USING btree (id);


--
-- Name: entry_accepted; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX entry_accepted ON public.entry USING btree (accepted_at);


--
-- Name: entry_line; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX entry_line ON public.entry USING btree (channel, stream, seq) WHERE (waits_since IS NOT NULL);


--
-- Name: entry_open; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX entry_open ON public.entry USING btree (channel, due_at) WHERE (due_at IS NOT NULL);


--
-- Name: entry_own_sender; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX entry_own_sender ON public.entry USING btree (recipient) WHERE (starts_with(recipient, '+'::text) AND (POSITION(('\x66726f6d223a22'::bytea) IN (content)) > 0));


--
-- Name: entry_parked; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX entry_parked ON public.entry USING btree (parked_at) WHERE (parked_at IS NOT NULL);


--
-- Name: entry_phase; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX entry_phase ON public.entry USING btree (phase, accepted_at) WHERE (phase <> ALL (ARRAY['sending'::public.phase, 'parked'::public.phase, 'sent'::public.phase]));


--
-- Name: entry_tried; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX entry_tried ON public.entry USING btree (channel, due_at) WHERE ((due_at IS NOT NULL) AND (attempt > 0));


--
-- Name: entry_unsent; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX entry_unsent ON public.entry USING btree (phase, settled_at) WHERE ((settled_at IS NOT NULL) AND (phase <> 'sent'::public.phase));


--
-- Name: error_detail_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX error_detail_of_notification ON public.error_detail USING btree (notification_id);


--
-- Name: event_waiting; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX event_waiting ON public.event USING btree (destination, id);


--
-- Name: failed_request_of_channel; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX failed_request_of_channel ON public.failed_request USING btree (channel, first_at);


--
-- Name: finding_change_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX finding_change_at ON public.finding_change USING btree (at);


--
-- Name: finding_change_finding; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX finding_change_finding ON public.finding_change USING btree (finding_id, at);


--
-- Name: finding_change_unposted; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX finding_change_unposted ON public.finding_change USING btree (at) WHERE (alert_due_at IS NOT NULL);


--
-- Name: finding_ended; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX finding_ended ON public.finding USING btree (ended_at);


--
-- Name: finding_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX finding_id ON public.finding USING btree (id);


--
-- Name: history_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX history_of_notification ON public.history USING btree (notification_id, id);


--
-- Name: history_of_quarantined; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX history_of_quarantined ON public.quarantine_history USING btree (quarantine_id, id);


--
-- Name: history_person; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX history_person ON public.history USING btree (id) WHERE (event = 'person'::text);


--
-- Name: history_receipt; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX history_receipt ON public.history USING btree (at) WHERE (event = 'receipt'::text);


--
-- Name: incident_changed; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX incident_changed ON public.incident USING btree (changed_at);


--
-- Name: incident_ended; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX incident_ended ON public.incident USING btree (ended_at);


--
-- Name: incident_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX incident_id ON public.incident USING btree (id);


--
-- Name: lost_claim_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX lost_claim_at ON public.lost_claim USING btree (at);


--
-- Name: lost_claim_of_process; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX lost_claim_of_process ON public.lost_claim USING btree (process);


--
-- Name: message_copy_key; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX message_copy_key ON public.message_copy USING btree (message_key);


--
-- Name: message_copy_of_message; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX message_copy_of_message ON public.message_copy USING btree (message_id, list_key);


--
-- Name: message_copy_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX message_copy_of_notification ON public.message_copy USING btree (notification_id);


--
-- Name: message_copy_shown; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX message_copy_shown ON public.message_copy USING gin (shown) WHERE (shown IS NOT NULL);


--
-- Name: message_copy_shown_key; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX message_copy_shown_key ON public.message_copy USING btree (list_key) WHERE (shown IS NOT NULL);


--
-- Name: message_copy_stored; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX message_copy_stored ON public.message_copy USING btree (stored_at);


--
-- Name: named_webhook_event_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX named_webhook_event_due ON public.named_webhook_event USING btree (destination, due_at);


--
-- Name: named_webhook_event_new; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX named_webhook_event_new ON public.named_webhook_event USING btree (destination, id) WHERE ((tries = 0) AND (error IS NULL));


--
-- Name: named_webhook_event_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX named_webhook_event_of_notification ON public.named_webhook_event USING btree (notification_id, destination, id);


--
-- Name: provider_message_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX provider_message_at ON public.provider_message USING btree (at);


--
-- Name: provider_message_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX provider_message_id ON public.provider_message USING btree (provider_id);


--
-- Name: provider_request_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX provider_request_due ON public.provider_request USING btree (channel, due_at) WHERE (due_at IS NOT NULL);


--
-- Name: provider_request_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX provider_request_id ON public.provider_request USING btree (provider_id) WHERE (provider_id IS NOT NULL);


--
-- Name: provider_request_recorded; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX provider_request_recorded ON public.provider_request USING btree (recorded_at);


--
-- Name: provider_request_unreported; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX provider_request_unreported ON public.provider_request USING btree (provider, requested_at) WHERE ((resend_reason = 'late'::text) AND expects_receipt AND (delivery IS NULL));


--
-- Name: quarantined_event_of_message; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX quarantined_event_of_message ON public.quarantined_event USING btree (digest);


--
-- Name: quarantined_key_of_message; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX quarantined_key_of_message ON public.quarantined_key USING btree (digest);


--
-- Name: quarantined_key_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX quarantined_key_of_notification ON public.quarantined_key USING btree (notification_id);


--
-- Name: receipt_cause_of_message; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX receipt_cause_of_message ON public.receipt_cause USING btree (message);


--
-- Name: receipt_code_delivery; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX receipt_code_delivery ON public.receipt_code USING btree (delivery, at);


--
-- Name: receipt_code_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX receipt_code_of_notification ON public.receipt_code USING btree (notification_id);


--
-- Name: receipt_error_of_message; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX receipt_error_of_message ON public.receipt_error USING btree (message);


--
-- Name: receipt_look_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX receipt_look_at ON public.receipt USING btree (look_at) WHERE (look_at IS NOT NULL);


--
-- Name: receipt_received; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX receipt_received ON public.receipt USING brin (received_at);


--
-- Name: recent_text_until; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX recent_text_until ON public.recent_text USING btree (until);


--
-- Name: recipient_event_waiting; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX recipient_event_waiting ON public.recipient_event USING btree (destination, id);


--
-- Name: recipient_message_asked; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX recipient_message_asked ON public.recipient_message USING btree (asked_at);


--
-- Name: recipient_message_diverted; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX recipient_message_diverted ON public.recipient_message USING btree (notification_id) WHERE (diverted_to IS NOT NULL);


--
-- Name: recipient_message_of_recipient; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX recipient_message_of_recipient ON public.recipient_message USING btree (recipient, asked_at);


--
-- Name: recipient_message_rescue; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX recipient_message_rescue ON public.recipient_message USING btree (diverted_after) WHERE (diverted_after IS NOT NULL);


--
-- Name: recipient_quota_until; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX recipient_quota_until ON public.recipient_quota USING btree (until);


--
-- Name: reconcile_record_position; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX reconcile_record_position ON public.reconcile_record USING btree (run, "position");


--
-- Name: reconcile_row_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX reconcile_row_notification ON public.reconcile_row USING btree (uuid_send(notification_id));


--
-- Name: reconcile_row_provider_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX reconcile_row_provider_id ON public.reconcile_row USING btree (provider_id) WHERE (provider_id IS NOT NULL);


--
-- Name: refusal_accepted; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX refusal_accepted ON public.refusal USING btree (provider, signature, accepted_at) WHERE (accepted_at IS NOT NULL);


--
-- Name: refusal_recent; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX refusal_recent ON public.refusal USING btree (provider, signature, last_at);


--
-- Name: refused_event_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX refused_event_due ON public.refused_event USING btree (due_at, id);


--
-- Name: refused_event_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX refused_event_of_notification ON public.refused_event USING btree (notification_id, id);


--
-- Name: request_scope_waiting; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX request_scope_waiting ON public.request_scope USING btree (absence_waits_until) WHERE (absence_waits_until IS NOT NULL);


--
-- Name: reschedule_first_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX reschedule_first_at ON public.reschedule USING btree (first_at);


--
-- Name: resending_channel_name; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX resending_channel_name ON public.resending_channel USING btree (channel);


--
-- Name: resent_message_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX resent_message_id ON public.resent_message USING btree (provider_id);


--
-- Name: stats_change_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX stats_change_of_notification ON public.stats_change USING btree (notification_id);


--
-- Name: stats_destination_name; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX stats_destination_name ON public.stats_destination USING btree (name, until);


--
-- Name: stats_resend_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX stats_resend_of_notification ON public.stats_resend USING btree (notification_id);


--
-- Name: stats_rollup_key; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX stats_rollup_key ON public.stats_rollup USING btree (seconds, detail, at, channel, provider, country, error, status);


--
-- Name: stream_look; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX stream_look ON public.stream USING btree (channel, look_at) WHERE (look_at IS NOT NULL);


--
-- Name: suppression_past_of_recipient; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX suppression_past_of_recipient ON public.suppression_past USING btree (kind, recipient);


--
-- Name: unread_answer_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX unread_answer_of_notification ON public.unread_answer USING btree (notification_id);


--
-- Name: webhook_event_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX webhook_event_due ON public.webhook_event USING btree (due_at);


--
-- Name: webhook_event_new; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX webhook_event_new ON public.webhook_event USING btree (id) WHERE ((tries = 0) AND (error IS NULL));


--
-- Name: webhook_event_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX webhook_event_of_notification ON public.webhook_event USING btree (notification_id, id);


--
-- Name: entry guard_attachments; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER guard_attachments BEFORE UPDATE OF owner ON public.entry FOR EACH ROW WHEN (((new.phase = 'sending'::public.phase) AND (new.attempt = (old.attempt + 1)) AND (substr((new.owner)::text, 15, 1) <> '8'::text) AND (SUBSTRING(old.content FROM 1 FOR 15) = '\x7b226174746163686d656e7473223a'::bytea))) EXECUTE FUNCTION public.skip_row();


--
-- Name: entry queue_for_scrubbing; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER queue_for_scrubbing AFTER UPDATE OF content ON public.entry FOR EACH ROW WHEN ((new.request_hash IS DISTINCT FROM '\x657261736564'::bytea)) EXECUTE FUNCTION public.queue_for_scrubbing();


--
-- Name: entry stats_change; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER stats_change AFTER UPDATE ON public.entry FOR EACH ROW WHEN (((old.settled_at IS NOT NULL) OR (new.settled_at IS NOT NULL) OR ((old.phase = 'sending'::public.phase) AND (old.due_at IS NULL)) OR (old.provider <> new.provider))) EXECUTE FUNCTION public.log_stats_change();


--
-- Name: history history_notification_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.history
    ADD CONSTRAINT history_notification_id_fkey FOREIGN KEY (notification_id) REFERENCES public.entry(id) ON DELETE CASCADE;


--
-- Name: history_repeat history_repeat_notification_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.history_repeat
    ADD CONSTRAINT history_repeat_notification_id_fkey FOREIGN KEY (notification_id) REFERENCES public.entry(id) ON DELETE CASCADE;


--
-- Name: quarantine_history quarantine_history_quarantine_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.quarantine_history
    ADD CONSTRAINT quarantine_history_quarantine_id_fkey FOREIGN KEY (quarantine_id) REFERENCES public.quarantine(id) ON DELETE CASCADE;


--
-- Name: unread_answer unread_answer_notification_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.unread_answer
    ADD CONSTRAINT unread_answer_notification_id_fkey FOREIGN KEY (notification_id) REFERENCES public.entry(id) ON DELETE CASCADE;


--
-- Name: without_form without_form_notification_id_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.without_form
    ADD CONSTRAINT without_form_notification_id_fkey FOREIGN KEY (notification_id) REFERENCES public.entry(id) ON DELETE CASCADE;


--
-- PostgreSQL database dump complete
--


