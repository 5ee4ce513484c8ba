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

COMMENT ON FUNCTION public.content_fingerprint(content bytea) IS 'Equal for messages whose text begins alike, digits aside.';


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

COMMENT ON TABLE public.entry IS 'Storage of the view "notification". Delivered ones may stand here as sending: read the view.';


--
-- Name: COLUMN entry.phase; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.entry.phase IS 'Not the whole truth: an accepted first attempt stays in sending. Read notification.phase.';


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
    from (select
        case when delivery in ('undelivered', 'bounced', 'complained') then delivery else phase end as status,
        case when delivery in ('undelivered', 'bounced', 'complained') then delivery_at else settled_at end as at) s
    left join lateral (
        select reason, code from error_detail
        -- Spares the lookup for nearly all notifications.
        where (delivery in ('undelivered', 'bounced', 'complained') or phase in ('failed', 'suppressed'))
            and notification_id = of_id and status = s.status and at = s.at and attempt <= of_attempt
        order by attempt desc, code limit 1
    ) d on true
    where s.status in ('undelivered', 'bounced', 'complained', 'failed', 'suppressed', 'expired')
$$;


--
-- Name: FUNCTION notification_error(of_id uuid, of_attempt integer, phase text, settled_at timestamp with time zone, delivery text, delivery_at timestamp with time zone); Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON FUNCTION public.notification_error(of_id uuid, of_attempt integer, phase text, settled_at timestamp with time zone, delivery text, delivery_at timestamp with time zone) IS 'The reason and the provider''s error code of a notification in this state. No row unless the state is a failure.';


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

COMMENT ON FUNCTION public.phone_prefix(recipient text) IS 'Enough of a phone number to tell its country. Null for other recipients.';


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
-- Name: resume_erased_stream(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.resume_erased_stream() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
declare
    erased record;
begin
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
-- Name: skip_row(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.skip_row() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
    return null;
end $$;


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

COMMENT ON TABLE public.suppression IS 'Who is not written to, without addresses: ask nuncio suppress show ADDRESS.';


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
-- Name: wal_timeline(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.wal_timeline() RETURNS text
    LANGUAGE sql
    AS $$select left(pg_walfile_name(pg_current_wal_lsn()), 8)$$;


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

COMMENT ON TABLE public.acceptance IS 'Which first attempts were accepted, many in a row: a part of the view "notification".';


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

COMMENT ON TABLE public.channel_minute IS 'For the console: how much each channel had to do, minute by minute, of the last day while a console ran.';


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

COMMENT ON TABLE public.claim_batch IS 'First attempts under way, many in a row. Gone once their outcomes are written.';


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
    CONSTRAINT cause_is_known CHECK ((cause = ANY (ARRAY['account_refused'::text, 'failing'::text, 'throttled'::text]))),
    CONSTRAINT closed_at_least_once CHECK ((times >= 1)),
    CONSTRAINT throttled_ones_open_by_themselves CHECK (((probe_ends_at IS NULL) OR (cause <> 'throttled'::text)))
);


--
-- Name: TABLE closed_provider; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.closed_provider IS 'Providers that are sent nothing for now, and why. One that is well has no row.';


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
    why text
)
WITH (fillfactor='80');

ALTER TABLE ONLY public.decided REPLICA IDENTITY FULL;


--
-- Name: TABLE decided; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.decided IS 'Each notification of a decision: as it was shown, and what became of it.';


--
-- Name: COLUMN decided.outcome; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.decided.outcome IS 'done, moved (it had changed in the meantime) or refused. None before its turn.';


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

COMMENT ON TABLE public.decision IS 'What people have decided about many notifications at once: nuncio decisions shows it.';


--
-- Name: COLUMN decision.confirmed_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.decision.confirmed_at IS 'None while it was only shown: nothing is done then.';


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

COMMENT ON TABLE public.erasure IS 'Whose data was erased on request, by whom and why. Names nobody.';


--
-- Name: COLUMN erasure.recipient; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.erasure.recipient IS 'A keyed hash of the address, as on the suppression list.';


--
-- Name: error_detail; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.error_detail (
    notification_id uuid NOT NULL,
    attempt integer NOT NULL,
    status text NOT NULL,
    at timestamp with time zone NOT NULL,
    reason text NOT NULL,
    code text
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

COMMENT ON TABLE public.event IS 'What became of notifications, until the application was told. Empty without [events].';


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

COMMENT ON TABLE public.event_sender IS 'Which process sends events just now.';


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

COMMENT ON TABLE public.forgotten IS 'Notifications from before this moment may have been pruned.';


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
    released text
);

ALTER TABLE ONLY public.gap REPLICA IDENTITY FULL;


--
-- Name: TABLE gap; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.gap IS 'Times that are missing in this ledger, since it was restored or its server replaced.';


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

COMMENT ON TABLE public.history IS 'What was tried and decided. A notification that was accepted at the first attempt has no line.';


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

COMMENT ON TABLE public.history_repeat IS 'How often a line of "history" was said again, word for word.';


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
-- Name: last_acceptance; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.last_acceptance (
    provider text NOT NULL,
    requested_at timestamp with time zone NOT NULL
);


--
-- Name: TABLE last_acceptance; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.last_acceptance IS 'When the latest request that a provider accepted began. Up to a second behind.';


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

COMMENT ON VIEW public.notification IS 'Every notification as it stands: read this, not the table "entry". docs/queries.md has examples.';


--
-- Name: COLUMN notification.id; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.id IS 'What providers have as our reference, but for the last four digits: there they have the generation.';


--
-- Name: COLUMN notification.key; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.key IS 'The producer''s name for it, unique in its channel. Has no index: nuncio explain KEY finds it at once.';


--
-- Name: COLUMN notification.recipient; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.recipient IS 'In canonical form: +442079460018 (E.164); ann@example.org, with the domain in lower case and ASCII. Empty for one that was erased on request, or cancelled before its message came.';


--
-- Name: COLUMN notification.content; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.content IS 'JSON in UTF-8: convert_from(content, ''UTF8'')::json.';


--
-- Name: COLUMN notification.accepted_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.accepted_at IS 'When nuncio took it on, not when the provider did: that is settled_at of a sent one.';


--
-- Name: COLUMN notification.phase; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.phase IS 'Open: queued, sending, parked (in doubt, waits for a person). At rest: sent; failed, expired, superseded, suppressed, cancelled (certainly not sent); unconfirmed (may have been sent, and will not be sent again).';


--
-- Name: COLUMN notification.attempt; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.attempt IS 'Number of the last claim. A look of the resolver is one too: sends counts the requests.';


--
-- Name: COLUMN notification.sends; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.sends IS 'Requests that were made, or perhaps made.';


--
-- Name: COLUMN notification.provider; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.provider IS 'Whose turn it is or was last. Nothing need have been sent to it: see sends.';


--
-- Name: COLUMN notification.due_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.due_at IS 'When somebody looks at it next. None at rest, nor while a first request is under way.';


--
-- Name: COLUMN notification.first_request_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.first_request_at IS 'No request was made before this: the time of the claim.';


--
-- Name: COLUMN notification.last_request_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.last_request_at IS 'No request was made after this: the end of a lease, not the time of a request.';


--
-- Name: COLUMN notification.doubt_since; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.doubt_since IS 'Since when nobody can say whether it was sent; none once that is known.';


--
-- Name: COLUMN notification.possible_duplicates; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.possible_duplicates IS 'How often it was sent again while in doubt.';


--
-- Name: COLUMN notification.settled_by; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.settled_by IS 'What proves that it was sent: answer, replay, look_up, inferred, receipt or person.';


--
-- Name: COLUMN notification.settled_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.settled_at IS 'When it came to rest.';


--
-- Name: COLUMN notification.last_text; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.last_text IS 'The provider''s words, or the error, of the last attempt that was not accepted.';


--
-- Name: COLUMN notification.delivery; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.delivery IS 'What the provider has reported since. None where it reports nothing, which does not mean undelivered.';


--
-- Name: COLUMN notification.entry_phase; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.notification.entry_phase IS 'As phase, but sending for most that were sent. Finds those in other phases faster.';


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

COMMENT ON VIEW public.open_notification IS 'Those of "notification" that are not at rest, but for those that wait for their turn in a stream.';


--
-- Name: COLUMN open_notification.look_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.open_notification.look_at IS 'When somebody looks at it next; a sending one past that is in doubt.';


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

COMMENT ON COLUMN public.opt_in.provider IS 'Empty for a removal by an operator or an application, which lifts every cause.';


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

COMMENT ON TABLE public.pause IS 'Channels and providers that people have paused: who, why and until when.';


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
    schema_version bigint
)
WITH (fillfactor='50', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='1000');

ALTER TABLE ONLY public.process REPLICA IDENTITY FULL;


--
-- Name: TABLE process; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.process IS 'Processes of nuncio: where they run, when they were last seen, and how they ended.';


--
-- Name: COLUMN process.schema_version; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.process.schema_version IS 'The last migration that the process knows. Null for versions before this column.';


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

COMMENT ON TABLE public.provider_message IS 'Ids that providers gave to notifications, for finding those by them.';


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

COMMENT ON TABLE public.provider_pace IS 'How far the time of providers with a rate is given away.';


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
    CONSTRAINT event_is_whole CHECK (((event_source IS NULL) = (event_id IS NULL))),
    CONSTRAINT hashes_are_sha256 CHECK (((octet_length(body_sha256) = 32) AND (octet_length(digest) = 32))),
    CONSTRAINT only_held_ones_keep_bytes CHECK (((state = 'held'::text) OR (body = '\x'::bytea))),
    CONSTRAINT seen_at_least_once CHECK ((seen >= 1)),
    CONSTRAINT state_is_known CHECK ((state = ANY (ARRAY['held'::text, 'released'::text, 'dropped'::text])))
);


--
-- Name: TABLE quarantine; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.quarantine IS 'Messages from the queues that could not become a notification, and why.';


--
-- Name: COLUMN quarantine.body; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.quarantine.body IS 'Empty for a very large one, and once it was released or dropped.';


--
-- Name: COLUMN quarantine.seen; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.quarantine.seen IS 'How often it came.';


--
-- Name: COLUMN quarantine.state; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.quarantine.state IS 'held, released or dropped. One that comes again is held again.';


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

COMMENT ON TABLE public.quarantine_history IS 'What people did with quarantined messages.';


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

COMMENT ON TABLE public.quarantine_kept IS 'How many bytes the quarantined messages of a queue and reason take, at most.';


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

COMMENT ON TABLE public.receipt IS 'Only receipts that fit no notification yet. What the others said is in notification.delivery.';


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
-- Name: recent_text; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.recent_text (
    channel text NOT NULL,
    hash bytea NOT NULL,
    notification_id uuid NOT NULL,
    until timestamp with time zone NOT NULL
);


--
-- Name: TABLE recent_text; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.recent_text IS 'Texts that channels with same_text_within have sent lately. Forgotten as new ones come.';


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

COMMENT ON TABLE public.refusal_run IS 'When a run of equal refusals first and last made a provider unavailable.';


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

COMMENT ON TABLE public.request_form IS 'How requests were made, for repeating them after the configuration has changed.';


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

COMMENT ON TABLE public.reschedule IS 'Which message set the times of a notification, where one has said "reschedule": an older one must not set them back.';


--
-- Name: resolver_progress; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.resolver_progress (
    provider text NOT NULL,
    checked double precision NOT NULL,
    seconds double precision NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    listed_due_by timestamp with time zone,
    lookups_held_until timestamp with time zone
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

COMMENT ON TABLE public.sent_again IS 'Notifications that a person has sent again since they were not delivered, and under which generation.';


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

COMMENT ON TABLE public.stats_state IS 'How far statistics are collected. Delete its row to have them counted again.';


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

COMMENT ON TABLE public.stream IS 'How far each stream is, on channels that keep an order.';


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

COMMENT ON TABLE public.suppression_fit IS 'Shows whether the suppression list and its key belong together.';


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

COMMENT ON TABLE public.suppression_key IS 'The key of the hashes. Without it the suppression list is lost.';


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

COMMENT ON TABLE public.suppression_past IS 'Who was taken off the suppression list, by whom and why.';


--
-- Name: COLUMN suppression_past.by_opt_in; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.suppression_past.by_opt_in IS 'True if an opt-in ended the entry. Its time is in opt_in.';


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

COMMENT ON TABLE public.unread_answer IS 'Answers of providers that no rule of the configuration could read.';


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

COMMENT ON TABLE public.webhook_event IS 'Events that the webhook has not taken yet. One that is deleted here is not sent.';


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

COMMENT ON TABLE public.without_form IS 'Queued notifications for which the provider had no form. Says nothing of one with a later attempt.';


--
-- Data for Name: _sqlx_migrations; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public._sqlx_migrations (version, description, installed_on, success, checksum, execution_time) FROM stdin;
1	ledger	2026-12-26 08:09:03.504312+00	t	\\x955518072fcb57ff83f8b5832579d4499941b47b12b6a2fe7c16f049e50707ec15eed4e94b179fd524bdf5234668d514	483757162
2	closed provider	2026-12-26 08:09:03.504312+00	t	\\xb81899351ed93b571391a168f75d2ba2a1c6fe8ced2462ffc523e99a97152b9150e57f2c7cb5571346ca1dac29bbbf63	53484092
3	provider pace	2026-12-26 08:09:03.504312+00	t	\\x14fa7f4028b540ffae5565336b75ae030dd221f692e28bd0ea3ac7b44dd436b31c6efd39dd10b758de63596b535826bc	87718039
4	streams	2026-12-26 08:09:03.504312+00	t	\\x7069aeab10279468301e644fd3fd8f7a16de565ade1b7024505d4207ab157b237a75c2e651a23eca6d11bc931d9fb226	135776810
5	suppression	2026-12-26 08:09:03.504312+00	t	\\x8994674f295d86ed6d76b4be4ff8205b883b89a202817b451c357ab162b48ffcb065a654dee84eaafe261a5948d861f0	227054450
6	receipts	2026-12-26 08:09:03.504312+00	t	\\x9b5ed80b9ce890e8a96c6bbe73ce386cf8e02d2e81e1582005199e63b32ce6fe75d3827f3862139ab34a742c7baaa8b6	72073923
7	retention	2026-12-26 08:09:03.504312+00	t	\\x4ce9251d1e275c76e67951a2130539ad5a80f7c4e60062532b9c462acaf3cc7088601043df4bb21d1c6c6606076e5f23	53088721
\.


--
-- Data for Name: acceptance; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.acceptance (token, at, ids, provider_ids) FROM stdin;
81c731a4-8562-855c-b53b-56264e77f335	2026-12-26 08:09:12.642503+00	{0370b334-818d-8ac2-8cb0-169223140001}	{m-7593-3}
81c731a4-8562-8909-adbb-cc31e94cfe39	2026-12-26 08:09:12.642503+00	{d66e886b-ad20-8653-86d3-8aea6b090001}	{m-7593-2}
81c731a4-8562-820d-b700-9dac04fb61a5	2026-12-26 08:09:12.791962+00	{61de411d-8823-8922-ade1-ed3cd1100001}	{m-7593-4}
81c731a4-8562-8f03-80cd-cbf37a02ed48	2026-12-26 08:09:12.927402+00	{32e24419-feed-86e5-9ee2-e86c147e0001}	{m-7593-5}
81c731a4-8562-823d-aa79-92144dc662b7	2026-12-26 08:09:13.129836+00	{3ed7c923-caf9-8c32-b3d5-fb8b3d3e0001}	{m-7593-6}
81c731a4-8562-8ef4-b050-fb8822882af3	2026-12-26 08:09:13.281348+00	{818afc0d-1955-8cfe-8e86-e2f3b68d0001}	{m-7593-7}
81c731a4-8562-8e44-9c25-69dbcf5d25ac	2026-12-26 08:09:13.309213+00	{cad292f9-838e-800b-991a-6e5184e00001}	{m-7593-8}
81c731a4-8562-818a-82d1-b9e8206b2bbb	2026-12-26 08:09:13.49246+00	{d0655c5b-61af-891a-a6fc-fb1f47b10001}	{m-7593-9}
81c731a4-8562-8ce2-a959-fd81eca00f51	2026-12-26 08:09:13.68501+00	{b811c4c3-b72b-865f-93d1-565920160001}	{m-7593-10}
81c731a4-8562-8dd4-8e10-c3e4b44b82ad	2026-12-26 08:09:14.161767+00	{303a99cf-3717-8614-8068-c5697ed80001}	{m-7593-12}
\.


--
-- Data for Name: attachment; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.attachment (notification_id, sha256, size, stored_at) FROM stdin;
b00ddc45-eb18-8b9f-8efb-1d07af580001	\\x8dfeb3521edcf835d56ee985a2ab446e0471a98539d09cd9a013fe4ac8a86650	19	2026-12-26 08:09:13.994647+00
f47b85a0-66db-81de-9707-d3ed4fd20001	\\x8dfeb3521edcf835d56ee985a2ab446e0471a98539d09cd9a013fe4ac8a86650	19	2026-12-26 08:09:27.597941+00
\.


--
-- Data for Name: attachment_file; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.attachment_file (sha256, content) FROM stdin;
\\x8dfeb3521edcf835d56ee985a2ab446e0471a98539d09cd9a013fe4ac8a86650	\\x5465656b616e6e653b31392c393020e282ac0a
\.


--
-- Data for Name: budget_usage; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.budget_usage (channel, period_seconds, period_start, used, rejected_units) FROM stdin;
codes	86400	2026-12-26 00:00:00+00	11	0
\.


--
-- Data for Name: bulk_action; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.bulk_action (id, kind, actor, subject, reason, decision_id, total, first_at, last_at, history_ids, quarantine_history_ids, suppression_past_ids) FROM stdin;
989e1104-0932-48da-ad69-58cd0abcb742	suppress_add	test		made up	\N	1	2026-12-26 08:09:16.677476+00	2026-12-26 08:09:16.679506+00	{}	{}	{}
\.


--
-- Data for Name: category_suppression; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.category_suppression (kind, category, recipient, reason, told_by, detail, since) FROM stdin;
email	marketing	\\x923bc10c94ead9f5e347c634e8e1960fa9c42042511d78c4719813645a5303b0	by_hand	test	made up	2026-12-26 08:09:16.57708+00
\.


--
-- Data for Name: channel_minute; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.channel_minute (at, channel, accepted, waiting, in_doubt, parked) FROM stdin;
2026-12-26 08:09:00+00	news	0	0	0	0
2026-12-26 08:09:00+00	invoices	0	0	0	0
2026-12-26 08:09:00+00	codes	0	0	0	0
\.


--
-- Data for Name: claim_batch; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.claim_batch (token, lease_ends, ids) FROM stdin;
\.


--
-- Data for Name: closed_provider; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.closed_provider (provider, cause, detail, closed_since, opens_at, times, probe_ends_at) FROM stdin;
\.


--
-- Data for Name: console_key; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.console_key (key, made_at) FROM stdin;
\\x4f0a39803d667327aa4011163c698c5a898d75f76de14049813b0b1a310f7422	2026-12-26 08:09:03.504312+00
\.


--
-- Data for Name: content_cursor; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.content_cursor (channel, is_sweep, "position") FROM stdin;
codes	f	2026-12-26 08:09:14.094614+00
\.


--
-- Data for Name: content_expiry; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.content_expiry (notification_id, channel, check_from) FROM stdin;
61253d97-4e0c-8e79-a068-7ff62dfe0001	codes	2026-12-26 08:09:29.120045+00
\.


--
-- Data for Name: decided; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.decided (decision_id, place, notification_id, phase, attempt, sends, action, proof, provider_id, outcome, why) FROM stdin;
\.


--
-- Data for Name: decision; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.decision (id, at, actor, reason, about, total, done, moved, refused, confirmed_at, ended_at) FROM stdin;
\.


--
-- Data for Name: entry; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.entry (id, channel, key, recipient, content, stream, seq, send_at, expires_at, accepted_at, phase, attempt, sends, generation, provider, request_hash, owner, due_at, waits_since, first_request_at, last_request_at, doubt_since, doubt_cause, doubt_generation, checks, empty_reads, possible_duplicates, provider_id, settled_by, settled_at, parked_at, last_text, delivery, delivery_at) FROM stdin;
303a99cf-3717-8614-8068-c5697ed80001	news	sale/bob	bob@example.org	\\x7b2274657874223a2248616c66207072696365222c227375626a656374223a2253616c65222c226d65746164617461223a7b225c753030303168656164657273223a227b5c224c6973742d556e7375627363726962655c223a5c223c68747470733a2f2f686f6f6b732e6578616d706c652e6f72672f756e7375627363726962652f78666d6a52626536796146395a6361635f477035506c615a77306d6c386731416f6b6e557463355f737450477a57587a416369614a3744783550582d765f64724d44715a7a7a635868685341614d56706674674141573168636d746c64476c755a773e5c222c5c224c6973742d556e7375627363726962652d506f73745c223a5c224c6973742d556e7375627363726962653d4f6e652d436c69636b5c227d227d7d	\N	\N	\N	\N	2026-12-26 08:09:14.094614+00	sending	1	1	1	gateway	\\x31a263bf3f5a99b6cfdbb29c2a534664d37dc4ee6df8dc96ed8a2fb9b02733b4	81c731a4-8562-8dd4-8e10-c3e4b44b82ad	\N	\N	2026-12-26 08:09:14.094614+00	2026-12-26 08:09:37.094614+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
b00ddc45-eb18-8b9f-8efb-1d07af580001	invoices	invoice/1	ann@example.org	\\x7b226174746163686d656e7473223a5b7b2266696c656e616d65223a224dc3a4727a2e637376222c22636f6e74656e745f74797065223a22746578742f637376222c2273697a65223a31392c22736861323536223a2238646665623335323165646366383335643536656539383561326162343436653034373161393835333964303963643961303133666534616338613836363530227d5d2c2274657874223a224174746163686564222c227375626a656374223a22496e766f696365227d	\N	\N	\N	\N	2026-12-26 08:09:14.012769+00	sent	1	1	1	gateway	\\x3866031b85634d2fa670670ddad9766dc3df4c8639ebac7c2a8ec80950ef89ad	81c731a4-8562-8dbd-a0a3-d67e07b8c3fb	\N	\N	2026-12-26 08:09:14.039653+00	2026-12-26 08:09:37.039653+00	\N	\N	\N	0	0	0	m-7593-13	answer	2026-12-26 08:09:14.265457+00	\N	\N	\N	\N
d66e886b-ad20-8653-86d3-8aea6b090001	codes	login/1	+442079460201	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2236663862633434313462343365303865653534653630303132386634326261333936383530393135663631383631376362646232383239646139333835646536222c226b696e64223a22736d73222c22636f6e74656e74223a2233383263373731393430333762386137306230373565646331346634316533613238323132333866303136383432636139633634636531353765643734383162222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:11.157481+00	sending	1	1	1	gateway	\\x4230bf5f9ad8a0d521ae6524ec81bb92d25ef5ab6963ed2b63d9ba09671d2c63	81c731a4-8562-8909-adbb-cc31e94cfe39	\N	\N	2026-12-26 08:09:11.157481+00	2026-12-26 08:09:34.157481+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
95c1981a-d259-845e-baa3-483d79d70001	codes	login/0	+442079460200	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2264396535353464393362326333303137333830616465313633626634326263383364313265656335663562393230393066386164303266336134356664323633222c226b696e64223a22736d73222c22636f6e74656e74223a2234626438316563313431396639656466646665313031383763616161303832643834306534326663363339393334626432313833656539383766353138663135222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:10.906849+00	sent	1	1	1	gateway	\\xe9f1b453d71cf759a0d4c87aae4e6b89aea6298fcdfc6ff869dc2a27567eea70	81c731a4-8562-8819-b566-b9230b9a8f80	\N	\N	2026-12-26 08:09:11.042618+00	2026-12-26 08:09:34.042618+00	\N	\N	\N	0	0	0	m-7593-1	answer	2026-12-26 08:09:12.540196+00	\N	\N	\N	\N
61253d97-4e0c-8e79-a068-7ff62dfe0001	codes	lost	+442079460250	\\x7b2274657874223a22596f757220636f646520697320373331363530227d	\N	\N	\N	\N	2026-12-26 08:09:13.623484+00	parked	2	1	1	gateway	\\x3237ccd416b10df1d8a64d7624d898ec17868ffff569983e88d5e3f9540d4c99	81c731a4-8562-88f4-b92a-ceddfa21557a	\N	\N	2026-12-26 08:09:13.623484+00	2026-12-26 08:09:13.75431+00	2026-12-26 08:09:13.75431+00	connection_lost	1	0	0	0	\N	\N	\N	2026-12-26 08:09:14.6287+00	connection closed before message completed	\N	\N
0370b334-818d-8ac2-8cb0-169223140001	codes	login/2	+442079460202	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2266396236316666323263666435333335663563343037373238313066343231313632666665613634386230366566373733363532393930373466326532333334222c226b696e64223a22736d73222c22636f6e74656e74223a2238353661633663633133333165346464393436323034633464396238366632313433366134396362643335393862383765653533643532623863636432643061222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:12.412868+00	sending	1	1	1	gateway	\\x09ecbb335f68ace9b1c8492ce620d94c34974973441d9ba3e798af4a46e5c8c3	81c731a4-8562-855c-b53b-56264e77f335	\N	\N	2026-12-26 08:09:12.412868+00	2026-12-26 08:09:35.412868+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
61de411d-8823-8922-ade1-ed3cd1100001	codes	login/3	+442079460203	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2239373635656639616566396164323062656365633636646633666365386630353032663034363738343539386236323763613664323663333635316366313538222c226b696e64223a22736d73222c22636f6e74656e74223a2233353263613332336261663261306665633166373734343764346535336534323465343735386234363463663333353233383763636331376261633736313164222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:12.620709+00	sending	1	1	1	gateway	\\xe967f57f0bede872adf46499eaef0f171db71c8d9a2ae0a9f7216c3d55226017	81c731a4-8562-820d-b700-9dac04fb61a5	\N	\N	2026-12-26 08:09:12.620709+00	2026-12-26 08:09:35.620709+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
f3741a94-e353-81d6-82bb-ea8243bb0001	codes	abroad	+12015550123	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2264633139623262356362373763343438393632353234653037653762633137356262643535323234323261343061616136656338616665383865373438653632222c226b696e64223a22736d73222c22636f6e74656e74223a2231343938633866373230636461393335616439663362343364643662646535373936393833633232326531356461313338356466623330656330313034333933222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:13.878599+00	suppressed	1	0	1	gateway	\\xcfbf4afa59f18a83457cbe90a026190fa444edf2886aaf86804642c52a1c09ea	81c731a4-8562-87dc-bdde-191aee41ed19	\N	\N	2026-12-26 08:09:13.878599+00	2026-12-26 08:09:36.878599+00	\N	\N	\N	0	0	0	\N	\N	2026-12-26 08:09:13.892482+00	\N	`regions` of this channel excludes US	\N	\N
32e24419-feed-86e5-9ee2-e86c147e0001	codes	login/4	+442079460204	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2235323535656564646566383962623965386463343130643565373934396665633865313235303334333264393430666139616538636364643462343638363439222c226b696e64223a22736d73222c22636f6e74656e74223a2262653937613532336438623738323234373539636436333361373063333765613733333066306330643765383832373861663862613965643833643830353632222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:12.700523+00	sending	1	1	1	gateway	\\xcf5b85b02b430ce002b2105ccfc827b67fec99156e57ae8a2685b5eda1c322b2	81c731a4-8562-8f03-80cd-cbf37a02ed48	\N	\N	2026-12-26 08:09:12.700523+00	2026-12-26 08:09:35.700523+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
3ed7c923-caf9-8c32-b3d5-fb8b3d3e0001	codes	login/5	+442079460205	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2265333331393536303932373234626566386232363762343234373937663238383130656631383231643366633537633439623135346533303937366561333430222c226b696e64223a22736d73222c22636f6e74656e74223a2266386230313866343566373161323631353137373739636539383238643265666163356131643165616537323364386134646665323561363637383234323266222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:12.944958+00	sending	1	1	1	gateway	\\x93326c68db16ca0b036c7ff0b1df47dd01ca012cdd823f5295844f671479b73a	81c731a4-8562-823d-aa79-92144dc662b7	\N	\N	2026-12-26 08:09:12.944958+00	2026-12-26 08:09:35.944958+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
818afc0d-1955-8cfe-8e86-e2f3b68d0001	codes	login/6	+442079460206	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2231306539376461346131313865656537623736643163316636653934323635336463646261323939346461376261366638393630333335356437376332616562222c226b696e64223a22736d73222c22636f6e74656e74223a2261326563623137393836363438616563383564636534373936663933626339343761616237633164613663313362626331616631323966663339396138393732222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:13.031354+00	sending	1	1	1	gateway	\\xe45641d299f9348724f568a6050dcfa6f0dfaedbbcd01de07cdf3366ce63c4b9	81c731a4-8562-8ef4-b050-fb8822882af3	\N	\N	2026-12-26 08:09:13.031354+00	2026-12-26 08:09:36.031354+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
cad292f9-838e-800b-991a-6e5184e00001	codes	login/7	+442079460207	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2264316164303732316264303866316138613430656332643466636462346434343533356131373038376264313737353932323061643761393865663338646434222c226b696e64223a22736d73222c22636f6e74656e74223a2235303965323436393666333863663238623538636262373538373035376364316564666430353330363535323066343061333835353732386439326533656634222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:13.156465+00	sending	1	1	1	gateway	\\x314a2e0d9fd1e3d47d45f255e296d2999ec68adb1e8fb971881bb234fa92eeb2	81c731a4-8562-8e44-9c25-69dbcf5d25ac	\N	\N	2026-12-26 08:09:13.156465+00	2026-12-26 08:09:36.156465+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
d0655c5b-61af-891a-a6fc-fb1f47b10001	codes	login/8	+442079460208	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2265613938323966656139333665636136643864663133336337663562366238393334326132383331376437373439363232396161313335366363343237326633222c226b696e64223a22736d73222c22636f6e74656e74223a2234366161383335323133633731323438643931346236373437313938306635363338373866386432353961613337373566396362663939313333643063616634222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:13.310073+00	sending	1	1	1	gateway	\\xc655a30ee1a34867e84a89f43b2be19b14a8674299b5d5698673e35f3fb45f03	81c731a4-8562-818a-82d1-b9e8206b2bbb	\N	\N	2026-12-26 08:09:13.310073+00	2026-12-26 08:09:36.310073+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
b811c4c3-b72b-865f-93d1-565920160001	codes	login/9	+442079460209	\\x7b22636f6e74656e745f657261736564223a7b22657261736564223a2237343735363739343337623933383035333937633435626638386637626465366133633561336536333231313838623733626563626566383663326235373965222c226b696e64223a22736d73222c22636f6e74656e74223a2266623134666135316464633134646466306339383735663564373132386336623836613366643331383437396562313636366338356430386232633161636661222c226b6579223a2261343732363563663334623463343365666566656363613435653632373836313062353632353466316536336664336239333066383831306662316636316666227d2c227365676d656e7473223a317d	\N	\N	\N	\N	2026-12-26 08:09:13.49334+00	sending	1	1	1	gateway	\\x627732fe2d68ee0872b302051900d46f5d91a9eea15b47876a17c8b739d8b465	81c731a4-8562-8ce2-a959-fd81eca00f51	\N	\N	2026-12-26 08:09:13.49334+00	2026-12-26 08:09:36.49334+00	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
f47b85a0-66db-81de-9707-d3ed4fd20001	invoices	invoice/2	ann@example.org	\\x7b226174746163686d656e7473223a5b7b2266696c656e616d65223a224dc3a4727a2e637376222c22636f6e74656e745f74797065223a22746578742f637376222c2273697a65223a31392c22736861323536223a2238646665623335323165646366383335643536656539383561326162343436653034373161393835333964303963643961303133666534616338613836363530227d5d2c2274657874223a224174746163686564222c227375626a656374223a22496e766f696365227d	\N	\N	\N	\N	2026-12-26 08:09:27.62975+00	queued	0	0	1	gateway	\\x9e058e4011d4b2267545afd00c3979a12a893ece416e2ad5cd01fc5e8b426bdf	\N	2026-12-26 08:09:27.62975+00	\N	\N	\N	\N	\N	\N	0	0	0	\N	\N	\N	\N	\N	\N	\N
\.


--
-- Data for Name: erasure; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.erasure (at, kind, recipient, actor, reason, notifications, quarantined) FROM stdin;
\.


--
-- Data for Name: error_detail; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.error_detail (notification_id, attempt, status, at, reason, code) FROM stdin;
f3741a94-e353-81d6-82bb-ea8243bb0001	1	suppressed	2026-12-26 08:09:13.892482+00	outside_regions	\N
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
-- Data for Name: forgotten; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.forgotten (before, one_row) FROM stdin;
\.


--
-- Data for Name: gap; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.gap (since, until, sends_end, sign, noticed_at, doubted, done, released) FROM stdin;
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
56733/00000001	17631	2026-12-26 08:09:26.990843+00	00:00:23
\.


--
-- Data for Name: history; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.history (id, notification_id, at, attempt, actor, event, detail) FROM stdin;
1	61253d97-4e0c-8e79-a068-7ff62dfe0001	2026-12-26 08:09:13.776124+00	1	worker	outcome	in doubt, the connection was lost after the request had begun: connection closed before message completed
2	f3741a94-e353-81d6-82bb-ea8243bb0001	2026-12-26 08:09:13.899507+00	1	worker	outcome	not sent: `regions` of this channel excludes US
3	61253d97-4e0c-8e79-a068-7ff62dfe0001	2026-12-26 08:09:14.644346+00	2	resolver	decision	in doubt, the connection was lost after the request had begun: cannot be settled, so at-most-once parks it for an operator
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
-- Data for Name: last_acceptance; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.last_acceptance (provider, requested_at) FROM stdin;
gateway	2026-12-26 08:09:14.205495+00
\.


--
-- Data for Name: lookup_failure; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.lookup_failure (provider, notification_id, failing_for, failed_at) FROM stdin;
\.


--
-- Data for Name: nuncio_migration; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.nuncio_migration (version, description, installed_on, success, checksum, execution_time) FROM stdin;
8	unread answer	2026-12-26 08:09:03.504312+00	t	\\x207f5be2396db5d0e2d384452378d5ccb8c031804e49403b90ead8714e2989593fe6811dd41eef012872a38a225ca0be	108275339
9	repeats	2026-12-26 08:09:03.504312+00	t	\\x23e05df36b284245d50dbd04ce6a990d0efd7d5c83f98ac6cf97cd2337d7891e644caff2ad2ae4248c8a3a8eae6d4770	107343849
10	comments	2026-12-26 08:09:03.504312+00	t	\\x145dece97cc72b4d773f37cb2a91f7cac72b5c81cac6d836fe80e6571e1ce230df8bee9cb8cd4f22fbb4f103868d58a7	68616757
11	reschedule	2026-12-26 08:09:03.504312+00	t	\\x9398fde8ad96fd884a9dbb52043a536fcd5dc8604cbe7c155e6143b4a82df6aa587af5647fd8fa5d14fb39b8a77e5375	36806105
12	recent text	2026-12-26 08:09:03.504312+00	t	\\x466fcc1f0144da5dd6fa344d8b01d89108fa4a24af4d4b6e90d88254348ddff2032835525e7a8ada97a593ff8d1ad628	78789537
13	restored	2026-12-26 08:09:03.504312+00	t	\\x7dca081393c1fd81e2610b044af1e92979e3142238b3564d85197dabe5832e9541369dbdae7bd8760f01d3423a4721e1	148973810
17	sent again	2026-12-26 08:09:03.504312+00	t	\\x487403d32f7576cfb0d7eaab171106610011aecf27df02114b4335684af9254028c10f2b406152bb6dc8ea0fd6d76334	48633387
19	row rules	2026-12-26 08:09:03.504312+00	t	\\x49f5f9593e4cf3bd2d24919eb75d89d82098cdad6a56965cca529c169f217eef00cd83283a7c2354a7d29764d8e7aa15	28666825
20	events	2026-12-26 08:09:03.504312+00	t	\\x9060a163aa04e7257a3ae6df8b62e548f460c1e81b774e3d639666f30f0fca44e1bfad71fb0e4264f834e2983e00b7a0	117077887
22	quarantine kept	2026-12-26 08:09:03.504312+00	t	\\x624b61bc6b459ab1f3c84dbc0d68d1d8d0f98fec9408382fb453981d30adad3633e1f464ab07ca06d8d55f7a600b9f77	82442776
25	decisions	2026-12-26 08:09:03.504312+00	t	\\xe27d67ae94cb6205495b739fdc186c7f96b43a18120dc647b50f3b3dc2a90ef083bbf0ec8bc2e5657b867ce08ead23f9	115218475
27	pause	2026-12-26 08:09:03.504312+00	t	\\x4d263ce06e3fa70ad9b0b0bd249b2ccca4218c874ac18f44723fa436a5a27c722dd0258ccb92d4453b995fcaa0d74e0a	104419026
28	process	2026-12-26 08:09:03.504312+00	t	\\x4e5766315d880b87315a80a950b6f00bfcb28a2e3fbc93f20a05f0f65baa71b0c3702cf5b50c2a60d6730adf5e8ba940	52466556
30	erasure	2026-12-26 08:09:03.504312+00	t	\\xea8ca874bc41b99593604ce9469134b01b3c4676050121a77efe065da828248580d9ed3b237bfa4b1025ddb34434c11b	60869123
33	console	2026-12-26 08:09:03.504312+00	t	\\xd0b037e592670a38ca25ef15021fc55c72a5ceae0337ceaa16d363959b383a6518de7dfcbb4bafa3faff820d4281e498	50974655
34	metadata index	2026-12-26 08:09:03.504312+00	t	\\x7caf66bba090e9db1f6879c38a9d02b744246cf2992ccb2aff2597d29a9c853cf18aa03ee06306a1f11cb0919bbe11db	17774650
35	provider limit	2026-12-26 08:09:03.504312+00	t	\\x00ac0c77d39e0998c75b78251c5ece57174754c2b03b7de0e4907f590ae13f1218c875d79fae69e39ef982d26568c6a0	67920750
36	resolver backlog	2026-12-26 08:09:03.504312+00	t	\\xe58c216bab3ad7f790bc40faeba0b3cacea7fc0d639ee79dd5f0f1ff74488a0c6fd7c370a0741cfdf2c021cde0b82342	84871840
37	refusals	2026-12-26 08:09:03.504312+00	t	\\x5d53ed00992d3595faea2dfddff95fcd8304f8bb03989c80551da6da3123c9e1f44fd16fc2620c3aa3fb1d73ac2c8070	150098968
38	erased streams	2026-12-26 08:09:03.504312+00	t	\\x75ece083d0bf774a1e2dbe9dff11cff8e5747b546959f64eee9d926ac42af04b083733d414bd6b0c9b9470a2012ab898	92923373
40	gaps	2026-12-26 08:09:03.504312+00	t	\\x8c19ddf61221374936896c95b947e7d1756175260d77bd6ec3fab80ff445a64167e9cbc9ebc00686a2faad4c1bb2905b	105489568
42	queue inspection	2026-12-26 08:09:03.504312+00	t	\\xf0a66868da05fc1707f9c610155fd77c4dde22135daa4c188070d8cb375d9eee1fb8f8cae01418b4df994e22a46816b7	48647548
43	bulk actions	2026-12-26 08:09:03.504312+00	t	\\x114181991f99434b050eda289f81dc411de5be9dd2c7983696e6c7f68d127f69924adf923d27da92e71450b4afd2bf6d	56420093
44	reconciliation	2026-12-26 08:09:03.504312+00	t	\\xda9f33ad9a2655e01d4dec7dfc7120b53fdb6517fc201c2ab4bf6fa6392744feff8d4228e88db329d1c1aeaa2886edf1	360752219
45	statistics	2026-12-26 08:09:03.504312+00	t	\\xc617a1f41c27efd6caa73125076759b727b5fb46f131fac1e5e58353c59c9fe5d1a1ee9fb57a9fc3f2af88ba8fead6e2	195793505
47	attachments	2026-12-26 08:09:03.504312+00	t	\\x26feef2d61edc5f09ccc87c3260044bb2833d4e2a381faea3fc1ed0eb77d8f2df083dc1a3ad1cfb5b5baa749a34fabd7	155002201
48	send limits	2026-12-26 08:09:03.504312+00	t	\\x3f83381d8a9a4fb204cf9c3359a932bbb2912ca134b26567dc77971c1c3ba2fdf163bf657b7490e543fae317a420afe1	143247747
50	content retention	2026-12-26 08:09:03.504312+00	t	\\xa2c031d4a597694bfdb189c3e79d8a2e60b10164809782803c127b6114682278dcacf3f2c63671679097c73c8b235b0d	69733887
51	resolver listing	2026-12-26 08:09:03.504312+00	t	\\xd1ca1af96f3200c48896987b8ee38fadcd4b96cca697cdaad3ff045e415bb495b885718a489814c7e7d25ab7ba0099f9	67484662
52	consent	2026-12-26 08:09:03.504312+00	t	\\x412361139131b554bd5798fca63886dc2f518fbf81e067768bd5d6498f24d11da5ed3c96129d136762ed67a93ee9f62e	124373853
53	late reports	2026-12-26 08:09:03.504312+00	t	\\x9467c22ab10c54dd04e11a0e839fe81b5c4127d2ecc8bce375d8326d547ed0cfcc075084a9377031c146ed3743bd40ac	61705323
54	event retries	2026-12-26 08:09:03.504312+00	t	\\xc7b4dd72125ea46b17ebd50597903dad9eafabfc2586bed23abe68ea9b42499eafaa6ecdfddd96e30e9d78398d114298	180851233
55	outbox relay	2026-12-26 08:09:03.504312+00	t	\\x8debbc531e248fa7747b44bac80cd0b698dfdeee6ee79791d5033e083abdabc468b7b5f18fbb949d53ea9f7ff56b4a8a	59086762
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
channel	invoices	2026-12-26 08:09:23.473968+00	\N	test	made up	\N	\N	\N
\.


--
-- Data for Name: process; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.process (id, host, pid, version, roles, started_at, seen_at, stopped_at, lost_claims, schema_version) FROM stdin;
81c731a4-8562	host-1	7832	0.1.0	worker,resolver,receipts,intake,outbox,events,console	2026-12-26 08:09:10.083673+00	2026-12-26 08:09:27.852231+00	2026-12-26 08:09:27.852231+00	0	55
\.


--
-- Data for Name: provider_limit; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.provider_limit (name, rate, step, peak, congested, adjusted_at, sampled_from, requests, throttled, served, throttled_at, served_at, paused_until) FROM stdin;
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
\.


--
-- Data for Name: quarantine; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.quarantine (id, queue, reason, detail, body, body_size, body_sha256, message_id, content_type, event_source, event_id, occurred_at, digest, first_at, last_at, seen, state) FROM stdin;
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
-- Data for Name: receipt_error; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.receipt_error (provider, message, delivery, code, received_at) FROM stdin;
\.


--
-- Data for Name: recent_text; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.recent_text (channel, hash, notification_id, until) FROM stdin;
\.


--
-- Data for Name: recipient_event; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.recipient_event (id, destination, event_id, type, at, recipient, data) FROM stdin;
\.


--
-- Data for Name: recipient_quota; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.recipient_quota (channel, recipient, ids, times, until) FROM stdin;
codes	\\xd9e554d93b2c3017380ade163bf42bc83d12eec5f5b92090f8ad02f3a45fd263	{95c1981a-d259-845e-baa3-483d79d70001}	{"2026-12-26 08:09:12.206852+00"}	2027-01-26 08:09:12.206852+00
codes	\\x6f8bc4414b43e08ee54e600128f42ba396850915f618617cbdb2829da9385de6	{d66e886b-ad20-8653-86d3-8aea6b090001}	{"2026-12-26 08:09:12.20766+00"}	2027-01-26 08:09:12.20766+00
codes	\\xf9b61ff22cfd5335f5c40772810f421162ffea648b06ef77365299074f2e2334	{0370b334-818d-8ac2-8cb0-169223140001}	{"2026-12-26 08:09:12.469498+00"}	2027-01-26 08:09:12.469498+00
codes	\\x9765ef9aef9ad20becec66df3fce8f0502f046784598b627ca6d26c3651cf158	{61de411d-8823-8922-ade1-ed3cd1100001}	{"2026-12-26 08:09:12.662236+00"}	2027-01-26 08:09:12.662236+00
codes	\\x5255eeddef89bb9e8dc410d5e7949fec8e12503432d940fa9ae8ccdd4b468649	{32e24419-feed-86e5-9ee2-e86c147e0001}	{"2026-12-26 08:09:12.717565+00"}	2027-01-26 08:09:12.717565+00
codes	\\xe331956092724bef8b267b424797f28810ef1821d3fc57c49b154e30976ea340	{3ed7c923-caf9-8c32-b3d5-fb8b3d3e0001}	{"2026-12-26 08:09:12.965795+00"}	2027-01-26 08:09:12.965795+00
codes	\\x10e97da4a118eee7b76d1c1f6e942653dcdba2994da7ba6f89603355d77c2aeb	{818afc0d-1955-8cfe-8e86-e2f3b68d0001}	{"2026-12-26 08:09:13.10685+00"}	2027-01-26 08:09:13.10685+00
codes	\\xd1ad0721bd08f1a8a40ec2d4fcdb4d44535a17087bd17759220ad7a98ef38dd4	{cad292f9-838e-800b-991a-6e5184e00001}	{"2026-12-26 08:09:13.182878+00"}	2027-01-26 08:09:13.182878+00
codes	\\xea9829fea936eca6d8df133c7f5b6b89342a28317d77496229aa1356cc4272f3	{d0655c5b-61af-891a-a6fc-fb1f47b10001}	{"2026-12-26 08:09:13.376223+00"}	2027-01-26 08:09:13.376223+00
codes	\\x7475679437b93805397c45bf88f7bde6a3c5a3e6321188b73becbef86c2b579e	{b811c4c3-b72b-865f-93d1-565920160001}	{"2026-12-26 08:09:13.50914+00"}	2027-01-26 08:09:13.50914+00
codes	\\x30c284811ebdb70445bef1fa0fd9d2907f8de3ff5e826183e619ec94e54ed582	{61253d97-4e0c-8e79-a068-7ff62dfe0001}	{"2026-12-26 08:09:13.666849+00"}	2027-01-26 08:09:13.666849+00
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
-- Data for Name: request_form; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.request_form (channel, provider, hash, form, last_used) FROM stdin;
codes	gateway	\\x53ff3075e9635516189e6c39226dbf14933df81b235d8478ec219419c9e94411	{"from":null,"provider":{"kind":"http","send":{"json":{"attachments":"{{ attachments }}","headers":"{{ headers }}","reference":"{{ send_key }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24714/send"}}}	2026-12-26 08:09:09.886211+00
invoices	gateway	\\xf692998a324d074cb24cfe726dc16aa117e4b193cd05ad6893e3f08a959c440d	{"from":"shop@example.org","provider":{"kind":"http","send":{"json":{"attachments":"{{ attachments }}","headers":"{{ headers }}","reference":"{{ send_key }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24714/send"}}}	2026-12-26 08:09:09.886211+00
news	gateway	\\xf692998a324d074cb24cfe726dc16aa117e4b193cd05ad6893e3f08a959c440d	{"from":"shop@example.org","provider":{"kind":"http","send":{"json":{"attachments":"{{ attachments }}","headers":"{{ headers }}","reference":"{{ send_key }}","text":"{{ text }}","to":"{{ to }}"},"url":"http://127.0.0.1:24714/send"}}}	2026-12-26 08:09:09.886211+00
\.


--
-- Data for Name: reschedule; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.reschedule (notification_id, as_of, said, first_at) FROM stdin;
\.


--
-- Data for Name: resolver_progress; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.resolver_progress (provider, checked, seconds, updated_at, listed_due_by, lookups_held_until) FROM stdin;
\.


--
-- Data for Name: sent_again; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.sent_again (notification_id, generation, at) FROM stdin;
\.


--
-- Data for Name: stats_change; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_change (notification_id, "position", accepted_at, provider, phone_prefix, attempt, phase, claim, send_at, last_request_at, settled_at, delivery, delivery_at) FROM stdin;
\.


--
-- Data for Name: stats_rollup; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_rollup (seconds, detail, at, channel, provider, country, error, status, count, segments, time_to_send) FROM stdin;
3600	1	2026-12-26 08:00:00+00	codes	gateway	GB		accepted	11	0	\\x
3600	2	2026-12-26 08:00:00+00	codes	gateway			accepted	11	0	\\x
3600	1	2026-12-26 08:00:00+00	codes	gateway	GB		sent	10	10	\\x1d000000021e000000031f000000032a00000002
60	1	2026-12-26 08:09:00+00	codes	gateway	GB		sent	10	10	\\x1d000000021e000000031f000000032a00000002
86400	1	2026-12-26 00:00:00+00	codes	gateway	GB		accepted	11	0	\\x
86400	0	2026-12-26 00:00:00+00	codes	gateway			sent	10	10	\\x1d000000021e000000031f000000032a00000002
60	1	2026-12-26 08:09:00+00	codes	gateway	GB		accepted	11	0	\\x
60	0	2026-12-26 08:09:00+00	codes	gateway			sent	10	10	\\x1d000000021e000000031f000000032a00000002
86400	2	2026-12-26 00:00:00+00	codes	gateway			accepted	11	0	\\x
3600	0	2026-12-26 08:00:00+00	codes	gateway			accepted	12	0	\\x
86400	0	2026-12-26 00:00:00+00	codes	gateway			accepted	12	0	\\x
3600	2	2026-12-26 08:00:00+00	codes	gateway			sent	10	10	\\x1d000000021e000000031f000000032a00000002
3600	3	2026-12-26 08:00:00+00	codes	gateway	GB		sent	10	10	\\x1d000000021e000000031f000000032a00000002
3600	0	2026-12-26 08:00:00+00	codes	gateway			sent	10	10	\\x1d000000021e000000031f000000032a00000002
60	3	2026-12-26 08:09:00+00	codes	gateway	GB		accepted	11	0	\\x
86400	1	2026-12-26 00:00:00+00	codes	gateway	GB		sent	10	10	\\x1d000000021e000000031f000000032a00000002
60	3	2026-12-26 08:09:00+00	codes	gateway	GB		sent	10	10	\\x1d000000021e000000031f000000032a00000002
60	0	2026-12-26 08:09:00+00	codes	gateway			accepted	12	0	\\x
86400	3	2026-12-26 00:00:00+00	codes	gateway	GB		accepted	11	0	\\x
3600	3	2026-12-26 08:00:00+00	codes	gateway	GB		accepted	11	0	\\x
60	2	2026-12-26 08:09:00+00	codes	gateway			accepted	11	0	\\x
86400	2	2026-12-26 00:00:00+00	codes	gateway			sent	10	10	\\x1d000000021e000000031f000000032a00000002
86400	3	2026-12-26 00:00:00+00	codes	gateway	GB		sent	10	10	\\x1d000000021e000000031f000000032a00000002
60	2	2026-12-26 08:09:00+00	codes	gateway			sent	10	10	\\x1d000000021e000000031f000000032a00000002
60	0	2026-12-26 08:09:00+00	invoices	gateway			sent	1	0	\\x1f00000001
60	0	2026-12-26 08:09:00+00	news	gateway			accepted	1	0	\\x
60	0	2026-12-26 08:09:00+00	news	gateway			sent	1	0	\\x1800000001
60	0	2026-12-26 08:09:00+00	codes	gateway			suppressed	1	0	\\x
60	0	2026-12-26 08:09:00+00	invoices	gateway			accepted	1	0	\\x
60	1	2026-12-26 08:09:00+00	codes	gateway	US		accepted	1	0	\\x
60	1	2026-12-26 08:09:00+00	invoices	gateway			sent	1	0	\\x1f00000001
60	1	2026-12-26 08:09:00+00	news	gateway			accepted	1	0	\\x
60	1	2026-12-26 08:09:00+00	invoices	gateway			accepted	1	0	\\x
60	1	2026-12-26 08:09:00+00	codes	gateway	US		suppressed	1	0	\\x
60	1	2026-12-26 08:09:00+00	news	gateway			sent	1	0	\\x1800000001
60	2	2026-12-26 08:09:00+00	invoices	gateway			sent	1	0	\\x1f00000001
60	2	2026-12-26 08:09:00+00	codes	gateway		outside_regions	accepted	1	0	\\x
60	2	2026-12-26 08:09:00+00	news	gateway			sent	1	0	\\x1800000001
60	2	2026-12-26 08:09:00+00	news	gateway			accepted	1	0	\\x
60	2	2026-12-26 08:09:00+00	invoices	gateway			accepted	1	0	\\x
60	2	2026-12-26 08:09:00+00	codes	gateway		outside_regions	suppressed	1	0	\\x
60	3	2026-12-26 08:09:00+00	codes	gateway	US	outside_regions	suppressed	1	0	\\x
60	3	2026-12-26 08:09:00+00	invoices	gateway			accepted	1	0	\\x
60	3	2026-12-26 08:09:00+00	invoices	gateway			sent	1	0	\\x1f00000001
60	3	2026-12-26 08:09:00+00	codes	gateway	US	outside_regions	accepted	1	0	\\x
60	3	2026-12-26 08:09:00+00	news	gateway			sent	1	0	\\x1800000001
60	3	2026-12-26 08:09:00+00	news	gateway			accepted	1	0	\\x
3600	0	2026-12-26 08:00:00+00	invoices	gateway			accepted	1	0	\\x
3600	0	2026-12-26 08:00:00+00	news	gateway			accepted	1	0	\\x
3600	0	2026-12-26 08:00:00+00	codes	gateway			suppressed	1	0	\\x
3600	0	2026-12-26 08:00:00+00	invoices	gateway			sent	1	0	\\x1f00000001
3600	0	2026-12-26 08:00:00+00	news	gateway			sent	1	0	\\x1800000001
3600	1	2026-12-26 08:00:00+00	news	gateway			accepted	1	0	\\x
3600	1	2026-12-26 08:00:00+00	codes	gateway	US		accepted	1	0	\\x
3600	1	2026-12-26 08:00:00+00	codes	gateway	US		suppressed	1	0	\\x
3600	1	2026-12-26 08:00:00+00	invoices	gateway			sent	1	0	\\x1f00000001
3600	1	2026-12-26 08:00:00+00	news	gateway			sent	1	0	\\x1800000001
3600	1	2026-12-26 08:00:00+00	invoices	gateway			accepted	1	0	\\x
3600	2	2026-12-26 08:00:00+00	codes	gateway		outside_regions	suppressed	1	0	\\x
3600	2	2026-12-26 08:00:00+00	codes	gateway		outside_regions	accepted	1	0	\\x
3600	2	2026-12-26 08:00:00+00	invoices	gateway			accepted	1	0	\\x
3600	2	2026-12-26 08:00:00+00	invoices	gateway			sent	1	0	\\x1f00000001
3600	2	2026-12-26 08:00:00+00	news	gateway			accepted	1	0	\\x
3600	2	2026-12-26 08:00:00+00	news	gateway			sent	1	0	\\x1800000001
3600	3	2026-12-26 08:00:00+00	invoices	gateway			sent	1	0	\\x1f00000001
3600	3	2026-12-26 08:00:00+00	invoices	gateway			accepted	1	0	\\x
3600	3	2026-12-26 08:00:00+00	codes	gateway	US	outside_regions	accepted	1	0	\\x
3600	3	2026-12-26 08:00:00+00	codes	gateway	US	outside_regions	suppressed	1	0	\\x
3600	3	2026-12-26 08:00:00+00	news	gateway			sent	1	0	\\x1800000001
3600	3	2026-12-26 08:00:00+00	news	gateway			accepted	1	0	\\x
86400	0	2026-12-26 00:00:00+00	news	gateway			sent	1	0	\\x1800000001
86400	0	2026-12-26 00:00:00+00	news	gateway			accepted	1	0	\\x
86400	0	2026-12-26 00:00:00+00	invoices	gateway			accepted	1	0	\\x
86400	0	2026-12-26 00:00:00+00	codes	gateway			suppressed	1	0	\\x
86400	0	2026-12-26 00:00:00+00	invoices	gateway			sent	1	0	\\x1f00000001
86400	1	2026-12-26 00:00:00+00	codes	gateway	US		suppressed	1	0	\\x
86400	1	2026-12-26 00:00:00+00	codes	gateway	US		accepted	1	0	\\x
86400	1	2026-12-26 00:00:00+00	news	gateway			sent	1	0	\\x1800000001
86400	1	2026-12-26 00:00:00+00	news	gateway			accepted	1	0	\\x
86400	1	2026-12-26 00:00:00+00	invoices	gateway			sent	1	0	\\x1f00000001
86400	1	2026-12-26 00:00:00+00	invoices	gateway			accepted	1	0	\\x
86400	2	2026-12-26 00:00:00+00	news	gateway			accepted	1	0	\\x
86400	2	2026-12-26 00:00:00+00	news	gateway			sent	1	0	\\x1800000001
86400	2	2026-12-26 00:00:00+00	codes	gateway		outside_regions	suppressed	1	0	\\x
86400	2	2026-12-26 00:00:00+00	codes	gateway		outside_regions	accepted	1	0	\\x
86400	2	2026-12-26 00:00:00+00	invoices	gateway			sent	1	0	\\x1f00000001
86400	2	2026-12-26 00:00:00+00	invoices	gateway			accepted	1	0	\\x
86400	3	2026-12-26 00:00:00+00	codes	gateway	US	outside_regions	suppressed	1	0	\\x
86400	3	2026-12-26 00:00:00+00	news	gateway			sent	1	0	\\x1800000001
86400	3	2026-12-26 00:00:00+00	news	gateway			accepted	1	0	\\x
86400	3	2026-12-26 00:00:00+00	invoices	gateway			sent	1	0	\\x1f00000001
86400	3	2026-12-26 00:00:00+00	codes	gateway	US	outside_regions	accepted	1	0	\\x
86400	3	2026-12-26 00:00:00+00	invoices	gateway			accepted	1	0	\\x
\.


--
-- Data for Name: stats_state; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.stats_state (version, trigger_oid, counted_from, counted_until, frozen_before, missing_before, updated_at) FROM stdin;
acba3f91-560c-4954-8031-bae27fa4131e	57447	2026-12-26 08:09:10.460032+00	2026-12-26 08:09:22.710242+00	\N	\N	2026-12-26 08:09:23.838833+00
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
\\xa47265cf34b4c43efefecca45e6278610b56254f1e63fd3b930f8810fb1f61ff
\.


--
-- Data for Name: suppression_key; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.suppression_key (one, key, nonce) FROM stdin;
t	\\xabb135f8bff0645d1ce5778e9f66d7291d2c44348f572cc4450d681d33cf44cdb9d244855255ab257642576b304f9f88	\\xc4c715daee034aa9ba298e41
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

SELECT pg_catalog.setval('public.history_id_seq', 3, true);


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

SELECT pg_catalog.setval('public.stats_change_position_seq', 15, true);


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
-- Name: opt_in opt_in_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.opt_in
    ADD CONSTRAINT opt_in_pkey PRIMARY KEY (recipient, kind, category, provider);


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
-- Name: reschedule reschedule_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.reschedule
    ADD CONSTRAINT reschedule_pkey PRIMARY KEY (notification_id);


--
-- Name: resolver_progress resolver_progress_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.resolver_progress
    ADD CONSTRAINT resolver_progress_pkey PRIMARY KEY (provider);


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
-- Name: error_detail_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX error_detail_of_notification ON public.error_detail USING btree (notification_id);


--
-- Name: event_waiting; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX event_waiting ON public.event USING btree (destination, id);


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
-- Name: provider_message_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX provider_message_at ON public.provider_message USING btree (at);


--
-- Name: provider_message_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX provider_message_id ON public.provider_message USING btree (provider_id);


--
-- Name: quarantined_key_of_message; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX quarantined_key_of_message ON public.quarantined_key USING btree (digest);


--
-- Name: quarantined_key_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX quarantined_key_of_notification ON public.quarantined_key USING btree (notification_id);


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
-- Name: recipient_quota_until; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX recipient_quota_until ON public.recipient_quota USING btree (until);


--
-- Name: reconcile_record_position; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX reconcile_record_position ON public.reconcile_record USING btree (run, "position");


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
-- Name: reschedule_first_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX reschedule_first_at ON public.reschedule USING btree (first_at);


--
-- Name: stats_change_of_notification; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX stats_change_of_notification ON public.stats_change USING btree (notification_id);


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
-- Name: entry guard_erased_content; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER guard_erased_content BEFORE UPDATE OF phase, due_at ON public.entry FOR EACH ROW WHEN (((old.due_at IS NULL) AND ((new.phase = ANY (ARRAY['queued'::public.phase, 'parked'::public.phase])) OR (new.due_at IS NOT NULL)) AND (SUBSTRING(old.content FROM 1 FOR 18) = '\x7b22636f6e74656e745f657261736564223a'::bytea))) EXECUTE FUNCTION public.refuse_erased_content();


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


