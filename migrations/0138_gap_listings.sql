-- Keeps what the providers' logs show about a gap, so that a message whose row it has lost is recognized for a day.

create table gap_listing (
    noticed_at timestamptz not null,
    provider   text not null,
    tried_at   timestamptz not null,
    listed_at  timestamptz,
    is_final   boolean not null,
    primary key (noticed_at, provider)
);
comment on table gap_listing is 'The progress of listing the providers'' logs after a gap.';

create table gap_record (
    identity        bytea primary key,
    since           timestamptz not null,
    noticed_at      timestamptz not null,
    notification_id uuid,
    recipient       bytea,
    fingerprint     bytea,
    taken_by        uuid,
    is_applied      boolean not null default false
);
create index gap_record_named on gap_record (notification_id) where notification_id is not null;
create index gap_record_untaken on gap_record (fingerprint) where fingerprint is not null and taken_by is null;
create index gap_record_taken on gap_record (taken_by) where taken_by is not null;
create index gap_record_unapplied on gap_record (taken_by) where taken_by is not null and not is_applied;
comment on table gap_record is 'Messages that a provider sent in a gap, and whose rows the ledger has lost.';

create table gap_arrival (
    notification_id uuid primary key,
    noticed_at      timestamptz not null,
    recipient       bytea not null,
    fingerprint     bytea,
    waits_until     timestamptz
);
create index gap_arrival_waiting on gap_arrival (waits_until) where waits_until is not null;
comment on table gap_arrival is 'Notifications that arrived after a gap, and that the gap may have lost.';

create function is_reused_key(own text, accepted_at timestamptz, doubt_generation integer, logged text, logged_at timestamptz)
returns boolean
    language sql stable as $$
    select case when own like '%@%' then logged like '%@%' and logged not like '%*%' and logged <> lower(own)
            else own ~ '[0-9]{8}$' and logged ~ '[0-9]{8}$' and right(logged, 8) <> right(own, 8) end is true
        and doubt_generation is distinct from gap_generation()
        and exists (select from gap
            where noticed_at < accepted_at and logged_at <= greatest(sends_end, noticed_at) + interval '1 minute')
$$;
comment on function is_reused_key(text, timestamptz, integer, text, timestamptz) is
    'Whether a record from a gap has the send key of a later notification, but another recipient.';
