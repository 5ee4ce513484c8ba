-- The ledger: one row a notification, one row a thing that was tried or decided about it, and
-- the messages that could not become a row.
--
-- To read it, ask the view `notification`. What it shows of one comes from two tables: its entry, and,
-- where nothing happened but that it was claimed and accepted, the acceptance.

create type phase as enum (
    'queued', 'sending', 'parked',
    'sent', 'failed', 'expired', 'superseded', 'suppressed', 'cancelled', 'unconfirmed'
);

-- In the order in which a later one replaces an earlier one (see domain::receipt).
create type delivery as enum (
    'accepted', 'forwarded', 'undelivered', 'bounced', 'delivered', 'complained'
);

create table entry (
    -- Derived from channel and key (see domain::identity), so this one index is both the
    -- uniqueness that makes a redelivery harmless and the look-up by our reference.
    id                  uuid primary key,
    channel             text not null,
    key                 text collate "C" not null,
    recipient           text not null,
    -- JSON as bytes: jsonb cost 15 to 20 % of Postgres's time and is never queried.
    content             bytea not null,
    stream              text collate "C",
    seq                 bigint,
    send_at             timestamptz,
    -- As the producer gave it, or else by the channel's default age. Never changed: it may be part of
    -- the request.
    expires_at          timestamptz,
    accepted_at         timestamptz not null default now(),

    -- An accepted first claim stays in `sending` here, without a due_at: see acceptance.
    phase               phase not null,
    -- The fence: every write that changes the phase names the attempt that it belongs to.
    attempt             integer not null,
    -- Requests made, or perhaps made.
    sends               integer not null,
    -- Which send key is in use; 1 unless a recorded decision made another.
    generation          integer not null default 1,
    -- The provider of the last attempt, and what its request looked like under this send key.
    provider            text not null,
    request_hash        bytea,
    -- The claim that holds, or last held, the row.
    owner               uuid,
    -- When somebody has to look at it: due, for a queued row; the end of the lease, for a sending one.
    -- A first claim has none, unless it is looked at again: see claim_batch.
    due_at              timestamptz,
    -- Since when it waits for its turn in its stream, out of the way of what is due. It keeps its
    -- place in line should it come to rest there.
    waits_since         timestamptz,
    -- Bounds, by this clock, of the time in which requests under this send key can have been made.
    first_request_at    timestamptz,
    last_request_at     timestamptz,

    doubt_since         timestamptz,
    doubt_cause         text,
    -- The send key (by its generation) under which the doubt began.
    doubt_generation    integer,
    -- Resolver passes that taught nothing, and settled look-ups by recipient that found nothing.
    checks              integer not null default 0,
    empty_reads         integer not null default 0,
    -- Times that it was sent again while in doubt.
    possible_duplicates integer not null default 0,

    -- What the provider calls it. See provider_message, too.
    provider_id         text,
    settled_by          text,
    settled_at          timestamptz,
    parked_at           timestamptz,
    -- The provider's last words, cleaned.
    last_text           text,
    -- What receipts say became of it at the other end, and when, by the provider's clock. Apart from
    -- the phase: a failed delivery never makes a notification be sent again.
    delivery            delivery,
    delivery_at         timestamptz,

    constraint key_has_a_size check (octet_length(key) between 1 and 1024),
    constraint seq_belongs_to_a_stream check ((seq is null) = (stream is null)),
    constraint due_exactly_while_open check (case phase
        when 'queued' then (due_at is not null) = (waits_since is null)
        when 'sending' then due_at is not null
            or (attempt = 1 and doubt_since is null and last_request_at is not null)
        else due_at is null end),
    constraint waits_before_the_first_attempt check (
        waits_since is null or (attempt = 0 and stream is not null)),
    constraint parked_at_exactly_while_parked check ((parked_at is not null) = (phase = 'parked')),
    constraint settled_exactly_at_rest check (
        (settled_at is not null) = (phase not in ('queued', 'sending', 'parked'))),
    constraint sent_exactly_by_proof check ((settled_by is not null) = (phase = 'sent')),
    constraint owned_exactly_once_attempted check ((owner is not null) = (attempt > 0)),
    constraint doubt_is_whole check (num_nulls(doubt_since, doubt_cause, doubt_generation) in (0, 3)),
    constraint parked_and_unconfirmed_are_in_doubt check (
        phase not in ('parked', 'unconfirmed') or doubt_since is not null),
    constraint certain_phases_are_not_in_doubt check (
        phase not in ('sent', 'failed', 'expired', 'superseded', 'suppressed', 'cancelled')
        or doubt_since is null),
    constraint claimed_request_is_known check (phase <> 'sending' or request_hash is not null),
    constraint counts_do_not_go_below_zero check (
        least(attempt, sends, checks, empty_reads, possible_duplicates) >= 0),
    -- As many as a send key can name.
    constraint generation_fits_a_send_key check (generation between 1 and 65535),
    constraint delivery_has_its_time check ((delivery is null) = (delivery_at is null))
)
-- Most rows are never updated. The rest find room on their page: an update that changes nothing that an
-- index names writes no index again.
with (fillfactor = 90, autovacuum_vacuum_scale_factor = 0.05);

-- Rows that somebody has to look at: due ones, and leases after which the resolver looks again. By
-- channel, so that what waits on one is not in the way of the others.
create index entry_open on entry (channel, due_at) where due_at is not null;
create index entry_parked on entry (parked_at) where parked_at is not null;
-- For retention and for looking at a day. A BRIN index would be smaller, and useless once the pages of
-- forgotten rows are used again.
create index entry_accepted on entry (accepted_at);

-- The first claims of one statement, found here and in no index while they are sent. The record
-- comes with them, in the same statement. It goes when the outcome of each is written, or when
-- the lease is over and those without an outcome were given a due_at.
create table claim_batch (
    token      uuid primary key,
    -- '-infinity' once nothing more may be written as accepted under it.
    lease_ends timestamptz not null,
    ids        uuid[] not null
)
-- 500 ids stay on the page.
with (toast_tuple_target = 8160);
create index claim_batch_lease on claim_batch (lease_ends);

-- Which claims of such a statement were accepted, and nothing else is to be said of them: many in one
-- row, since a row each, or an update, costs Postgres three times as much. Written only while the claims'
-- record is there, so it is never at odds with what somebody else decided.
create table acceptance (
    token        uuid not null,
    at           timestamptz not null,
    ids          uuid[] not null,
    -- What the provider calls each.
    provider_ids text[] not null,

    constraint every_one_has_a_place check (cardinality(ids) = cardinality(provider_ids))
)
with (toast_tuple_target = 8160);
-- Compressing ids gains nothing.
alter table acceptance alter ids set storage external, alter provider_ids set storage external;
create index acceptance_token on acceptance (token);
-- For retention.
create index acceptance_at on acceptance (at);

-- By which of a provider's ids a notification may have to be found, where the provider does not always
-- name our key: whose receipt is this, and is this record of the log already another notification's?
-- There may be several of one, and one may be here twice.
create table provider_message (
    provider_id     text not null,
    notification_id uuid not null,
    at              timestamptz not null
);
create index provider_message_id on provider_message (provider_id);
-- For retention.
create index provider_message_at on provider_message (at);

-- Every notification as it stands.
create view notification as
    select e.id, e.channel, e.key, e.recipient, e.content, e.stream, e.seq, e.send_at, e.expires_at,
        e.accepted_at,
        case when a.at is null then e.phase else 'sent' end as phase,
        e.attempt, e.sends, e.generation, e.provider, e.request_hash, e.owner, e.due_at, e.waits_since,
        e.first_request_at, e.last_request_at, e.doubt_since, e.doubt_cause, e.doubt_generation,
        e.checks, e.empty_reads, e.possible_duplicates,
        coalesce(a.provider_id, e.provider_id) as provider_id,
        case when a.at is null then e.settled_by else 'answer' end as settled_by,
        coalesce(e.settled_at, a.at) as settled_at,
        e.parked_at, e.last_text, e.delivery, e.delivery_at,
        -- By which a reader of many can leave most out before it is known which of them were accepted.
        e.phase as entry_phase
    from entry e left join lateral (
        select at, provider_ids[array_position(ids, e.id)] as provider_id
        from acceptance
        where e.phase = 'sending' and e.due_at is null and token = e.owner and e.id = any(ids)
        -- One is enough, should an outcome have been written twice.
        limit 1
    ) a on true;

-- Every one that is not at rest; look_at is due_at, or the end of the lease of a first claim.
create view open_notification as
    select n.*, n.due_at as look_at from notification n where n.due_at is not null
    union all
    select n.*, n.last_request_at from notification n
        where n.id = any(array(select unnest(ids) from claim_batch))
            and n.phase = 'sending' and n.due_at is null
    union all
    select n.*, null from notification n where n.parked_at is not null;

-- What was tried and decided, in words. A notification that is accepted at the first try has none.
create table history (
    id              bigint generated always as identity primary key,
    notification_id uuid not null references entry (id) on delete cascade,
    at              timestamptz not null default clock_timestamp(),
    attempt         integer not null,
    actor           text not null,
    event           text not null,
    detail          text not null
);
create index history_of_notification on history (notification_id, id);

-- Messages that could not become a row, with their bytes and the reason. The same message on the same
-- queue for the same reason is one row, so a redelivery does not fill the table.
create table quarantine (
    id           bigint generated always as identity primary key,
    queue        text not null,
    reason       text not null,
    detail       text not null,
    -- Empty for a message over the size limit, of which only size and hash are kept, and once it is
    -- released or dropped.
    body         bytea not null,
    body_size    bigint not null,
    body_sha256  bytea not null,
    -- What the broker said beside the body, as far as it can make a key or tell an age.
    message_id   text,
    content_type text,
    event_source text,
    event_id     text,
    occurred_at  timestamptz,
    -- SHA-256 over the body's hash and these four: two notifications may have equal bodies, and
    -- their keys in the message id.
    digest       bytea not null,
    first_at     timestamptz not null default now(),
    last_at      timestamptz not null default now(),
    seen         bigint not null default 1,
    -- A message that comes again is held again, whatever was decided before.
    state        text not null default 'held',

    constraint seen_at_least_once check (seen >= 1),
    constraint hashes_are_sha256 check (octet_length(body_sha256) = 32 and octet_length(digest) = 32),
    constraint event_is_whole check ((event_source is null) = (event_id is null)),
    constraint state_is_known check (state in ('held', 'released', 'dropped')),
    constraint only_held_ones_keep_bytes check (state = 'held' or body = ''),
    unique (queue, digest, reason)
);

-- What people did with it.
create table quarantine_history (
    id            bigint generated always as identity primary key,
    quarantine_id bigint not null references quarantine (id) on delete cascade,
    at            timestamptz not null default clock_timestamp(),
    actor         text not null,
    event         text not null,
    detail        text not null
);
create index history_of_quarantined on quarantine_history (quarantine_id, id);
