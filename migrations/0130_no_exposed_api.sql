-- An API without tokens refuses every request through a proxy, so the finding `api_exposed` no longer exists.
alter table process drop column forwarded_at;

-- No process evaluates an unknown code, so its open findings and incidents end here. Each end is recorded as a change,
-- which is posted like any other and resolves its page. A finding that was never confirmed was never reported.
delete from finding where code = 'api_exposed' and ended_at is null and not is_confirmed;

with ended as (update finding set ended_at = now() where code = 'api_exposed' and ended_at is null returning *)
insert into finding_change (finding_id, event, at, is_critical, was_critical, count, total)
select id, 'ended', ended_at, is_critical, was_critical, count, total from ended;

-- An incident without changes was never posted, and neither is its end.
update incident set changed_at = now(), record = jsonb_set(record, '{changes}', record->'changes' || jsonb_build_object(
        'event', 'ended', 'at', now(), 'level', record->'level', 'highest_level', record->'highest_level'))
where record->'key'->>'code' = 'api_exposed' and ended_at is null and record->'changes' <> '[]';

update incident set ended_at = now(), record = record || jsonb_build_object('ended_at', now())
where record->'key'->>'code' = 'api_exposed' and ended_at is null;
