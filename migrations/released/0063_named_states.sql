-- Names for states that the released format encodes in other columns: see docs/internals/ledger.md. May run again.
--
-- Postgres inlines these functions when it plans a statement, so partial indexes still apply. Keep each a single
-- `select`, and not `strict`. Phases are `anyenum`, because a restore drops the ledger's types.

-- A first claim is found through `claim_batch`. In `entry` this stays true once it is accepted; in the view
-- `notification` it does not.
create or replace function is_batch_claim(phase anyenum, due_at timestamptz) returns boolean
language sql immutable parallel safe as $$ select phase = 'sending' and due_at is null $$;

-- The `lease_ends` of a claim batch that takes no more acceptances.
create or replace function closed_batch_lease() returns timestamptz
language sql immutable parallel safe as $$ select '-infinity'::timestamptz $$;

-- When the lease of a row in `sending` ends.
create or replace function lease_end(due_at timestamptz, last_request_at timestamptz) returns timestamptz
language sql immutable parallel safe as $$ select coalesce(due_at, last_request_at) $$;

-- Whether the holder of a row in `sending` may make a request until its lease ends. That is so after a claim or the
-- start of a replay, and no longer once the lease is extended or the outcome is recorded.
create or replace function is_request_lease(due_at timestamptz, last_request_at timestamptz) returns boolean
language sql immutable parallel safe as $$ select coalesce(due_at, last_request_at) = last_request_at $$;

-- The `process.id` of the process that made a claim token.
create or replace function token_process(token uuid) returns text
language sql immutable parallel safe as $$ select left(token::text, 13) $$;

-- The `doubt_generation` of a row that may have been sent in a gap, under any send key.
create or replace function gap_generation() returns integer
language sql immutable parallel safe as $$ select 0 $$;

-- The `recipient` of a row that was erased on request, or cancelled before its message arrived.
create or replace function no_recipient() returns text
language sql immutable parallel safe as $$ select ''::text $$;

create or replace function is_sms_recipient(recipient text) returns boolean
language sql immutable parallel safe as $$ select recipient <> '' and strpos(recipient, '@') = 0 $$;

-- The `request_hash` of a row whose request has not been rendered yet.
create or replace function unknown_request_hash() returns bytea
language sql immutable parallel safe as $$ select ''::bytea $$;

-- The `request_hash` of an erased row.
create or replace function erased_request_hash() returns bytea
language sql immutable parallel safe as $$ select 'erased'::bytea $$;

-- The end of stored content from its last field, `"metadata":{…}}`. No text can imitate that, because its quotes are
-- escaped.
create or replace function content_metadata(content bytea) returns bytea
language sql immutable parallel safe as $$
    select substring(content from nullif(position('"metadata":{'::bytea in content), 0))
$$;

-- The predicate of the index `entry_own_sender`. A metadata name that ends in "from" matches too.
create or replace function may_have_own_sender(recipient text, content bytea) returns boolean
language sql immutable parallel safe as $$
    select starts_with(recipient, '+') and position('from":"'::bytea in content) > 0
$$;

-- Whether another notification has taken this position in the stream, or a later one.
create or replace function is_behind_stream(seq bigint, id uuid, stream_seq bigint, taken_by uuid) returns boolean
language sql immutable parallel safe as $$ select stream_seq > seq or (stream_seq = seq and taken_by <> id) $$;

-- The `due_at` of an event whose retry an operator has requested.
create or replace function manual_retry_time() returns timestamptz
language sql immutable parallel safe as $$ select '-infinity'::timestamptz $$;

-- The `channel` of the row in `content_cursor` that tracks the search for unscrubbed rows.
create or replace function scrub_cursor() returns text
language sql immutable parallel safe as $$ select ''::text $$;

-- Whether `at` is in a period. Each bound is a time, or seconds before now, or absent.
create or replace function in_period(
    at timestamptz, since timestamptz, since_ago float8, until timestamptz, until_ago float8) returns boolean
language sql stable parallel safe as $$
    select at >= coalesce(since, now() - make_interval(secs => since_ago), '-infinity')
        and at < coalesce(until, now() - make_interval(secs => until_ago), 'infinity')
$$;

-- The reservations that other notifications hold in a recipient's `per_recipient` quota, if there are enough to
-- exhaust it. One whose notification was pruned counts as used.
create or replace function quota_reservations(
    of_channel text, recipient_hash bytea, except_id uuid, period_seconds float8, quota bigint)
returns table (id uuid, at timestamptz, state text)
language sql stable as $$
    select other.id, other.at, coalesce((
        select case when n.phase = 'sent' or n.doubt_since is not null then 'used'
            when n.phase = 'sending' then 'in flight' else 'free' end
        from notification n where n.id = other.id), 'used')
    from recipient_quota q, unnest(q.ids, q.times) as other(id, at)
    where q.channel = of_channel and q.recipient = recipient_hash and cardinality(q.ids) >= quota
        and other.id <> except_id and other.at > now() - make_interval(secs => period_seconds)
$$;

-- Not columns of `history`: adding them would wait for a running backup. Lines of earlier releases have no row here.
-- No unique key, with which restored rows could conflict, and no reference to `entry`, which would have to be locked.
create table if not exists receipt_code (
    notification_id uuid not null,
    provider        text not null,
    delivery        text not null,
    opted_out       boolean not null,
    -- The `result` label of nuncio_receipts_total.
    result          text not null,
    at              timestamptz not null default now()
);
alter table receipt_code replica identity full;
create index if not exists receipt_code_of_notification on receipt_code (notification_id);
create index if not exists receipt_code_delivery on receipt_code (delivery, at);
comment on table receipt_code is 'What the receipts in "history" reported, as codes. Holds no provider text.';
