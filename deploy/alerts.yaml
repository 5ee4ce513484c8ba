# Prometheus alert rules. Each alert needs an operator's action, and links to its task in the runbook.
#
#   severity: page      messages are not being sent, or are sent twice: act now
#   severity: ticket    can wait until the next working day
#
# Point the links at your copy of the runbook:
#
#   sed -i 's|runbook\.md#|https://git.example.com/nuncio/runbook.md#|' alerts.yaml
#
# An installation is identified by the labels cluster, namespace and job, any of which may be absent. Alerts carry no other
# target labels. Add those that tell your installations apart, or that you route by:
#
#   sed -i 's|(cluster, |(env, cluster, |g' alerts.yaml
#
# A rule fires only while its finding exists, if there is one, so alerts agree with `nuncio list --stuck` and the console,
# and end with `nuncio ack`: see docs/operations/health.md. Other metrics only add a label or a higher threshold. Findings
# need a process and the database, so the first four rules do without them. All take one value per installation.

groups:
  - name: nuncio
    rules:
      # ---- messages are not being sent -----------------------------------------------------------

      # Replacing the only worker takes less than 5 minutes. An installation is missed for a day, so silence this when you
      # remove one of several.
      - alert: NuncioGone
        expr: |
          count by (cluster, namespace, job) (count_over_time(nuncio_consumer_attached[1d]))
          unless count by (cluster, namespace, job) (nuncio_consumer_attached)
          or on () absent(nuncio_consumer_attached)
        for: 5m
        labels: { severity: page }
        annotations:
          summary: No nuncio worker is consuming, or Prometheus cannot reach any
          runbook_url: runbook.md#task-a-worker-is-not-ready

      # A worker resubscribes within seconds, and restarts within a minute.
      - alert: NuncioQueueNotRead
        expr: max by (cluster, namespace, job, channel) (nuncio_consumer_attached) == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "No worker is consuming the queue of channel {{ $labels.channel }}; its messages are waiting in RabbitMQ"
          runbook_url: runbook.md#task-a-worker-is-not-ready

      # Workers retry every second, and a failover takes less than 5 minutes.
      - alert: NuncioDatabaseAway
        expr: max by (cluster, namespace, job) (nuncio_ledger_ready) == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: No nuncio process can write to the database, so nothing is being sent
          runbook_url: runbook.md#task-the-database-is-unreachable

      # The log says why: search it for "cannot evaluate delivery health".
      - alert: NuncioHealthUnknown
        expr: max by (cluster, namespace, job) (nuncio_ledger_ready) == 1 unless on (cluster, namespace, job) nuncio_health_finding
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "No process can evaluate delivery health, so most alerts cannot fire"
          runbook_url: runbook.md#task-the-database-is-unreachable

      # NuncioDatabaseAway covers a database that is read-only.
      - alert: NuncioDatabaseMisconfigured
        expr: max by (cluster, namespace, job, code) (nuncio_health_finding{code=~"second_ledger|commits_not_durable|sequences_behind|events_not_recorded"}) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The database's setup endangers messages or events: {{ $labels.code }}"
          runbook_url: runbook.md#task-the-database-is-misconfigured

      # A failover of the application's database takes less than 5 minutes. A warning if some rows are still relayed.
      - alert: NuncioOutboxNotRelayed
        expr: max by (cluster, namespace, job, level, outbox) (nuncio_health_finding{code=~"outbox_unreadable|outbox_delayed"}) > 0
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Outbox {{ $labels.outbox }} is unreadable or delayed; its messages are waiting in the application's database"
          runbook_url: runbook.md#task-an-outbox-is-not-relayed

      # The range bridges the times in which a lone worker is down. Restarts name the process, and decide only if none lives
      # long enough to report findings. If none is even scraped, NuncioGone pages.
      - alert: NuncioWorkerDies
        expr: |
          max by (cluster, namespace, job, instance, pod) (changes(nuncio_start_timestamp_seconds[1h])) > 2
          unless on (cluster, namespace, job) max by (cluster, namespace, job) (max_over_time(nuncio_health_finding{code="crash_loop"}[10m])) == 0
          or on (cluster, namespace, job)
          max by (cluster, namespace, job) (max_over_time(nuncio_health_finding{code="crash_loop"}[10m])) > 0
        labels: { severity: page }
        annotations:
          summary: "A process is crash-looping{{ with $labels.instance }} at {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-worker-is-crash-looping

      # An unavailable provider is probed once a minute, so 3 minutes mean several failed probes. Its channels do not
      # count as stopped while a probe runs or waits for a message, so the findings bridge those times.
      # A provider that is only throttling recovers by itself.
      - alert: NuncioChannelStopped
        expr: |
          max by (cluster, namespace, job, channel) (
            max_over_time(nuncio_channel_stopped[2m]) == 1
            or max_over_time(nuncio_channel_stopped[15m]) == 1
              and on (cluster, namespace, job) max_over_time(nuncio_health_finding{code="provider_unavailable",level="critical"}[2m]) > 0
            or max_over_time(nuncio_channel_stopped[1h]) == 1
              and on (cluster, namespace, job, channel) nuncio_health_finding{code="channel_failing"} > 0)
          unless on (cluster, namespace, job, channel) (nuncio_channel_paused_by_hand == 1)
          and on (cluster, namespace, job) max_over_time(nuncio_health_finding{code="provider_unavailable"}[2m]) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "Channel {{ $labels.channel }} is not sending: all its providers are unavailable"
          runbook_url: runbook.md#task-a-provider-is-unavailable

      # With little traffic, the circuit breaker takes up to an hour to trip. This goes on firing when it does.
      - alert: NuncioChannelFailing
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="channel_failing"}) > 0
        labels: { severity: page }
        annotations:
          summary: "Requests of channel {{ $labels.channel }} have failed for 10 minutes, and none was accepted"
          runbook_url: runbook.md#task-messages-are-retried-or-end-unsent

      # 20 in 15 minutes without a request, and half of all, have a common cause such as a changed template.
      - alert: NuncioMostRefused
        expr: |
          max by (cluster, namespace, job, channel) (nuncio_health_finding{code="refusals",level="critical"}) > 0
          or
          sum by (cluster, namespace, job, channel) (increase(nuncio_outcomes_total{result="no_form"}[15m])) > 20
            > 0.5 * sum by (cluster, namespace, job, channel) (increase(nuncio_outcomes_total[15m]))
          and on (cluster, namespace, job, channel) nuncio_health_finding{code="unrenderable"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Most messages on channel {{ $labels.channel }}, or to one country, are refused, or no request can be built for them"
          runbook_url: runbook.md#task-most-messages-are-refused

      # The same thresholds, at intake.
      - alert: NuncioMostQuarantined
        expr: |
          sum by (cluster, namespace, job) (increase(nuncio_quarantined_total[15m])) > 20
          and
          sum by (cluster, namespace, job) (increase(nuncio_quarantined_total[15m]))
            > 0.5 * sum by (cluster, namespace, job) (increase(nuncio_received_total[15m]))
          and on (cluster, namespace, job) nuncio_health_finding{code="quarantined"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Most incoming messages are being quarantined
          runbook_url: runbook.md#task-messages-in-quarantine

      # ---- the outcome is unknown ----------------------------------------------------------------

      # A crash leaves at most the channel's concurrency in doubt, 64 by default. More suggests an ongoing cause.
      - alert: NuncioManyParked
        expr: |
          sum by (cluster, namespace, job, channel) (
            max by (cluster, namespace, job, channel, cause) (nuncio_in_doubt_rows{phase="parked"})) > 64
          and on (cluster, namespace, job, channel) nuncio_health_finding{code="parked"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} notifications on channel {{ $labels.channel }} are parked and need a decision"
          runbook_url: runbook.md#task-settle-a-parked-notification

      # The resolver polls every 5 seconds.
      - alert: NuncioResolverStandsStill
        expr: max by (cluster, namespace, job) (nuncio_health_finding{code="resolver_stalled"}) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Notifications are in doubt and no resolver is running successfully"
          runbook_url: runbook.md#task-the-resolver-is-stalled

      # ---- messages are sent twice ---------------------------------------------------------------

      # A few are expected on at-least-once channels. More than 10 and 1 % in half an hour annoy recipients.
      # Resends through a spare are intended, and so left out: those of undelivered messages, and those in doubt if a
      # provider was avoided or unavailable. The spare accepts them within 2 minutes.
      - alert: NuncioPossibleDuplicates
        expr: |
          sum by (cluster, namespace, job, channel) (
            increase(nuncio_possible_duplicates_total[30m])
            or -increase(nuncio_spare_resends_total{result="undelivered"}[30m])
            or -increase(nuncio_spare_resends_total{result="in_doubt"}[30m])
              and on (cluster, namespace, job) max_over_time(nuncio_health_finding{code=~"provider_avoided|provider_unavailable"}[1h]) > 0
          ) > 10
            > 0.01 * sum by (cluster, namespace, job, channel) (increase(nuncio_outcomes_total{result="accepted"}[30m]))
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | printf \"%.0f\" }} possible duplicates were sent on channel {{ $labels.channel }} in 30 minutes"
          runbook_url: runbook.md#task-duplicates-are-rising

      # ---- delivery health -----------------------------------------------------------------------

      - alert: NuncioUndelivered
        expr: max by (cluster, namespace, job, code, level, channel, provider, country) (nuncio_health_finding{code="undelivered"}) > 0
        for: 2m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Provider {{ $labels.provider }} is not delivering many messages{{ with $labels.channel }} of channel {{ . }}{{- end }}{{ with $labels.country }} to {{ . }}{{- end }}"
          runbook_url: runbook.md#task-messages-are-not-being-delivered

      - alert: NuncioDeferred
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="deferred"}) > 0
        for: 2m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Mail servers keep deferring emails of channel {{ $labels.channel }}"
          runbook_url: runbook.md#task-a-mailbox-provider-defers-or-bounces-email

      - alert: NuncioSmsPumping
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="pumping"}) > 0
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Channel {{ $labels.channel }} sends to consecutive numbers"
          runbook_url: runbook.md#task-sms-pumping

      # Also fires if some process still runs, such as the HTTP API. A warning while the providers only cannot keep up.
      - alert: NuncioOverdue
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code=~"no_worker|overdue"}) > 0
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Messages on channel {{ $labels.channel }} are overdue: {{ $labels.code }}"
          runbook_url: runbook.md#task-a-worker-is-not-ready

      - alert: NuncioUnsent
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code=~"retrying|unsent"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Messages on channel {{ $labels.channel }} keep being retried, or have ended unsent"
          runbook_url: runbook.md#task-messages-are-retried-or-end-unsent

      - alert: NuncioDropped
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="dropped"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A send limit or a blocked range has dropped messages on channel {{ $labels.channel }}"
          runbook_url: runbook.md#task-a-limit-drops-messages

      - alert: NuncioIntakeRefused
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="intake_refused"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Messages for channel {{ $labels.channel }} were refused over HTTP or SMTP"
          runbook_url: runbook.md#task-messages-are-refused-at-intake

      - alert: NuncioPruneOverdue
        expr: max by (cluster, namespace, job, code, level) (nuncio_health_finding{code="prune_overdue"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Notifications have outlasted retention.keep by more than a week"
          runbook_url: runbook.md#task-retention

      - alert: NuncioReceiptsRejected
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code="receipts_rejected"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Receipts from provider {{ $labels.provider }} fail authentication, and no valid ones arrive"
          runbook_url: runbook.md#task-receipts-are-missing

      - alert: NuncioCredentialsRejected
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code="credentials_rejected"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Provider {{ $labels.provider }} rejects its credentials"
          runbook_url: runbook.md#task-rotate-a-key

      - alert: NuncioAccountRestricted
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code="account_restricted"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The account of provider {{ $labels.provider }} is restricted"
          runbook_url: runbook.md#task-most-messages-are-refused

      - alert: NuncioLookupsFailing
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code="lookups_failing"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The log of provider {{ $labels.provider }} cannot be searched"
          runbook_url: runbook.md#task-why-is-it-still-in-doubt

      # A warning if an operator has paused the channel.
      - alert: NuncioBacklogExpiring
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="backlog_expiring"}) > 0
        for: 2m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Messages on channel {{ $labels.channel }} will expire before they can be sent"
          runbook_url: runbook.md#task-a-backlog-will-expire

      - alert: NuncioBudget
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="budget"}) > 0
        for: 1m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Channel {{ $labels.channel }} has used at least 80 % of its budget"
          runbook_url: runbook.md#task-a-budget-is-running-out

      - alert: NuncioReputationAtRisk
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code=~"bounces|complaints"}) > 0
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "The rate of {{ $labels.code }} endangers the account at provider {{ $labels.provider }}"
          runbook_url: runbook.md#task-bounces-or-complaints-are-high

      - alert: NuncioResendsWaiting
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="resends_waiting"}) > 0
        for: 2m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Undelivered messages on channel {{ $labels.channel }} wait to be resent"
          runbook_url: runbook.md#task-resends-are-waiting

      - alert: NuncioLateDelivery
        expr: max by (cluster, namespace, job, code, level, provider, country) (nuncio_health_finding{code="late_delivery"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Messages through provider {{ $labels.provider }}{{ with $labels.country }} to {{ . }}{{- end }} are late, or their receipts are"
          runbook_url: runbook.md#task-delivery-is-late

      - alert: NuncioReceiptsStopped
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code="receipts_stopped"}) > 0
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Receipts from provider {{ $labels.provider }} have stopped"
          runbook_url: runbook.md#task-receipts-were-lost

      - alert: NuncioBrokenGuarantee
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code="broken_guarantee"}) > 0
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Provider {{ $labels.provider }} sent messages that the ledger has as certainly not sent"
          runbook_url: runbook.md#task-the-log-or-the-bill-differs-from-the-ledger

      - alert: NuncioLogUnreliable
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code="log_unreliable"}) > 0
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "The log of provider {{ $labels.provider }} does not show messages that it accepted"
          runbook_url: runbook.md#task-a-log-does-not-show-accepted-messages

      - alert: NuncioLogDiscrepancies
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code="log_discrepancies"}) > 0
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "The log of provider {{ $labels.provider }} differs from the ledger"
          runbook_url: runbook.md#task-the-log-or-the-bill-differs-from-the-ledger

      # The first run can take a while, and the next run repeats a failed one.
      - alert: NuncioReconciliationFailing
        expr: max by (cluster, namespace, job, code, level, provider) (nuncio_health_finding{code=~"reconcile_stale|reconcile_incomplete"}) > 0
        for: 30m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Continuous reconciliation of provider {{ $labels.provider }} is failing: {{ $labels.code }}"
          runbook_url: runbook.md#task-continuous-reconciliation-is-failing

      # After downtime, the collector needs a few minutes to catch up.
      - alert: NuncioStatsStale
        expr: max by (cluster, namespace, job, code, level) (nuncio_health_finding{code="stats_stale"}) > 0
        for: 15m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "Statistics are not being collected, so delivery health is unknown"
          runbook_url: runbook.md#task-statistics-are-stale

      # ---- for the next working day --------------------------------------------------------------

      - alert: NuncioRefusals
        expr: max by (cluster, namespace, job, code, level, channel, provider, country) (nuncio_health_finding{code="refusals",level="warning"}) > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "Provider {{ $labels.provider }} keeps refusing messages of channel {{ $labels.channel }}{{ with $labels.country }} to {{ . }}{{- end }}"
          runbook_url: runbook.md#task-most-messages-are-refused

      - alert: NuncioSilent
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="silent"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Channel {{ $labels.channel }} sends less than a tenth of what it usually does"
          runbook_url: runbook.md#task-a-channel-is-silent

      - alert: NuncioLongPause
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="long_pause"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A pause has held messages of channel {{ $labels.channel }} for an hour"
          runbook_url: runbook.md#task-pause-a-channel

      # The channel's other providers take over. If there are none, NuncioChannelStopped pages.
      - alert: NuncioProviderClosed
        expr: |
          max by (cluster, namespace, job, provider, cause) (nuncio_provider_closed{cause!="throttled"}) == 1
          and on (cluster, namespace, job, provider) nuncio_health_finding{code="provider_unavailable"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Provider {{ $labels.provider }} is unavailable: {{ $labels.cause }}"
          runbook_url: runbook.md#task-a-provider-is-unavailable

      # A provider that recovers at once is used again within a quarter of an hour.
      - alert: NuncioProviderAvoided
        expr: max by (cluster, namespace, job, channel, provider, country) (nuncio_health_finding{code="provider_avoided"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Channels avoid provider {{ $labels.provider }}{{ with $labels.country }} for {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-provider-is-unavailable

      # A receipt may still settle them within minutes.
      - alert: NuncioParked
        expr: max by (cluster, namespace, job, channel) (nuncio_health_finding{code="parked"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Channel {{ $labels.channel }} has parked notifications that need an operator's decision"
          runbook_url: runbook.md#task-settle-a-parked-notification

      # The policy decides once lookups have failed for resolve_within, an hour by default, but a backlog at a rate-
      # limited log can last longer. Rows of a paused channel or provider may have to wait for the pause to end.
      - alert: NuncioDoubtLasts
        expr: |
          max by (cluster, namespace, job) (nuncio_oldest_sending_seconds) > 7200
          unless on (cluster, namespace, job) (nuncio_channel_paused_by_hand == 1 or nuncio_provider_paused_by_hand == 1)
          and on (cluster, namespace, job) nuncio_health_finding{code=~"in_doubt|resolver_stalled"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A notification has been in doubt for more than 2 hours
          runbook_url: runbook.md#task-why-is-it-still-in-doubt

      - alert: NuncioAnswersWithoutRule
        expr: sum by (cluster, namespace, job, provider) (increase(nuncio_unread_answers_total[1h])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "No configured rule matches a response from provider {{ $labels.provider }}"
          runbook_url: runbook.md#task-no-rule-matches-a-response

      - alert: NuncioNoRequestBuilt
        expr: max by (cluster, namespace, job, channel) (nuncio_health_finding{code="unrenderable"}) > 0
        labels: { severity: ticket, result: no_form }
        annotations:
          summary: "Notifications on channel {{ $labels.channel }} lack a field that a request template needs"
          runbook_url: runbook.md#task-no-request-can-be-built-for-messages

      # Names the reason for an hour, and lasts while any message is held.
      - alert: NuncioQuarantined
        expr: |
          sum by (cluster, namespace, job, reason) (increase(nuncio_quarantined_total[1h])) > 0
          and on (cluster, namespace, job) nuncio_health_finding{code="quarantined"} > 0
          or on (cluster, namespace, job)
          max by (cluster, namespace, job) (nuncio_health_finding{code="quarantined"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Messages are in quarantine{{ if $labels.reason }}: {{ $labels.reason }}{{- end }}"
          runbook_url: runbook.md#task-messages-in-quarantine

      - alert: NuncioBrokerBlocked
        expr: max by (cluster, namespace, job, code, level) (nuncio_health_finding{code="broker_blocked"}) > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "A memory or disk alarm blocks RabbitMQ's publishers"
          runbook_url: runbook.md#task-the-broker-blocks-publishing

      - alert: NuncioTopologyBroken
        expr: max by (cluster, namespace, job, code, level) (nuncio_health_finding{code="topology_broken"}) > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "A queue or exchange is missing or unusable"
          runbook_url: runbook.md#task-a-queue-or-exchange-is-missing

      - alert: NuncioTopologyRecreated
        expr: max by (cluster, namespace, job, code, level) (nuncio_health_finding{code="topology_recreated"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A worker recreated a deleted queue or exchange, whose messages are gone"
          runbook_url: runbook.md#task-a-queue-or-exchange-is-missing

      - alert: NuncioDeadLetters
        expr: max by (cluster, namespace, job, channel) (nuncio_health_finding{code="dead_letters"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Messages are in the dead-letter queue of channel {{ $labels.channel }}"
          runbook_url: runbook.md#task-messages-in-a-dead-letter-queue

      # Opt-outs and cancellations may be lost, and at-most-once channels park their backlog.
      - alert: NuncioLedgerGap
        expr: max by (cluster, namespace, job) (nuncio_ledger_recent_gaps) > 0
        labels: { severity: page }
        annotations:
          summary: "The database was restored or failed over, and may have lost writes"
          runbook_url: runbook.md#task-the-ledger-was-restored

      # Lasts until the notifications are released or due.
      - alert: NuncioHeldByGap
        expr: max by (cluster, namespace, job, code, level, channel) (nuncio_health_finding{code="ledger_gap"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Waiting notifications on channel {{ $labels.channel }} are in doubt after a restore or move of the database"
          runbook_url: runbook.md#task-move-the-ledger

      - alert: NuncioReceiptsContradict
        expr: |
          sum by (cluster, namespace, job, provider, result) (
            increase(nuncio_receipts_total{result=~"contradicts|corrected|sent_twice"}[1h])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Receipts from provider {{ $labels.provider }} contradict the ledger: {{ $labels.result }}"
          runbook_url: runbook.md#task-a-receipt-contradicts-a-decision

      # Scanners occasionally hit every public URL. There is no finding while some receipts still arrive.
      - alert: NuncioReceiptsRefused
        expr: sum by (cluster, namespace, job, provider, reason) (increase(nuncio_receipts_refused_total[1h])) > 10
        labels: { severity: ticket }
        annotations:
          summary: "Receipts for provider {{ $labels.provider }} are being rejected: {{ $labels.reason }}"
          runbook_url: runbook.md#task-receipts-are-missing

      # A healthy destination gets events within half a minute.
      - alert: NuncioEventsWait
        expr: |
          max by (cluster, namespace, job, destination) (nuncio_oldest_event_seconds) > 600
          and on (cluster, namespace, job) nuncio_health_finding{code="events_late"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Events for the {{ $labels.destination }} are delayed, so the application is not receiving outcomes"
          runbook_url: runbook.md#task-events-are-delayed

      # Processes may have different channels. One that another process serves is not orphaned.
      - alert: NuncioLeftBehind
        expr: |
          max by (cluster, namespace, job, channel) (nuncio_health_finding{code="not_configured"}) > 0
          unless on (cluster, namespace, job, channel) nuncio_consumer_attached
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Channel {{ $labels.channel }} has open notifications but is not configured in any process"
          runbook_url: runbook.md#task-a-channel-or-provider-is-not-configured-any-more
