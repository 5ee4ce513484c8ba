-- An insert whose commit was not confirmed is retried, and must not take its own rows for duplicates.
alter table entry add intake_token uuid;
comment on column entry.intake_token is
    'The token of the insert, by which its retry recognizes the row. Null for a first claim, whose `token` has it, unless that claim is taken over.';
