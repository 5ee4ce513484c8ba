-- Erasure of content after a channel's keep_content. Empty unless a channel uses it. May run again.

-- How far each channel's notifications have been added to content_expiry, by accepted_at.
create table if not exists content_cursor (
    channel  text not null,
    -- The second scan follows minutes later, and finds rows that were committed late.
    is_sweep boolean not null,
    position timestamptz not null,

    primary key (channel, is_sweep)
)
with (fillfactor = 50);
comment on table content_cursor is 'How far workers have searched each channel with keep_content for content to erase.';
-- This runs again after an older backup is restored, whose rows are behind the cursors.
delete from content_cursor;

create table if not exists content_expiry (
    notification_id uuid primary key,
    channel         text not null,
    -- It is checked again keep_content after this time.
    check_from      timestamptz not null
)
with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
create index if not exists content_expiry_due on content_expiry (channel, check_from);
comment on table content_expiry is 'Notifications whose content is still to be erased.';

create or replace function is_content_erased(content bytea) returns boolean
language sql immutable parallel safe as $$
    select substring(content for 18) = '{"content_erased":'::bytea
$$;
comment on function is_content_erased is 'Whether keep_content has replaced this value of notification.content.';

create or replace function refuse_erased_content() returns trigger language plpgsql as $$
begin
    raise check_violation using
        message = 'a notification whose content was erased cannot be sent again',
        detail = format('Notification %s.', new.id),
        hint = 'Publish it under a new key.',
        table = 'entry',
        constraint = 'erased_content_is_final';
end $$;

-- Released workers read erased content as empty, and would send that after an operator's resend. The trigger is
-- installed before the first erasure, so other ledgers do not pay for it. Runs with the owner's rights.
create or replace function guard_erased_content() returns void
    language plpgsql security definer set lock_timeout = '2s' as $$
begin
    if not exists (select from pg_trigger where tgrelid = 'entry'::regclass and tgname = 'guard_erased_content') then
        create trigger guard_erased_content before update of phase, due_at on entry for each row
            when (old.due_at is null and (new.phase in ('queued', 'parked') or new.due_at is not null)
                and substring(old.content for 18) = '{"content_erased":'::bytea)
            execute function refuse_erased_content();
    end if;
exception when duplicate_object then
    null; -- Another process was first.
end $$;

do $$ begin
    execute format('alter function guard_erased_content() set search_path = %I, pg_temp', current_schema());
end $$;
