-- A notification's content, its attachments, and the copies of a message with several recipients.
--
-- `entry.content` is JSON, but these functions match its bytes. So the order of its fields is part of the format.

create function is_content_erased(content bytea) returns boolean
    language sql immutable parallel safe as $$
    select substring(content for 18) = '{"content_erased":'::bytea
$$;
comment on function is_content_erased(bytea) is 'Whether keep_content has replaced this value of notification.content.';

create function is_erased(content bytea) returns boolean
    language sql immutable parallel safe as $$
    select substring(content for 18) = '{"content_erased":'::bytea or substring(content for 10) = '{"erased":'::bytea
$$;
comment on function is_erased(bytea) is
    'Whether keep_content or nuncio forget has replaced this value of notification.content.';

-- The last field of the content, `"metadata":{…}}`. No text can imitate it, because a text's quotes are escaped.
create function content_metadata(content bytea) returns bytea
    language sql immutable parallel safe as $$
    select substring(content from nullif(position('"metadata":{'::bytea in content), 0))
$$;

-- The other fields, for comparing two messages. The result lacks the comma or brace that follows them.
create function content_without_metadata(content bytea) returns bytea
    language sql immutable as $$
    select substring(content for greatest(length(content) - coalesce(length(content_metadata(content)), 0) - 1, 0))
$$;

-- For the optional index `entry_metadata`: see docs/operations/scaling.md. It hashes each pair, because a pair may be
-- too long for an index. Queries compare what they find with the content.
--
-- Once escaped quotes are replaced, `","` is either the boundary between two pairs, or a name or value that is a comma.
-- Trimming the punctuation around each part makes both cases alike.
create function metadata_hashes(content bytea) returns integer[]
    language sql immutable strict parallel safe as $$
    select array(select hashtext(btrim(note, '",:')) from unnest(string_to_array(replace(replace(encode(
        -- This doubles each backslash.
        substring(content from start for greatest(octet_length(content) - start - 2, 0)), 'escape'),
        '\\\\', '\.'), '\\"', '\q'), '","')) note)
    from (select nullif(position('"metadata":{"'::bytea in content), 0) + 13 as start) metadata
$$;
comment on function metadata_hashes(bytea) is 'Hashes of the metadata of a notification, for an index.';

create function content_fingerprint(content bytea) returns integer
    language sql immutable strict parallel safe as $$
    select hashtext(translate(split_part(encode(substring(content for 256), 'escape'), '","', 1), '0123456789', ''))
$$;
comment on function content_fingerprint(bytea) is
    'Equal for messages whose texts have the same prefix, ignoring digits.';

-- The predicate of the index `entry_own_sender`. It also matches a metadata name that ends in "from".
create function may_have_own_sender(recipient text, content bytea) returns boolean
    language sql immutable parallel safe as $$
    select starts_with(recipient, '+') and position('from":"'::bytea in content) > 0
$$;

-- The bytes of attachments. The content of a notification begins with the list of its files' hashes.
create table attachment_file (
    sha256     bytea not null,
    content    bytea not null,
    -- Part of the key, so that a restored row cannot collide with one of a new ledger.
    created_at timestamptz not null default now(),
    primary key (sha256, created_at)
);
-- Most attachments are already compressed.
alter table attachment_file alter content set storage external;
comment on table attachment_file is 'The bytes of attachments, once per hash.';

-- The uses of each file. They are written before the notification's row, so that no row is committed without its files.
create table attachment (
    notification_id uuid not null,
    sha256          bytea not null,
    size            integer not null,
    stored_at       timestamptz not null default now(),
    primary key (notification_id, sha256)
);
create index attachment_sha256 on attachment (sha256);
comment on table attachment is 'Which notification uses which file. A file is deleted with its last use.';

-- Serializes storing and releasing a file until the transaction ends. Hashes share 64 locks, which are taken in order.
-- The functions below read only after taking them, and each of their statements has a new snapshot.
create function lock_attachment_files(hashes bytea[]) returns void
    language plpgsql as $$
declare
    bucket integer;
begin
    for bucket in select distinct get_byte(hash, 0) % 64 from unnest(hashes) hash order by 1 loop
        perform pg_advisory_xact_lock(4850194, bucket);
    end loop;
end $$;

-- The first three arrays list uses, and the last two list distinct files.
create function store_attachments(ids uuid[], used_hashes bytea[], sizes integer[], hashes bytea[], contents bytea[])
returns void
    language plpgsql as $$
begin
    perform lock_attachment_files(hashes);
    insert into attachment (notification_id, sha256, size)
    select distinct on (id, hash) * from unnest(ids, used_hashes, sizes) u(id, hash, size)
    on conflict (notification_id, sha256) do update set stored_at = excluded.stored_at;
    for i in 1 .. cardinality(hashes) loop
        if not exists (select from attachment_file where sha256 = hashes[i]) then
            insert into attachment_file (sha256, content) values (hashes[i], contents[i]);
        end if;
    end loop;
end $$;

-- Whether a notification's row does not list the file. A recent use without a row may belong to a claim in progress.
create function is_unused_attachment(of_id uuid, hash bytea, stored_at timestamptz) returns boolean
    language sql stable as $$
    select coalesce(
        (select substring(content for 15) <> '{"attachments":'
            or position(convert_to(encode(hash, 'hex'), 'UTF8') in content) = 0
         from entry where id = of_id),
        stored_at < now() - interval '1 hour')
$$;

-- Deletes the files that these notifications no longer list, unless others use them, and returns the number of files.
-- Call it after erasing or deleting rows, in the same statement or later.
create function release_attachments(ids uuid[]) returns bigint
    language plpgsql as $$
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

-- Each recipient of a message has a notification of its own, called a copy. The transaction that inserts the copies also
-- links them to their message here.
create table message_copy (
    notification_id uuid not null,
    -- The id that the message's key yields. Only the first copy of a list also has it as its own.
    message_id      uuid not null,
    message_key     text collate "C" not null,
    position        integer not null,
    -- A keyed hash of the whole list. Null for SMTP, whose recipients are independent.
    recipients      bytea,
    -- Keyed hashes of the addresses in the copy's To and Cc, by which `nuncio forget` finds it.
    shown           text[],
    -- The fingerprint of the key that made these hashes.
    list_key        bytea not null,
    stored_at       timestamptz not null default now(),
    primary key (notification_id, stored_at)
);
create index message_copy_of_message on message_copy (message_id, list_key);
create index message_copy_shown on message_copy using gin (shown) where shown is not null;
create index message_copy_shown_key on message_copy (list_key) where shown is not null;
create index message_copy_key on message_copy (message_key);
create index message_copy_stored on message_copy (stored_at);
comment on table message_copy is 'Which notifications are copies of one message, and its key.';

-- Orders a cancellation ahead of its message (exclusive) and the insertion of that message's copies (shared), which may
-- have no id in common. Messages share 64 locks, which are taken in order and held until the transaction ends.
create function lock_messages(ids uuid[], is_exclusive boolean) returns void
    language plpgsql as $$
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
