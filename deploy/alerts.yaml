# Prometheus alert rules. Each alert needs an operator's action, and links to its task in the runbook.
#
#   severity: page      a finding is critical, or messages are not being sent or are sent twice: act now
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
# A rule fires only while its finding exists, if there is one, so alerts agree with `nuncio status` and the console,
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
          unless on (cluster, namespace, job, channel) ALERTS{alertname="NuncioChannelFailing"}
          and on (cluster, namespace, job) max_over_time(nuncio_health_finding{code="provider_unavailable"}[2m]) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "Channel {{ $labels.channel }} is not sending: all its providers are unavailable"
          runbook_url: runbook.md#task-a-provider-is-unavailable

      # A channel is not stopped while it has a provider that is only avoided.
      - alert: NuncioNoHealthyProvider
        expr: |
          max by (cluster, namespace, job, provider) (nuncio_health_finding{code="provider_unavailable",level="critical"}) > 0
          unless on (cluster, namespace, job) ALERTS{alertname="NuncioChannelStopped"}
          unless on (cluster, namespace, job, provider) (
            nuncio_recent_messages and on (cluster, namespace, job, channel) ALERTS{alertname="NuncioChannelFailing"})
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Provider {{ $labels.provider }} is unavailable, and messages wait without a healthy one"
          runbook_url: runbook.md#task-a-provider-is-unavailable

      # One fault pages once. This alert yields to a page that explains it, even while that is only pending, but not to
      # one that fired 15 minutes before the failure. Once it fires, it lasts as long as its finding, and new pages yield to it.
      - alert: NuncioChannelFailing
        expr: |
          max by (cluster, namespace, job, level, channel) (nuncio_health_finding{code="channel_failing"}) > 0
          unless on (cluster, namespace, job, channel) (
            (ALERTS{alertname=~"NuncioChannelStopped|NuncioQueueNotRead"}
              or ALERTS{severity="page",code=~"parked|refusals|budget|backlog_expiring|queue_blocked|no_worker|overdue|resolver_stalled|unrenderable|quarantined|intake_refused"}
                unless (ALERTS{alertstate="firing"} offset 15m
                  unless on (cluster, namespace, job, channel) nuncio_health_finding{code="channel_failing"} offset 15m > 0)
              or nuncio_recent_messages and on (cluster, namespace, job, provider) ALERTS{alertname="NuncioNoHealthyProvider"})
            unless on (cluster, namespace, job, channel) ALERTS{alertname="NuncioChannelFailing"})
        labels: { severity: page, code: channel_failing }
        annotations:
          summary: "Messages keep failing on channel {{ $labels.channel }}, and none is sent"
          runbook_url: runbook.md#task-a-channel-sends-nothing

      # Other workers may still reach RabbitMQ and consume every queue.
      - alert: NuncioBrokerUnreachable
        expr: |
          max by (cluster, namespace, job) (nuncio_health_finding{code="broker_unreachable"}) > 0
          unless on (cluster, namespace, job) ALERTS{alertname="NuncioQueueNotRead"}
        for: 5m
        labels: { severity: page }
        annotations:
          summary: A worker cannot reach RabbitMQ
          runbook_url: runbook.md#task-the-broker-is-unreachable

      # Processes may have different channels. One that another process serves is not orphaned.
      - alert: NuncioLeftBehind
        expr: |
          max by (cluster, namespace, job, channel) (
            nuncio_health_finding{code="not_configured",provider!=""}
            or nuncio_health_finding{code="not_configured"} unless on (cluster, namespace, job, channel) nuncio_consumer_attached) > 0
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "Channel {{ $labels.channel }} has open notifications, but it or their provider is not configured"
          runbook_url: runbook.md#task-a-channel-or-provider-is-not-configured-any-more

      # ---- messages are sent twice ---------------------------------------------------------------

      # Opt-outs and cancellations may be lost, and at-most-once channels park their backlog.
      - alert: NuncioLedgerGap
        expr: max by (cluster, namespace, job) (nuncio_ledger_recent_gaps) > 0
        labels: { severity: page }
        annotations:
          summary: "The database was restored or failed over, and may have lost writes"
          runbook_url: runbook.md#task-the-ledger-was-restored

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

      # ---- for the next working day --------------------------------------------------------------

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

      # ---- one rule for each finding -------------------------------------------------------------

      # The rest is generated: NUNCIO_UPDATE_DOCS=1 scripts/test -- docs::generated

      - alert: NuncioDatabaseMisconfigured
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="second_ledger"}) > 0
        for: 5m
        labels: { severity: page, code: second_ledger }
        annotations:
          summary: "There is more than one ledger{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-there-are-two-ledgers

      - alert: NuncioDatabaseMisconfigured
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="commits_not_durable"}) > 0
        for: 5m
        labels: { severity: page, code: commits_not_durable }
        annotations:
          summary: "Commits are not durable{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-the-database-is-misconfigured

      - alert: NuncioDatabaseMisconfigured
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="sequences_behind"}) > 0
        for: 5m
        labels: { severity: page, code: sequences_behind }
        annotations:
          summary: "Sequences are behind their tables{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-the-database-is-misconfigured

      - alert: NuncioDatabaseMisconfigured
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="events_not_recorded"}) > 0
        for: 5m
        labels: { severity: page, code: events_not_recorded }
        annotations:
          summary: "Events are not recorded{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-the-database-is-misconfigured

      - alert: NuncioParked
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="parked",level="warning"}) > 0
        for: 15m
        labels: { severity: ticket, code: parked }
        annotations:
          summary: "Notifications are parked{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-settle-a-parked-notification

      - alert: NuncioManyParked
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="parked",level="critical"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="parked",severity="page",alertstate="firing"})
        for: 1m
        labels: { severity: page, code: parked }
        annotations:
          summary: "Notifications are parked{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-settle-a-parked-notification

      - alert: NuncioProviderAvoided
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="provider_avoided"}) > 0
        for: 15m
        labels: { severity: ticket, code: provider_avoided }
        annotations:
          summary: "A provider is avoided{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-provider-is-unavailable

      - alert: NuncioCategoryRenamed
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="category_renamed"}) > 0
        labels: { severity: page, code: category_renamed }
        annotations:
          summary: "A channel's category has changed{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-category-was-renamed

      - alert: NuncioBrokenGuarantee
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="broken_guarantee"}) > 0
        labels: { severity: page, code: broken_guarantee }
        annotations:
          summary: "Messages recorded as not sent were sent{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-the-log-or-the-bill-differs-from-the-ledger

      - alert: NuncioLogUnreliable
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="log_unreliable"}) > 0
        labels: { severity: page, code: log_unreliable }
        annotations:
          summary: "A log lacks accepted messages{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-log-does-not-show-accepted-messages

      - alert: NuncioOutboxNotRelayed
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code=~"outbox_unreadable|outbox_delayed"}) > 0
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}' }
        annotations:
          summary: "An outbox is unreadable or delayed{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-an-outbox-is-not-relayed

      - alert: NuncioUndelivered
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="undelivered"}) > 0
        for: 2m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: undelivered }
        annotations:
          summary: "Messages are undelivered{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-messages-are-not-being-delivered

      - alert: NuncioResendsWaiting
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="resends_waiting"}) > 0
        for: 2m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: resends_waiting }
        annotations:
          summary: "Undelivered messages wait to be resent{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-resends-are-waiting

      - alert: NuncioLateDelivery
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="late_delivery"}) > 0
        for: 5m
        labels: { severity: ticket, code: late_delivery }
        annotations:
          summary: "Delivery is late{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-delivery-is-late

      - alert: NuncioDeferred
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="deferred"}) > 0
        for: 2m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: deferred }
        annotations:
          summary: "Emails are deferred{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-mailbox-provider-defers-or-bounces-email

      - alert: NuncioSmsPumping
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="pumping"}) > 0
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: pumping }
        annotations:
          summary: "SMS pumping is likely{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-sms-pumping

      - alert: NuncioRepeatedMessages
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="repeated_messages"}) > 0
        labels: { severity: ticket, code: repeated_messages }
        annotations:
          summary: "One person keeps getting the same message{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-producer-repeats-a-message

      - alert: NuncioRefusals
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="refusals",level="warning"}) > 0
        for: 2m
        labels: { severity: ticket, code: refusals }
        annotations:
          summary: "A provider refuses messages{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-most-messages-are-refused

      - alert: NuncioMostRefused
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="refusals",level="critical"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="refusals",severity="page",alertstate="firing"})
        for: 2m
        labels: { severity: page, code: refusals }
        annotations:
          summary: "A provider refuses messages{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-most-messages-are-refused

      - alert: NuncioBudget
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="budget"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="budget",severity="page",alertstate="firing"})
        for: 1m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: budget }
        annotations:
          summary: "A budget is running out{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-budget-is-running-out

      - alert: NuncioBacklogExpiring
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="backlog_expiring"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="backlog_expiring",severity="page",alertstate="firing"})
        for: 2m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: backlog_expiring }
        annotations:
          summary: "Waiting messages will expire{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-backlog-will-expire

      - alert: NuncioReputationAtRisk
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="bounces"}) > 0
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: bounces }
        annotations:
          summary: "Many emails bounce{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-bounces-or-complaints-are-high

      - alert: NuncioReputationAtRisk
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="complaints"}) > 0
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: complaints }
        annotations:
          summary: "Many emails are reported as spam{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-bounces-or-complaints-are-high

      - alert: NuncioReceiptsRejected
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="receipts_rejected"}) > 0
        for: 5m
        labels: { severity: ticket, code: receipts_rejected }
        annotations:
          summary: "Receipts are rejected{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-receipts-are-missing

      - alert: NuncioReceiptsRejected
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="lost_callbacks"}) > 0
        for: 5m
        labels: { severity: ticket, code: lost_callbacks }
        annotations:
          summary: "Callbacks use an old provider name{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-rename-a-channel-or-provider

      - alert: NuncioReceiptsStopped
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="receipts_stopped"}) > 0
        for: 5m
        labels: { severity: ticket, code: receipts_stopped }
        annotations:
          summary: "Receipts are missing{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-receipts-were-lost

      - alert: NuncioLogDiscrepancies
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="log_discrepancies"}) > 0
        labels: { severity: ticket, code: log_discrepancies }
        annotations:
          summary: "A log differs from the ledger{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-the-log-or-the-bill-differs-from-the-ledger

      - alert: NuncioReconciliationFailing
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="reconcile_stale"}) > 0
        for: 30m
        labels: { severity: ticket, code: reconcile_stale }
        annotations:
          summary: "Reconciliation is overdue{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-continuous-reconciliation-is-failing

      - alert: NuncioReconciliationFailing
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="reconcile_incomplete"}) > 0
        for: 30m
        labels: { severity: ticket, code: reconcile_incomplete }
        annotations:
          summary: "Reconciliation is incomplete{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-continuous-reconciliation-is-failing

      - alert: NuncioStatsStale
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="stats_stale"}) > 0
        for: 15m
        labels: { severity: ticket, code: stats_stale }
        annotations:
          summary: "Statistics are stale{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-statistics-are-stale

      - alert: NuncioBrokerBlocked
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="broker_blocked"}) > 0
        for: 2m
        labels: { severity: page, code: broker_blocked }
        annotations:
          summary: "RabbitMQ blocks publishing{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-the-broker-blocks-publishing

      - alert: NuncioTopologyBroken
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="topology_broken"}) > 0
        for: 2m
        labels: { severity: page, code: topology_broken }
        annotations:
          summary: "A queue or exchange is unusable{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-queue-or-exchange-is-missing

      - alert: NuncioTopologyRecreated
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="topology_recreated"}) > 0
        labels: { severity: ticket, code: topology_recreated }
        annotations:
          summary: "A queue or exchange was recreated{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-queue-or-exchange-is-missing

      - alert: NuncioForeignConsumers
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="foreign_consumers"}) > 0
        labels: { severity: ticket, code: foreign_consumers }
        annotations:
          summary: "Another program reads a queue{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-another-program-reads-a-queue

      - alert: NuncioQueueBlocked
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="queue_blocked"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="queue_blocked",severity="page",alertstate="firing"})
        for: 5m
        labels: { severity: page, code: queue_blocked }
        annotations:
          summary: "An unreadable message blocks a queue{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-worker-is-not-ready

      - alert: NuncioOverdue
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="no_worker"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="no_worker",severity="page",alertstate="firing"})
        for: 5m
        labels: { severity: page, code: no_worker }
        annotations:
          summary: "Messages wait for a worker{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-worker-is-not-ready

      - alert: NuncioOverdue
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="overdue"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="overdue",severity="page",alertstate="firing"})
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: overdue }
        annotations:
          summary: "Messages are overdue{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-backlog-drains-slowly

      - alert: NuncioUnsent
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="retrying"}) > 0
        for: 15m
        labels: { severity: ticket, code: retrying }
        annotations:
          summary: "Messages keep being retried{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-messages-are-retried-or-end-unsent

      - alert: NuncioResolverStandsStill
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="resolver_stalled"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="resolver_stalled",severity="page",alertstate="firing"})
        for: 5m
        labels: { severity: page, code: resolver_stalled }
        annotations:
          summary: "The resolver is stalled{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-the-resolver-is-stalled

      - alert: NuncioHeldByGap
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="ledger_gap"}) > 0
        for: 5m
        labels: { severity: ticket, code: ledger_gap }
        annotations:
          summary: "The ledger has a gap{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-the-ledger-was-restored

      - alert: NuncioLookupsFailing
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="lookups_failing"}) > 0
        for: 5m
        labels: { severity: ticket, code: lookups_failing }
        annotations:
          summary: "A log cannot be searched{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-why-is-it-still-in-doubt

      - alert: NuncioCredentialsRejected
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="credentials_rejected"}) > 0
        for: 5m
        labels: { severity: ticket, code: credentials_rejected }
        annotations:
          summary: "Credentials are rejected{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-rotate-a-key

      - alert: NuncioAccountRestricted
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="account_restricted"}) > 0
        for: 5m
        labels: { severity: ticket, code: account_restricted }
        annotations:
          summary: "An account is restricted{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-most-messages-are-refused

      - alert: NuncioNoRequestBuilt
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="unrenderable"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="unrenderable",severity="page",alertstate="firing"})
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: unrenderable, result: no_form }
        annotations:
          summary: "Requests cannot be built{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-no-request-can-be-built-for-messages

      - alert: NuncioDeadLetters
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="dead_letters"}) > 0
        for: 5m
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: dead_letters }
        annotations:
          summary: "Messages are dead-lettered{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-messages-in-a-dead-letter-queue

      - alert: NuncioDropped
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="dropped"}) > 0
        labels: { severity: ticket, code: dropped }
        annotations:
          summary: "A limit or block dropped messages{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-limit-drops-messages

      - alert: NuncioUnsent
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="unsent"}) > 0
        for: 15m
        labels: { severity: ticket, code: unsent }
        annotations:
          summary: "Messages ended unsent{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-messages-are-retried-or-end-unsent

      - alert: NuncioLongPause
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="long_pause"}) > 0
        labels: { severity: ticket, code: long_pause }
        annotations:
          summary: "A long pause holds messages{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-pause-a-channel

      - alert: NuncioSilent
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="silent"}) > 0
        for: 5m
        labels: { severity: ticket, code: silent }
        annotations:
          summary: "A channel is silent{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-a-channel-is-silent

      - alert: NuncioMostQuarantined
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="quarantined",level="critical"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="quarantined",severity="page",alertstate="firing"})
        for: 2m
        labels: { severity: page, code: quarantined }
        annotations:
          summary: "Messages are quarantined{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-messages-in-quarantine

      - alert: NuncioIntakeRefused
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="intake_refused"}) > 0
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{alertname="NuncioChannelFailing"}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{code="intake_refused",severity="page",alertstate="firing"})
        labels: { severity: '{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}', code: intake_refused }
        annotations:
          summary: "Messages were refused at intake{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-messages-are-refused-at-intake

      - alert: NuncioTokenRejected
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="token_rejected"}) > 0
        labels: { severity: ticket, code: token_rejected }
        annotations:
          summary: "An application's token is rejected{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-messages-are-refused-at-intake

      - alert: NuncioLoginFailing
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="login_failing"}) > 0
        labels: { severity: ticket, code: login_failing }
        annotations:
          summary: "A new database login keeps failing{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-rotate-a-key

      - alert: NuncioPruneOverdue
        expr: max by (cluster, namespace, job, level, channel, provider, country, outbox) (nuncio_health_finding{code="prune_overdue"}) > 0
        labels: { severity: ticket, code: prune_overdue }
        annotations:
          summary: "Pruning is overdue{{ with $labels.channel }}, channel {{ . }}{{- end }}{{ with $labels.provider }}, provider {{ . }}{{- end }}{{ with $labels.country }}, country {{ . }}{{- end }}{{ with $labels.outbox }}, outbox {{ . }}{{- end }}"
          runbook_url: runbook.md#task-retention
