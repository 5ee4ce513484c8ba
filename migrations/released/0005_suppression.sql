-- The suppression list: who is not written to, without one plain address.

create table suppression (
    kind      text not null,
    -- suppression_hash() of the address.
    recipient bytea not null,
    reason    text not null,
    -- Who said so, a provider or a person, and in which words.
    told_by   text not null,
    detail    text not null,
    since     timestamptz not null default now(),

    primary key (recipient, kind),
    constraint kind_is_known check (kind in ('sms', 'email')),
    constraint recipient_is_a_hash check (octet_length(recipient) = 32),
    constraint reason_is_known check (reason in ('opted_out', 'complained', 'bounced', 'by_hand'))
);

-- Who was on it before; who took them off, and why.
create table suppression_past (
    id         bigint generated always as identity primary key,
    kind       text not null,
    recipient  bytea not null,
    reason     text not null,
    told_by    text not null,
    detail     text not null,
    since      timestamptz not null,
    until      timestamptz not null default now(),
    removed_by text not null,
    why        text not null
);
create index suppression_past_of_recipient on suppression_past (kind, recipient);

-- The key of all hashes: it stays the same for as long as there is a list. As it was made here, from
-- Postgres's strong random numbers, or sealed with the secret of the configuration.
create table suppression_key (
    one   boolean primary key default true,
    key   bytea not null default sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())),
    nonce bytea,
    constraint there_is_one_key check (one),
    -- A sealed one has a tag of 16 bytes.
    constraint key_is_whole check (octet_length(key) = case when nonce is null then 32 else 48 end)
);
insert into suppression_key default values;

-- HMAC-SHA256 (RFC 2104) of an address in canonical form. Where a worker is about to claim rows that are
-- there, only the database knows their recipients; of new ones the worker computes it, which is
-- cheaper. The two keys are the one key as RFC 2104 puts it before the two hashes.
--
-- Ann@example.org and ann@example.org are one person here, though perhaps not to a mail server.
create function suppression_hash(address text, inner_key bytea, outer_key bytea) returns bytea
    language sql stable parallel safe
    as $$
        select sha256(outer_key
            || sha256(inner_key || convert_to(lower(address collate "C"), 'UTF8')))
    $$;

-- The entry under a hash, if it is on the list. Postgres makes this a part of the statement that asks:
-- nothing is looked for while the list is empty, and "limit 1" keeps a plan that was made then from
-- reading all of a list that has grown long.
create function suppression_under(of_kind text, hash bytea) returns setof suppression
    language sql stable
    as $$
        select s.* from suppression s
        where (select exists (select from suppression)) and s.kind = of_kind and s.recipient = hash
        limit 1
    $$;

-- The entry of an address, if it is on the list. Nothing is hashed while the list is empty.
create function suppression_of(of_kind text, address text, inner_key bytea, outer_key bytea)
    returns setof suppression
    language sql stable
    as $$
        select s.*
        from suppression_under(of_kind, suppression_hash(address, inner_key, outer_key)) s
    $$;
