-- What the finding `channel_failing` needs to count people since a channel's last send. May run again.

alter table quarantine add column if not exists person integer;
comment on column quarantine.person is
    'A 16-bit fingerprint of the recipient. Null if nobody is missing a message, or if an earlier release wrote the row.';

alter table intake_refusal add column if not exists people jsonb;
comment on column intake_refusal.people is
    'The 16-bit fingerprints of the recipients, each with the time of its first refusal in this period.';

create or replace function last_send_at(of_channel text) returns timestamptz language sql stable as $$
    -- Statistics have the period of the last send, and a notification that was sent promptly has its time.
    select coalesce((
        select n.settled_at from (
            select id, channel from entry where accepted_at between start - interval '1 minute' and until
            order by accepted_at desc limit 10000) e
        cross join lateral (select phase, settled_at from notification where id = e.id offset 0) n
        where e.channel = of_channel and n.phase = 'sent' and n.settled_at >= start limit 1), until)
    from unnest('{60,3600,86400}'::int[]) length, lateral (
        select max(at) as start, max(at) + make_interval(secs => length) as until from stats_rollup
        where seconds = length and detail = 0 and channel = of_channel and count > 0
            and status in ('sent', 'forwarded', 'delivered', 'undelivered', 'bounced', 'complained')) period
    where start is not null order by length limit 1
$$;
comment on function last_send_at(text) is
    'When a provider last accepted a message of a channel, to within a minute. It is as current as the statistics.';
