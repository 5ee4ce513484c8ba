-- What people have decided about many notifications at once. It is written down as it was shown, and then carried out,
-- so it can be stopped, continued and looked up. May run again, on a ledger of which an older backup has replaced a part.
create table if not exists decision (
    -- By which a person names it.
    id           bigint generated always as identity,
    at           timestamptz not null default now(),
    actor        text not null,
    reason       text not null,
    -- Which notifications were asked for, and what is done, in words.
    about        text not null,
    total        integer not null,
    -- What became of them so far.
    done         integer not null default 0,
    moved        integer not null default 0,
    refused      integer not null default 0,
    -- None while it was only shown: nothing is done before somebody says yes.
    confirmed_at timestamptz,
    ended_at     timestamptz
);
-- No key here and below: a worker may have started before somebody restores a backup, whose rows must find their place.
create index if not exists decision_id on decision (id);
alter table decision replica identity full;

create table if not exists decided (
    decision_id     bigint not null,
    place           integer not null,
    notification_id uuid not null,
    -- As it was shown: a change takes place only if it still stands so. Texts, since a restore drops the types of the
    -- ledger's columns.
    phase           text not null,
    attempt         integer not null,
    sends           integer not null,
    -- sent, resend, close or cancel.
    action          text not null,
    proof           text,
    provider_id     text,
    -- done, moved or refused; none before its turn.
    outcome         text,
    -- Why it was refused.
    why             text
)
-- An outcome finds room on the page of its row.
with (fillfactor = 80);
create index if not exists decided_place on decided (decision_id, place);
alter table decided replica identity full;

comment on table decision is 'What people have decided about many notifications at once: nuncio decisions shows it.';
comment on column decision.confirmed_at is 'None while it was only shown: nothing is done then.';
comment on table decided is 'Each notification of a decision: as it was shown, and what became of it.';
comment on column decided.outcome is 'done, moved (it had changed in the meantime) or refused. None before its turn.';
