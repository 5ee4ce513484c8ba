-- What a refusal blames: route, recipient, refused or unclear. Null for other failures, and from earlier releases.
alter table error_detail add column if not exists cause text;
