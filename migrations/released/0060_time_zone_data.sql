-- Lets `nuncio check` warn if processes convert local times differently. May run again.
alter table process add column if not exists tzdata_version text;
comment on column process.tzdata_version is 'The release of the IANA time zone data that the process uses. Null for versions before this column.';
