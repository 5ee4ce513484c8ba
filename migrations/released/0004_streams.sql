-- Where each stream stands, on channels that keep an order. A row here outlives the notifications
-- whose place it remembers for as long as one of them can come again.
create table stream (
    channel  text not null,
    name     text collate "C" not null,
    -- The highest place that was taken, and by which notification: another one with the same `seq`
    -- came too late. Neither, as long as its first ones wait for their turn.
    seq      bigint,
    taken_by uuid,
    taken_at timestamptz not null default now(),
    -- The place that stood before the last claim: what lies between had not come.
    before   bigint,
    -- When somebody has to look whose turn it is, while one waits.
    look_at  timestamptz,

    constraint place_is_whole check ((seq is null) = (taken_by is null)),
    -- The name first: it alone tells streams apart, and every claim looks for it.
    primary key (name, channel)
)
-- Updated all the time.
with (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.05);

create index stream_look on stream (channel, look_at) where look_at is not null;
-- The lines in which notifications wait.
create index entry_line on entry (channel, stream, seq) where waits_since is not null;
