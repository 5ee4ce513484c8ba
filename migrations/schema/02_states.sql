-- Names for states that are derived from the columns of `entry`, or encoded in them. Statements use these names instead
-- of the encodings. New state gets a column of its own.
--
-- Postgres inlines these functions when it plans a statement, so partial indexes still apply. For that, each must
-- remain a single `select`, and must not be `strict`.

-- Whether a row is a first claim, which is found through `claim_batch`. For a row of `entry`, this stays true after the
-- acceptance. For a row of the view `notification`, it does not.
create function is_batch_claim(phase anyenum, due_at timestamptz) returns boolean
    language sql immutable parallel safe as $$ select phase = 'sending' and due_at is null $$;

-- The `lease_ends` of a claim batch that takes no more acceptances.
create function closed_batch_lease() returns timestamptz
    language sql immutable parallel safe as $$ select '-infinity'::timestamptz $$;

-- When the lease of a row in `sending` ends.
create function lease_end(due_at timestamptz, last_request_at timestamptz) returns timestamptz
    language sql immutable parallel safe as $$ select coalesce(due_at, last_request_at) $$;

-- Whether the holder of a row in `sending` may make a request until its lease ends. That is true after a claim or the
-- start of a replay, and false once the lease is extended or the outcome is recorded.
create function is_request_lease(due_at timestamptz, last_request_at timestamptz) returns boolean
    language sql immutable parallel safe as $$ select coalesce(due_at, last_request_at) = last_request_at $$;

-- Whether a row in `sending` is on the stuck list: its lease has ended, or its doubt is five minutes old, even if the
-- resolver is only waiting for its next check.
create function is_stuck(lease_ends timestamptz, doubt_since timestamptz) returns boolean
    language sql stable parallel safe
    as $$ select lease_ends <= now() or doubt_since <= now() - interval '5 minutes' $$;

-- The `process.id` of the process that made a claim. Keeping it in the token saves a column in every claim.
create function token_process(token uuid) returns text
    language sql immutable parallel safe as $$ select left(token::text, 13) $$;

-- The `doubt_generation` of a row that may have been sent in a gap: at any provider, under any send key. A row of
-- `request_scope` with this generation says that the notification has been compared with the logs since.
create function gap_generation() returns integer
    language sql immutable parallel safe as $$ select 0 $$;

-- The `recipient` of a row that was erased on request, or cancelled before its message arrived.
create function no_recipient() returns text
    language sql immutable parallel safe as $$ select ''::text $$;

-- The `request_hash` of a row that scrub_erased() has scrubbed.
create function erased_request_hash() returns bytea
    language sql immutable parallel safe as $$ select 'erased'::bytea $$;

-- Whether the recipient is a phone number.
create function is_sms_recipient(recipient text) returns boolean
    language sql immutable parallel safe as $$ select recipient <> '' and strpos(recipient, '@') = 0 $$;

create function phone_prefix(recipient text) returns text
    language sql immutable parallel safe as $$
    select case when starts_with(recipient, '+') and strpos(recipient, '@') = 0 then left(left(recipient, -3), 8) end
$$;
comment on function phone_prefix(text) is
    'The leading digits of a phone number, which identify its country. Null for other recipients.';

create function destination(recipient text) returns text
    language sql immutable parallel safe as $$
    select case when strpos(recipient, '@') > 0 then split_part(recipient, '@', -1) else phone_prefix(recipient) end
$$;
comment on function destination(text) is 'The domain of an email address, or the prefix of a phone number.';

-- The reference that a provider receives: the id, with the generation in its last four digits.
create function send_key(id uuid, generation integer) returns uuid
    language sql immutable parallel safe as $$
    select (left(id::text, 32) || lpad(to_hex(generation), 4, '0'))::uuid
$$;

-- Whether a claim may still insert its rows. It first waits for an earlier try of the same claim, so that the caller
-- can see whether that one committed.
create function is_claim_in_time(token uuid, deadline timestamptz) returns boolean
    language plpgsql strict as $$ begin
        perform pg_advisory_xact_lock(4850271, hashtext(token::text));
        return clock_timestamp() < deadline;
    end $$;

-- Whether `at` is in a period. Each bound is a time, a number of seconds before now, or absent.
create function in_period(at timestamptz, since timestamptz, since_ago float8, until timestamptz, until_ago float8)
returns boolean
    language sql stable parallel safe as $$
    select at >= coalesce(since, now() - make_interval(secs => since_ago), '-infinity')
        and at < coalesce(until, now() - make_interval(secs => until_ago), 'infinity')
$$;
