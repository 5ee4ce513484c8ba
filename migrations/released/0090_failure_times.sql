-- When messages failed, so that the findings can tell whether any succeeded since. May run again.

-- When a worker first saw each of the latest messages in the channel's dead-letter queue, oldest first.
alter table monitored_channel add column if not exists dead_lettered_at timestamptz[];

-- A row now spans a minute. These columns are null in the rows of earlier releases.
alter table intake_refusal
    -- When each of the latest messages was refused, by its fingerprint of 16 bits, which identifies nobody.
    add column if not exists messages jsonb,
    -- The refusals that did not fit into `messages`.
    add column if not exists overflow bigint,
    -- The file and line of the template or rule that failed last.
    add column if not exists location text;
