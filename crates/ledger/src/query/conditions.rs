//! The SQL condition for each field of a [`Filter`](super::filter::Filter).
//!
//! An entry is `{ arguments } "condition",` with arguments as in `named_query!`. A condition must hold for every row if
//! its field is not set, so that Postgres drops it from the plan.

/// A list with `$own` entries, and those that all lists share. `$select` must read `arg`, and name its rows `n`.
macro_rules! filtered {
    ($title:literal, $filter:ident, $limit:ident, $select:literal, [$($own:tt)*], $order:literal) => {
        list_query!($title, $limit, $select, [
            $($own)*

            { "ids": "uuid[]" = $filter.ids.as_deref() }
            "arg.ids is null or id = any(arg.ids)",

            { "stuck": "bool" = $filter.stuck }
            "not arg.stuck or phase = 'parked'
                or (phase = 'sending' and is_stuck(lease_end(due_at, last_request_at), doubt_since))",

            { "channels": "text[]" = $filter.allowed_channels() as Option<Vec<String>> }
            "arg.channels is null or n.channel = any(arg.channels)",

            { "provider": "text" = $filter.provider }
            "arg.provider is null or n.provider = arg.provider",

            { "cause": "text" = $filter.cause.map(Doubt::as_str) }
            "arg.cause is null or arg.cause = coalesce(doubt_cause,
                case when phase = 'sending' and lease_end(due_at, last_request_at) <= now() then 'worker_lost' end)",

            {
                "since": "timestamptz" = moment_params($filter.since).0,
                "since_ago": "float8" = moment_params($filter.since).1,
                "until": "timestamptz" = moment_params($filter.until).0,
                "until_ago": "float8" = moment_params($filter.until).1
            }
            "in_period(accepted_at, arg.since, arg.since_ago, arg.until, arg.until_ago)",

            {
                "send_from": "timestamptz" = moment_params($filter.send_from).0,
                "send_from_ago": "float8" = moment_params($filter.send_from).1,
                "send_before": "timestamptz" = moment_params($filter.send_before).0,
                "send_before_ago": "float8" = moment_params($filter.send_before).1
            }
            "num_nonnulls(arg.send_from, arg.send_from_ago, arg.send_before, arg.send_before_ago) = 0
                or in_period(send_at, arg.send_from, arg.send_from_ago, arg.send_before, arg.send_before_ago)",

            { "to": "text" = $filter.to }
            "arg.to is null or lower(recipient) = lower(arg.to)",

            { "recipient_patterns": "text[]" = &$filter.recipient_patterns() }
            "cardinality(arg.recipient_patterns) = 0 or recipient ~ all(arg.recipient_patterns)",

            { "stream": "text" = $filter.stream }
            "arg.stream is null or n.stream = arg.stream",

            { "key_prefix": "text" = $filter.key_prefix }
            "arg.key_prefix is null or starts_with(key, arg.key_prefix) or starts_with(key, 'copy:')
                and (select starts_with(message_key, arg.key_prefix) from message_copy where notification_id = n.id limit 1)",

            { "metadata_patterns": "bytea[]" = &metadata_patterns(&$filter.metadata) }
            "content like all(arg.metadata_patterns)",

            // The times of acceptance change sides, because that column is sorted in descending order.
            {
                "last_doubt_since": "timestamptz" = $filter.after.map(|last| last.doubt_since),
                "last_accepted_at": "timestamptz" = $filter.after.map(|last| last.accepted_at),
                "last_id": "uuid" = $filter.after.map(|last| last.id)
            }
            "arg.last_id is null or (
                case when arg.stuck then coalesce(doubt_since, due_at, last_request_at) else arg.last_doubt_since end,
                arg.last_accepted_at, id) > (arg.last_doubt_since, accepted_at, arg.last_id)",
        ], $order)
    };
}

/// `filtered!` with the conditions on phase, delivery status and error. `$select` must also name its errors `error`.
macro_rules! matching {
    ($title:literal, $filter:ident, $limit:ident, $select:literal) => {
        filtered!($title, $filter, $limit, $select, [
            // Only a row that is sending in `entry` can be in another phase. Without that condition Postgres
            // underestimates the matches and sorts all rows.
            { "phases": "phase[]" = &$filter.phases as &[Phase] }
            "(cardinality(arg.phases) = 0 or entry_phase <> 'sending' or phase = any(arg.phases))
                and case when cardinality(arg.phases) = 0 then true
                    -- For one phase, the index `entry_phase` returns the newest first. A range plus a sort key forces
                    -- that index: Postgres would otherwise prefer the one by time.
                    when arg.ids is null and cardinality(arg.phases) = 1 and 'sent' <> all(arg.phases)
                        then entry_phase >= arg.phases[1] and entry_phase <= arg.phases[1]
                    else entry_phase = any(arg.phases) or (entry_phase = 'sending' and 'sent' = any(arg.phases)) end",

            { "deliveries": "delivery[]" = &$filter.deliveries as &[Delivery] }
            "cardinality(arg.deliveries) = 0 or delivery = any(arg.deliveries)",

            {
                "error": "text" = $filter.error,
                "error_pattern": "text" = $filter.error.as_deref().map(stored_text::code_pattern),
                "status_prefix": "text" = stored_text::REPORTS
            }
            "arg.error is null or coalesce(error.code, error.reason) = arg.error
                -- Older versions keep the code only in the provider's message.
                or not error.is_recorded and case when error.reason = delivery::text
                    then exists (select from history h where h.notification_id = n.id and h.event = 'receipt'
                        and substring(h.detail from arg.status_prefix || error.reason || '(.*)') ~ arg.error_pattern)
                    else error.reason <> 'expired' and last_text ~ arg.error_pattern end",

            // A message's copies stand for the marker that cancels further ones.
            { "with_markers": "bool" = $filter.with_markers }
            "recipient <> no_recipient() or arg.with_markers or content <> '{}'
                or (select true from message_copy where message_id = n.id and recipients is null limit 1) is null",

            {
                "ended_since": "timestamptz" = moment_params($filter.ended_since).0,
                "ended_since_ago": "float8" = moment_params($filter.ended_since).1
            }
            "num_nonnulls(arg.ended_since, arg.ended_since_ago) = 0 or in_period(
                least(settled_at, case when phase = 'sent' then last_request_at end),
                arg.ended_since, arg.ended_since_ago, null, null)",

            {
                "subset": "text" = $filter.subset.map(Subset::as_str),
                "lossy_limits": "text[]" = &$filter.lossy_limits,
                "lossy_opt_outs": "text[]" = &$filter.lossy_opt_outs,
                "lost_suppressions": "text[]" = &balance::lost_suppressions() as &[&str]
            }
            "arg.subset is null or case arg.subset
                when 'due' then due_at <= now()
                when 'scheduled' then due_at > now()
                when 'retrying' then due_at > now()
                    and (sends > 0 or attempt > 1 and (select true from failed_request d
                        where d.notification_id = n.id and d.attempt = n.attempt limit 1))
                    and greatest(accepted_at, send_at) < now() - interval '15 minutes'
                when 'resolving' then doubt_since is not null or lease_end(due_at, last_request_at) <= now()
                when 'resent' then possible_duplicates > 0
                    or generation > 1 and (select resent_generation from entry where id = n.id) is not null
                when 'sent_twice' then (possible_duplicates > 0 or generation > 1) and (
                    select count(*) > 1 from notification_requests(n.id) r
                    where r.outcome = 'accepted' and coalesce(r.delivery, '') not in ('undelivered', 'bounced'))
                when 'resend_waiting' then
                    (select r.outcome = 'pending' from provider_request r where r.notification_id = n.id and r.sends = 0)
                when 'resendable' then coalesce(delivery in ('accepted', 'forwarded'), true)
                    and coalesce(expires_at > now(), true) and recipient <> no_recipient()
                    and n.channel = any(array(select c.channel from resending_channel c
                        where coalesce(undelivered_since, late_since) is not null))
                    and (select is_pinned from entry where id = n.id) is null
                    and (select r.outcome in ('pending', 'unknown') from provider_request r
                        where r.notification_id = n.id and r.sends = 0) is not false
                when 'refused' then error.reason <> 'attempts_exhausted' and (phase = 'failed' or error.reason = 'refused')
                -- `lost` or `stopped`. The inner case says whether it is lost.
                else (arg.subset = 'lost') = (case
                    when phase in ('failed', 'expired') then true
                    when error.reason = 'opted_out' then n.channel = any(arg.lossy_opt_outs)
                    when phase = 'suppressed'
                        then n.channel = any(arg.lossy_limits) and error.reason = any(arg.lost_suppressions)
                    when error.reason = 'refused' then true
                    -- Unless it was cancelled ahead, closed by a person or a cancellation, or superseded.
                    when phase = 'unconfirmed' then not (attempt = 0 and recipient = no_recipient())
                        and (select h.event = 'person' or h.actor = 'ledger' from history h
                            where h.notification_id = n.id
                                and h.at between n.settled_at and n.settled_at + interval '30 seconds'
                            order by h.id limit 1) is not true
                        and (expires_at <= settled_at or not exists (select from stream newest
                            where newest.channel = n.channel and newest.name = n.stream
                                and is_behind_stream(n.seq, n.id, newest.seq, newest.taken_by)))
                    end is true) end",
        ],
        "case when arg.ids is null and cardinality(arg.phases) = 1 and 'sent' <> all(arg.phases) then entry_phase end desc,
            -- Keeps Postgres from scanning the time index when ids are given.
            case when arg.ids is null then accepted_at else accepted_at + interval '0' end desc")
    };
}

/// Joins the entries into one statement. The limit is its first argument, because `limit` cannot read a column.
macro_rules! list_query {
    ($title:literal, $limit:ident, $select:literal, [$({ $($arguments:tt)+ } $condition:literal,)+], $order:literal) => {
        $crate::named_query::named_query!(
            $title,
            { "max_rows": "bigint" = i64::from($limit), $($($arguments)+,)+ },
            $select,
            " where true", $("\n and (", $condition, ")",)+
            " order by case when arg.stuck then coalesce(doubt_since, due_at, last_request_at) end, ", $order, ", id",
            " limit $1",
        )
    };
}
pub(super) use {filtered, list_query, matching};
