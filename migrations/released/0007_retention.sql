-- How far back the ledger may have forgotten: of a notification that was accepted before this moment
-- there may be no row any more. Written by retention before it deletes; no row until it has.
create table forgotten (
    before timestamptz not null,
    one_row boolean primary key default true,
    constraint there_is_one_row check (one_row)
);
