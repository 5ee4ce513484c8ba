-- Notifications, and how a first attempt is stored.
--
-- Each notification is one row of `entry`. If its first request is accepted, that row is never updated, because an
-- update costs Postgres three times as much as recording the acceptance beside it. So read the view `notification`,
-- which joins the two. docs/internals/ledger.md has the steps.

create type phase as enum (
    'queued', 'sending', 'parked', 'sent', 'failed', 'expired', 'superseded', 'suppressed', 'cancelled', 'unconfirmed');

-- What a receipt can report. A later value replaces an earlier one.
create type delivery as enum ('accepted', 'forwarded', 'undelivered', 'bounced', 'delivered', 'complained');

-- One row for each notification. The view `notification` below describes most columns.
--
-- Never replace or rewrite this table in a migration: its oid identifies the ledger, and it may be very large.
create table entry (
    -- Derived from the channel and the key, so the primary key also makes a redelivered message harmless.
    id                  uuid primary key,
    channel             text not null,
    key                 text collate "C" not null,
    recipient           text not null,
    -- JSON as bytes, because `jsonb` costs 15 to 20 % of Postgres's time. At startup, nuncio sets its compression to
    -- lz4 if the server has that.
    content             bytea not null,
    stream              text collate "C",
    seq                 bigint,
    send_at             timestamptz,
    -- From the producer, or from the channel's default age. It may be part of the request.
    expires_at          timestamptz,
    accepted_at         timestamptz not null default now(),
    phase               phase not null,
    -- The fence: every write that changes the phase names the attempt to which it belongs. A gap adds 1000, which
    -- fences off every lost claim.
    attempt             integer not null,
    sends               integer not null,
    -- Selects the send key. It is 1 unless a recorded decision has made another key.
    generation          integer not null default 1,
    provider            text not null,
    request_hash        bytea,
    -- The claim that holds the row, or last held it. The views call it `owner`.
    token               uuid,
    -- When a queued row is due, or the lease of a sending row ends. A first claim has none: see `claim_batch`.
    due_at              timestamptz,
    -- Set while it waits for its turn in a strict stream. It stays set if the notification ends there.
    waits_since         timestamptz,
    first_request_at    timestamptz,
    last_request_at     timestamptz,
    doubt_since         timestamptz,
    doubt_cause         text,
    -- The generation under which the doubt began.
    doubt_generation    integer,
    -- The resolver's checks that learned nothing.
    checks              integer not null default 0,
    -- The lookups by recipient that found nothing, although the provider's log had settled.
    empty_reads         integer not null default 0,
    possible_duplicates integer not null default 0,
    provider_id         text,
    settled_by          text,
    settled_at          timestamptz,
    parked_at           timestamptz,
    last_text           text,
    delivery            delivery,
    -- By the provider's clock.
    delivery_at         timestamptz,
    -- The remaining columns are null unless set, so that they take no space in a first claim.
    resent_generation   integer,
    is_pinned           boolean,
    is_routed           boolean,
    wait_reason         text,
    intake_token        uuid
)
-- Most rows are never updated. The others need free space on their page, so that an update can leave the indexes alone.
with (fillfactor = 90, autovacuum_vacuum_scale_factor = 0.05);
-- What is due, and which leases have ended. A backlog on one channel does not slow down the others.
create index entry_open on entry (channel, due_at) where due_at is not null;
create index entry_parked on entry (parked_at) where parked_at is not null;
-- For retention and time ranges. A BRIN index would be useless once the pages of pruned rows are reused.
create index entry_accepted on entry (accepted_at);
-- The notifications that wait in each stream, in order.
create index entry_line on entry (channel, stream, seq) where waits_since is not null;
-- Open rows that have had an attempt, for the resolver. It leaves out scheduled rows, of which there can be millions.
create index entry_tried on entry (channel, due_at) where due_at is not null and attempt > 0;
-- Lists by phase. Acceptances and receipts do not change an indexed column.
create index entry_phase on entry (phase, accepted_at) where phase not in ('sending', 'parked', 'sent');
-- Lets a STOP find the channels that have texted from its number: see may_have_own_sender().
create index entry_own_sender on entry (recipient)
    where starts_with(recipient, '+') and position('from":"'::bytea in content) > 0;
-- Final rows that were not sent, or may not have been, by the time at which they ended.
create index entry_unsent on entry (phase, settled_at) where settled_at is not null and phase <> 'sent';
comment on table entry is
    'Storage for the view "notification". Query the view: sent rows may still show as sending here.';
comment on column entry.phase is 'Remains sending after an accepted first attempt. Use notification.phase.';
comment on column entry.request_hash is
    'The hash of the request under the current send key. Null until that is rendered, and `erased` after an erasure.';
comment on column entry.resent_generation is
    'The generation with which an operator last resent it after it was undelivered. Receipts for earlier ones do not '
    'count.';
comment on column entry.is_pinned is
    'True if no spare may resend it and it gets no delivery resend: a provider refused it in doubt, or it was '
    'cancelled or closed. Otherwise null.';
comment on column entry.is_routed is 'True if a worker chose its provider when it requeued the row. Otherwise null.';
comment on column entry.wait_reason is
    'outside_send_window or over_stream_limit if last_text describes a wait instead of a response. Null once sent. '
    'Ignored while last_text is null.';
comment on column entry.intake_token is
    'The token of the insert, by which its retry recognizes the row. '
    'Null for a first claim, whose `token` has it, '
    'unless that claim is taken over.';

-- The rules for a row of `entry`. They are a function because Postgres parses a table's constraints for every
-- statement, which took a third of a claim's time. It parses a function once per session.
create function entry_is_sound(e entry) returns boolean
    language plpgsql immutable as $$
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
        when (e.token is not null) <> (e.attempt > 0) then 'owned_exactly_once_attempted'
        when num_nulls(e.doubt_since, e.doubt_cause, e.doubt_generation) not in (0, 3) then 'doubt_is_whole'
        when e.phase in ('parked', 'unconfirmed') and e.doubt_since is null
            then 'parked_and_unconfirmed_are_in_doubt'
        when e.phase in ('sent', 'failed', 'expired', 'superseded', 'suppressed', 'cancelled')
            and e.doubt_since is not null then 'certain_phases_are_not_in_doubt'
        -- The row was erased, or cancelled before its message arrived. Neither a worker nor an operator may send it.
        when e.recipient = '' and (e.phase in ('queued', 'parked') or e.due_at is not null)
            then 'nobody_is_written_to'
        when least(e.attempt, e.sends, e.checks, e.empty_reads, e.possible_duplicates) < 0
            then 'counts_do_not_go_below_zero'
        -- A send key has four hexadecimal digits for the generation.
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
-- `not valid` only spared existing ledgers a scan. Every write is checked.
alter table entry add constraint row_is_sound check (entry_is_sound(entry)) not valid;

-- The first claims of one statement, which also inserts this row. While they are in flight, no index of `entry` finds
-- them. The row is deleted when every outcome is recorded, or when the lease has ended and the claims without an
-- outcome have been given a `due_at`.
create table claim_batch (
    token      uuid primary key,
    lease_ends timestamptz not null,
    ids        uuid[] not null
)
-- Keeps 500 ids on the page.
with (toast_tuple_target = 8160);
create index claim_batch_lease on claim_batch (lease_ends);
comment on table claim_batch is
    'Batches of first attempts in progress. A batch is deleted once its outcomes are recorded.';

-- The claims of a batch that the provider accepted. A row is written only while its batch exists, so it cannot
-- contradict a resolver that has taken over.
create table acceptance (
    token        uuid not null,
    at           timestamptz not null,
    ids          uuid[] not null,
    -- Parallel to `ids`.
    provider_ids text[] not null,
    primary key (token, at),
    constraint every_one_has_a_place check (cardinality(ids) = cardinality(provider_ids))
)
with (toast_tuple_target = 8160);
-- Ids do not compress.
alter table acceptance alter ids set storage external, alter provider_ids set storage external;
-- For retention.
create index acceptance_at on acceptance (at);
comment on table acceptance is 'Batches of accepted first attempts. Part of the view "notification".';

create view notification as
    select e.id, e.channel, e.key, e.recipient, e.content, e.stream, e.seq, e.send_at, e.expires_at, e.accepted_at,
        case when a.at is null then e.phase else 'sent' end as phase,
        e.attempt, e.sends, e.generation, e.provider, e.request_hash, e.token as owner, e.due_at, e.waits_since,
        e.first_request_at, e.last_request_at, e.doubt_since, e.doubt_cause, e.doubt_generation,
        e.checks, e.empty_reads, e.possible_duplicates,
        coalesce(a.provider_id, e.provider_id) as provider_id,
        case when a.at is null then e.settled_by else 'answer' end as settled_by,
        coalesce(e.settled_at, a.at) as settled_at,
        e.parked_at, e.last_text, e.delivery, e.delivery_at,
        e.phase as entry_phase
    from entry e left join lateral (
        select at, provider_ids[array_position(ids, e.id)] as provider_id
        from acceptance
        where e.phase = 'sending' and e.due_at is null and token = e.token and e.id = any(ids)
        -- A retried write can record an acceptance twice.
        limit 1
    ) a on true;
comment on view notification is 'The current state of every notification. Query this view, not the table "entry".';
comment on column notification.id is
    'The reference that providers receive, except that they get the generation in the last four digits.';
comment on column notification.key is
    'The producer''s key, unique within the channel. Not indexed: `nuncio explain KEY` is faster.';
comment on column notification.recipient is
    'Normalized: E.164, or an email address with a lowercase ASCII domain. Empty if erased on request, or if '
    'cancelled before the message arrived.';
comment on column notification.content is 'JSON in UTF-8: convert_from(content, ''UTF8'')::json.';
comment on column notification.accepted_at is
    'When nuncio accepted the notification. For the provider''s acceptance, see settled_at.';
comment on column notification.phase is
    'Open: queued, sending, parked (in doubt, needs an operator). Final: sent; failed, expired, superseded, '
    'suppressed, cancelled (definitely not sent); unconfirmed (possibly sent, will not be resent).';
comment on column notification.attempt is
    'The number of the latest claim, including the resolver''s. For the number of requests, see sends.';
comment on column notification.sends is 'The number of requests that were or may have been made.';
comment on column notification.provider is
    'The current or last provider. It may not have received a request: see sends.';
comment on column notification.due_at is
    'When it is next processed. Null if final, parked, waiting in a stream, or in its first request.';
comment on column notification.first_request_at is 'A lower bound on the time of its requests: the time of the claim.';
comment on column notification.last_request_at is 'An upper bound on the time of its requests: the end of a lease.';
comment on column notification.doubt_since is 'When it became unknown whether it was sent. Null once that is known.';
comment on column notification.possible_duplicates is 'The number of times that it was resent while in doubt.';
comment on column notification.settled_by is
    'The proof that it was sent: answer, replay, look_up, inferred, receipt or person.';
comment on column notification.settled_at is 'When it reached a final phase.';
comment on column notification.last_text is
    'The provider''s message, or the error, from the last attempt that was not accepted.';
comment on column notification.delivery is
    'The delivery status that the provider reported. Null means no report, not undelivered.';
comment on column notification.entry_phase is
    'Like phase, but most sent notifications show as sending. Faster for filtering on other phases.';

-- Each branch has its own index: due and leased rows, first claims, and parked rows.
create view open_notification as
    select n.*, n.due_at as look_at from notification n where n.due_at is not null
    union all
    select n.*, n.last_request_at from notification n
    where n.id = any(array(select unnest(ids) from claim_batch)) and n.phase = 'sending' and n.due_at is null
    union all
    select n.*, null from notification n where n.parked_at is not null;
comment on view open_notification is
    'Notifications that are not final, except those waiting for their turn in a stream.';
comment on column open_notification.look_at is
    'When it is next processed. A notification that is still sending after this time is in doubt.';
