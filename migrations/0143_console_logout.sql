-- Lets logging out end a console session in every process.

create table console_logout (
    session_id uuid primary key,
    -- When the session would have ended by itself. A later logout then deletes the row.
    expires_at timestamptz not null
);
comment on table console_logout is 'Console sessions whose users have logged out, so that no process accepts their cookies.';
