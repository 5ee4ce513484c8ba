-- Email attachments. `entry.content` begins with the list of a notification's attachments, and their bytes are stored
-- here once per hash. Idempotent, and without unique keys, because a restore may replace part of a ledger.

create table if not exists attachment_file (
    sha256  bytea not null,
    content bytea not null
);
-- Most attachments are compressed already.
alter table attachment_file alter content set storage external, replica identity full;
create index if not exists attachment_file_sha256 on attachment_file (sha256);
comment on table attachment_file is 'The bytes of attachments, once per hash.';

-- Written before the notification's row, so that no row is committed without its files.
create table if not exists attachment (
    notification_id uuid not null,
    sha256          bytea not null,
    size            integer not null,
    stored_at       timestamptz not null default now()
);
alter table attachment replica identity full;
create index if not exists attachment_of_notification on attachment (notification_id);
create index if not exists attachment_sha256 on attachment (sha256);
comment on table attachment is 'Which notification uses which file. A file is deleted with its last use.';

-- Serializes storing and releasing a file until the transaction ends. The functions below read only after taking these
-- locks, each statement with a new snapshot. Hashes share 64 locks, which are taken in order.
create or replace function lock_attachment_files(hashes bytea[]) returns void language plpgsql as $$
declare
    bucket integer;
begin
    for bucket in select distinct get_byte(hash, 0) % 64 from unnest(hashes) hash order by 1 loop
        perform pg_advisory_xact_lock(4850194, bucket);
    end loop;
end $$;

-- The first three arrays list uses, and the last two list distinct files.
create or replace function store_attachments(
    ids uuid[], used_hashes bytea[], sizes integer[], hashes bytea[], contents bytea[]
) returns void language plpgsql as $$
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

-- Whether a notification's row does not list the file. Without a row, a recent use may belong to a claim in progress.
create or replace function is_unused_attachment(of_id uuid, hash bytea, stored_at timestamptz) returns boolean
language sql stable as $$
    select coalesce(
        (select substring(content for 15) <> '{"attachments":'
            or position(convert_to(encode(hash, 'hex'), 'UTF8') in content) = 0
         from entry where id = of_id),
        stored_at < now() - interval '1 hour')
$$;

-- Deletes the files that these notifications no longer list, unless others use them. Returns the number of files. Call
-- it after erasing or deleting rows, in the same statement or later.
create or replace function release_attachments(ids uuid[]) returns bigint language plpgsql as $$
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

-- Skipping the row, instead of raising an error, lets the statement claim its other rows.
create or replace function skip_row() returns trigger language plpgsql as $$
begin
    return null;
end $$;

-- Released workers read content with attachments as empty, and would send that. The trigger keeps them from claiming or
-- taking over such a row. It recognizes them by their tokens, which are version 4 UUIDs instead of version 8. Marking a
-- gap makes no request, adds more than 1 to `attempt`, and passes.
--
-- It is installed before the first file is stored, so other ledgers do not pay for it. Runs with the owner's rights.
create or replace function guard_attachments() returns void
    language plpgsql security definer set lock_timeout = '2s' as $$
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

do $$ begin
    execute format('alter function guard_attachments() set search_path = %I, pg_temp', current_schema());
end $$;
