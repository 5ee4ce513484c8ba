-- For an index of the metadata, which a ledger only has if somebody builds it: docs/benchmark.md. Hashes of the notes, since
-- a note may be longer than an index can hold; what they find is compared with the content. May run again, on a ledger of
-- which an older backup has replaced a part.
--
-- The metadata is the last field of the content. Without the quotes that are escaped, `","` stands between two notes, or
-- is a name or a value that is a comma. The signs around a note are left out, which makes that no difference.
create or replace function metadata_hashes(content bytea) returns integer[]
language sql immutable strict parallel safe as $$
    select array(select hashtext(btrim(note, '",:')) from unnest(string_to_array(replace(replace(encode(
        -- This doubles each backslash.
        substring(content from start for greatest(octet_length(content) - start - 2, 0)), 'escape'),
        '\\\\', '\.'), '\\"', '\q'), '","')) note)
    from (select nullif(position('"metadata":{"'::bytea in content), 0) + 13 as start) metadata
$$;
comment on function metadata_hashes is 'Hashes of the metadata of a notification, for an index.';
