-- nuncio's transactional outbox. A notification written here is sent once its transaction commits.
-- This script is idempotent.
create schema if not exists SCHEMA;

create table if not exists SCHEMA.outbox (
    id           bigint generated always as identity primary key,
    channel      text not null,
    key          text not null,
    message      text not null,
    at           timestamptz not null default clock_timestamp(),
    -- Set if nuncio rejects the row. Rejected rows block nothing and are deleted after 30 days.
    reason       text,
    detail       text,
    set_aside_at timestamptz
);

-- Validation is minimal, so that an unknown field cannot roll back the application's transaction. nuncio sets aside
-- the rows that it cannot send.
create or replace function SCHEMA.send(channel text, key text, message text) returns void
language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
    -- "stream" and "seq" can replace the key.
    if coalesce(channel, '') = '' or octet_length(key) > 1024
        or coalesce(key, '') = '' and coalesce(message !~ '"stream"' or message !~ '"seq"', true)
    then
        raise exception 'a notification needs a channel, and a key of 1 to 1024 bytes'
            using errcode = 'invalid_parameter_value';
    end if;
    if message is null or octet_length(message) > MAX_BYTES then
        raise exception 'a notification needs a message of at most MAX_BYTES bytes'
            using errcode = 'invalid_parameter_value',
                hint = 'For attachments, run `nuncio outbox install` with --max-attachments or --apply.';
    end if;
    insert into SCHEMA.outbox (channel, key, message) values (channel, coalesce(key, ''), message);
end $$;

create or replace function SCHEMA.send(channel text, key text, message jsonb) returns void
language sql security definer set search_path = pg_catalog, pg_temp as $$
    select SCHEMA.send(channel, key, message::text)
$$;

-- For json_build_object and to_json. It runs as the caller, so the privileges below decide who may use it.
create or replace function SCHEMA.send(channel text, key text, message json) returns void
language sql security invoker set search_path = pg_catalog, pg_temp as $$
    select SCHEMA.send(channel, key, message::text)
$$;
grant execute on function SCHEMA.send(text, text, json) to public;

-- The application's role needs only these privileges:
--   grant usage on schema SCHEMA to ROLE;
--   grant execute on function SCHEMA.send(text, text, text), SCHEMA.send(text, text, jsonb) to ROLE;
revoke execute on function SCHEMA.send(text, text, text), SCHEMA.send(text, text, jsonb) from public;
