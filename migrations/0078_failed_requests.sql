-- A failed request that leaves its notification open also gets a row, with that phase as its status.
alter table error_detail add column if not exists channel text;
