-- One line for each fact about the schema `public`. Triggers that are created on demand are left out.
with relation as (
    select * from pg_class where relnamespace = 'public'::regnamespace
), fact (object, position, description) as (
    select 'type ' || typname, 0, (select string_agg(enumlabel, ', ' order by enumsortorder) from pg_enum where enumtypid = t.oid)
    from pg_type t where typnamespace = 'public'::regnamespace and typtype = 'e'
    union all
    select 'relation ' || relname, 0, concat_ws(', ', 'kind ' || relkind::text, 'persistence ' || relpersistence::text,
        'replica identity ' || relreplident::text, array(select unnest(reloptions) order by 1),
        'comment: ' || obj_description(oid, 'pg_class'))
    from relation where relkind <> 'i'
    union all
    select 'relation ' || relname, number, concat_ws(', ',
        format('column %s: %s %s', number, attname, format_type(atttypid, atttypmod)),
        case when attnotnull then 'not null' end, 'default ' || pg_get_expr(adbin, adrelid),
        'identity ' || nullif(attidentity::text, ''), 'generated ' || nullif(attgenerated::text, ''),
        'collate ' || nullif(attcollation, 0)::regcollation, 'storage ' || attstorage::text,
        'compression ' || nullif(attcompression::text, ''), 'comment: ' || col_description(attrelid, attnum))
    from relation r, lateral (
        select *, row_number() over (order by attnum) as number
        from pg_attribute where attrelid = r.oid and attnum > 0 and not attisdropped) a
    left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
    where relkind in ('r', 'v')
    union all
    select 'relation ' || relname, 0, concat_ws(', ', 'sequence of ' || seqtypid::regtype, seqstart, seqincrement, seqcache)
    from relation r join pg_sequence on seqrelid = r.oid
    union all
    -- Postgres 18 also lists `not null` here, under a name that depends on the column's history.
    select 'relation ' || relname, 1000, format('constraint %s: %s', conname, pg_get_constraintdef(c.oid))
    from relation r join pg_constraint c on conrelid = r.oid where contype <> 'n'
    union all
    select 'relation ' || relname, 1001, concat_ws(', ', pg_get_indexdef(indexrelid),
        case when not indisvalid then 'invalid' end, 'comment: ' || obj_description(indexrelid, 'pg_class'))
    from relation r join pg_index on indrelid = r.oid
    union all
    select 'relation ' || relname, 1002, pg_get_triggerdef(t.oid)
    from relation r join pg_trigger t on tgrelid = r.oid
    where not tgisinternal and tgname !~ '^((new_)?events_for_.*|guard_erased_text|resume_erased_stream)$'
    union all
    select 'relation ' || relname, 2000 + number, format('line %s: %s', number, trim(line))
    from relation, string_to_table(pg_get_viewdef(oid), E'\n') with ordinality l (line, number) where relkind = 'v'
    union all
    select 'function ' || oid::regprocedure, 0, concat_ws(', ', 'exists', 'comment: ' || obj_description(oid, 'pg_proc'))
    from pg_proc where pronamespace = 'public'::regnamespace
    union all
    -- Indentation and comments may differ, so that rewording a comment needs no migration.
    select 'function ' || oid::regprocedure, number, format('line %s: %s', number, line)
    from pg_proc, lateral (
        select trim(line) as line, row_number() over (order by position) as number
        from string_to_table(pg_get_functiondef(oid), E'\n') with ordinality l (line, position)
        where line !~ '^\s*(--|$)') l
    where pronamespace = 'public'::regnamespace
)
select object || ': ' || description from fact order by object collate "C", position, description collate "C"
