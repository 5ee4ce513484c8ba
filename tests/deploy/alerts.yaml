# Scenarios for deploy/alerts.yaml: which alerts fire, and that no others do. tests/it/docs/deploy/mod.rs runs
# it with promtool.
rule_files: [../../deploy/alerts.yaml]
evaluation_interval: 30s

tests:
  - name: an ordinary day raises no alert
    interval: 1m
    input_series:
      # One of two workers is replaced, and one statement fails with it.
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x60" }
      - { series: 'nuncio_consumer_attached{job="n",instance="b",channel="sms"}', values: "1x9 0x2 _x2 1x46" }
      - { series: 'nuncio_ledger_ready{job="n",instance="a"}', values: "1x60" }
      - { series: 'nuncio_ledger_ready{job="n",instance="b"}', values: "1x9 0x2 _x2 0 1x45" }
      - { series: 'nuncio_start_timestamp_seconds{job="n",instance="a"}', values: "100x60" }
      - { series: 'nuncio_start_timestamp_seconds{job="n",instance="b"}', values: "100x11 _x2 900x46" }
      # The provider sends a Retry-After of half an hour, and later fails for two minutes.
      - { series: 'nuncio_provider_closed{job="n",instance="a",provider="gateway",cause="throttled"}', values: "_x20 1x30 _x10" }
      - { series: 'nuncio_provider_closed{job="n",instance="a",provider="gateway",cause="failing"}', values: "_x55 1x2 _x2" }
      - { series: 'nuncio_channel_paused{job="n",instance="a",channel="sms"}', values: "0x19 1x30 0x5 1x2 0x2" }
      # Of 6,000 messages, 3 were resent, one was in doubt until its receipt arrived, and 19 had invalid numbers.
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="sms",result="accepted"}', values: "0+100x60" }
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="sms",result="refused"}', values: "0x5 0+1x19 19x36" }
      - { series: 'nuncio_possible_duplicates_total{job="n",instance="a",channel="sms"}', values: "0x10 0+1x3 3x47" }
      - { series: 'nuncio_in_doubt_rows{job="n",instance="a",channel="sms",phase="parked",cause="timeout"}', values: "_x12 1x10 _x38" }
      - { series: 'nuncio_oldest_sending_seconds{job="n",instance="a"}', values: "30x60" }
      - { series: 'nuncio_quarantined_total{job="n",instance="a",reason="not_json"}', values: "7x60" }
      - { series: 'nuncio_receipts_refused_total{job="n",instance="a",provider="gateway",reason="forged"}', values: "0x5 4x55" }
      - { series: 'nuncio_oldest_event_seconds{job="n",instance="a",destination="exchange"}', values: "0x20 90 0x39" }
      # Another process serves this channel.
      - { series: 'nuncio_consumer_attached{job="n",instance="c",channel="mail"}', values: "1x60" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="crash_loop",level="critical"}', values: "0x60" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="parked",level="warning",channel="sms"}', values: "_x12 1x10 stale" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="provider_unavailable",level="warning",provider="gateway"}', values: "_x20 1x30 stale" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="provider_unavailable",level="critical",provider="gateway"}', values: "_x55 1x2 stale" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="events_late",level="warning"}', values: "0x20 1 0x39" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="not_configured",level="critical",channel="mail"}', values: "1x60" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 11m }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 24m }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 49m }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 58m }

  - name: the credentials have expired, and the channel has no other provider
    interval: 30s
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x30" }
      - { series: 'nuncio_provider_closed{job="n",instance="a",provider="gateway",cause="account_refused"}', values: "1x30" }
      # Each minute it is probed with one message.
      - { series: 'nuncio_channel_stopped{job="n",instance="a",channel="sms"}', values: "1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0" }
      - { series: 'nuncio_channel_stopped{job="n",instance="b",channel="sms"}', values: "1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0" }
      # An operator has paused this one.
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="news"}', values: "1x30" }
      - { series: 'nuncio_channel_stopped{job="n",instance="a",channel="news"}', values: "1x4 0x26" }
      - { series: 'nuncio_channel_paused_by_hand{job="n",instance="a",channel="news"}', values: "_x5 1x26" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="provider_unavailable",level="critical",provider="gateway"}', values: "1x30" }
    alert_rule_test:
      - alertname: NuncioChannelStopped
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: page, job: n, channel: sms }
            exp_annotations:
              summary: "Channel sms is not sending: all its providers are unavailable"
              runbook_url: runbook.md#task-a-provider-is-unavailable
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="NuncioChannelStopped"}', value: 1 }
          - { labels: '{alertname="NuncioProviderClosed"}', value: 1 }

  - name: the credentials have expired, and the channel fails over
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x10" }
      - { series: 'nuncio_provider_closed{job="n",instance="a",provider="gateway",cause="account_refused"}', values: "1x10" }
      - { series: 'nuncio_channel_paused{job="n",instance="a",channel="sms"}', values: "0x10" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="provider_unavailable",level="warning",provider="gateway"}', values: "1x10" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="NuncioProviderClosed",severity="ticket"}', value: 1 }]

  - name: requests end in doubt, and the channels use their spare
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="provider_avoided",level="warning",provider="gateway"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 18m
        exp_samples: [{ labels: '{alertname="NuncioProviderAvoided",severity="ticket"}', value: 1 }]

  - name: one worker cannot reach the broker, and a provider's only spare is avoided
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "0x20" }
      - { series: 'nuncio_consumer_attached{job="n",instance="b",channel="sms"}', values: "1x9 0x10" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="broker_unreachable",level="critical"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="provider_unavailable",level="critical",provider="gateway"}', values: "1x9 stale" }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing",severity="page"})'
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="NuncioBrokerUnreachable"}', value: 1 }
          - { labels: '{alertname="NuncioNoHealthyProvider"}', value: 1 }
      # The other worker loses the broker too.
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 18m
        exp_samples: [{ labels: '{alertname="NuncioQueueNotRead"}', value: 1 }]

  - name: all workers are gone
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1 1 stale" }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="NuncioGone"}', value: 1 }]

  - name: the broker refuses one queue
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "0x10" }
      - { series: 'nuncio_consumer_attached{job="n",instance="b",channel="sms"}', values: "0x10" }
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="mail"}', values: "1x10" }
    promql_expr_test:
      - expr: 'count by (alertname, channel) (ALERTS{alertstate="firing"})'
        eval_time: 3m
        exp_samples: [{ labels: '{alertname="NuncioQueueNotRead",channel="sms"}', value: 1 }]

  - name: the database is unreachable
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x10" }
      - { series: 'nuncio_ledger_ready{job="n",instance="a"}', values: "1 0x10" }
      - { series: 'nuncio_ledger_ready{job="n",instance="b"}', values: "1 0x10" }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples: [{ labels: '{alertname="NuncioDatabaseAway"}', value: 1 }]

  - name: one of two workers is killed every few seconds
    interval: 30s
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_start_timestamp_seconds{job="n",instance="a"}', values: "100x20" }
      # Prometheus scrapes it only occasionally.
      - { series: 'nuncio_start_timestamp_seconds{job="n",instance="b"}', values: "100x4 160 _ 220 250 _ _ 340 370 400" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="crash_loop",level="critical"}', values: "0x8 1x11" }
    alert_rule_test:
      - alertname: NuncioWorkerDies
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: page, job: n, instance: b }
            exp_annotations:
              summary: "A process is crash-looping at b"
              runbook_url: runbook.md#task-a-worker-is-crash-looping
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: [{ labels: '{alertname="NuncioWorkerDies"}', value: 1 }]

  - name: operators have paused a channel and a provider
    interval: 1m
    input_series:
      # A paused worker reports its queues as consumed and its providers as available.
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x200" }
      - { series: 'nuncio_channel_paused{job="n",instance="a",channel="sms"}', values: "0x200" }
      - { series: 'nuncio_channel_paused_by_hand{job="n",instance="a",channel="sms"}', values: "1x200" }
      - { series: 'nuncio_provider_paused_by_hand{job="n",instance="a",provider="gateway"}', values: "1x200" }
      # Notifications in doubt are not replayed during the pause.
      - { series: 'nuncio_in_doubt_rows{job="n",instance="a",channel="sms",phase="sending",cause="timeout"}', values: "3x200" }
      - { series: 'nuncio_oldest_sending_seconds{job="n",instance="a"}', values: "0+60x200" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="paused",level="warning",channel="sms"}', values: "1x200" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="in_doubt",level="warning",channel="sms"}', values: "1x200" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 30m }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 190m }

  - name: a renamed category pages, although its channel counts as paused
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_channel_paused_by_hand{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="category_renamed",level="critical",channel="sms"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: [{ labels: '{alertname="NuncioCategoryRenamed",severity="page"}', value: 1 }]

  - name: the provider receives requests and does not respond
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x30" }
      # Two processes count the same rows.
      - { series: 'nuncio_in_doubt_rows{job="n",instance="a",channel="sms",phase="parked",cause="timeout"}', values: "0+20x30" }
      - { series: 'nuncio_in_doubt_rows{job="n",instance="b",channel="sms",phase="parked",cause="timeout"}', values: "0+20x30" }
      - { series: 'nuncio_in_doubt_rows{job="n",instance="a",channel="sms",phase="sending",cause="timeout"}', values: "500x30" }
      # An at-least-once channel resends them.
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="news",result="accepted"}', values: "0+100x30" }
      - { series: 'nuncio_possible_duplicates_total{job="n",instance="a",channel="news"}', values: "0+5x30" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="parked",level="warning",channel="sms"}', values: "_ 1x2 stale" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="parked",level="critical",channel="sms"}', values: "_x4 1x26" }
    alert_rule_test:
      - alertname: NuncioManyParked
        eval_time: 3m
      - alertname: NuncioManyParked
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: page, job: n, code: parked, level: critical, channel: sms }
            exp_annotations:
              summary: Notifications are parked, channel sms
              runbook_url: runbook.md#task-settle-a-parked-notification
      - alertname: NuncioPossibleDuplicates
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: page, job: n, channel: news }
            exp_annotations:
              summary: 150 possible duplicates were sent on channel news in 30 minutes
              runbook_url: runbook.md#task-duplicates-are-rising
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="NuncioManyParked"}', value: 1 }
          - { labels: '{alertname="NuncioPossibleDuplicates"}', value: 1 }

  - name: no process has the role resolver
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x150" }
      - { series: 'nuncio_oldest_sending_seconds{job="n",instance="a"}', values: "0+60x150" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="resolver_stalled",level="critical",channel="sms"}', values: "1x150" }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{alertname="NuncioResolverStandsStill"}', value: 1 }]
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 130m
        exp_samples:
          - { labels: '{alertname="NuncioDoubtLasts"}', value: 1 }
          - { labels: '{alertname="NuncioResolverStandsStill"}', value: 1 }

  - name: a producer has changed its messages
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x30" }
      - { series: 'nuncio_received_total{job="n",instance="a",channel="sms"}', values: "0+100x30" }
      - { series: 'nuncio_received_total{job="n",instance="a",channel="mail"}', values: "0+10x30" }
      - { series: 'nuncio_quarantined_total{job="n",instance="a",reason="bad_content"}', values: "0+90x30" }
      - { series: 'nuncio_quarantined_total{job="n",instance="a",reason="not_json"}', values: "0x30" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="quarantined",level="critical",channel="sms"}', values: "1x15 0x14" }
    promql_expr_test:
      - expr: 'count by (alertname, reason) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="NuncioMostQuarantined"}', value: 1 }
          - { labels: '{alertname="NuncioQuarantined",reason="bad_content"}', value: 1 }
      # The messages were dropped.
      - { expr: 'ALERTS', eval_time: 17m }

  - name: a failover leaves a gap until an operator releases it
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_ledger_recent_gaps{job="n",instance="a"}', values: "0x4 1x5 0x10" }
      - { series: 'nuncio_ledger_recent_gaps{job="n",instance="b"}', values: "0x4 1x5 0x10" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples: [{ labels: '{alertname="NuncioLedgerGap",severity="page"}', value: 1 }]
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples: []

  - name: the provider does not allow the sender any more
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x30" }
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="sms",result="accepted"}', values: "1000+1x30" }
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="sms",result="refused"}', values: "0+9x30" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="refusals",level="critical",channel="sms"}', values: "1x15 stale" }
    promql_expr_test:
      - expr: 'count by (alertname, channel) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{alertname="NuncioMostRefused",channel="sms"}', value: 1 }]
      # The finding was acknowledged.
      - { expr: 'ALERTS', eval_time: 17m }

  - name: minor problems raise only tickets
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="sms",result="accepted"}', values: "0+100x40" }
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="sms",result="no_form"}', values: "0x5 1x35" }
      - { series: 'nuncio_in_doubt_rows{job="n",instance="a",channel="sms",phase="parked",cause="timeout"}', values: "1x40" }
      - { series: 'nuncio_unread_answers_total{job="n",instance="a",provider="gateway"}', values: "0x5 1x35" }
      - { series: 'nuncio_receipts_total{job="n",instance="a",provider="gateway",result="contradicts"}', values: "0x5 1x35" }
      - { series: 'nuncio_receipts_total{job="n",instance="a",provider="gateway",result="recorded"}', values: "0+100x40" }
      - { series: 'nuncio_receipts_refused_total{job="n",instance="a",provider="gateway",reason="forged"}', values: "0+1x40" }
      - { series: 'nuncio_oldest_event_seconds{job="n",instance="a",destination="webhook"}', values: "0+60x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="parked",level="warning",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="unrenderable",level="warning",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="dead_letters",level="warning",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="events_late",level="warning"}', values: "1x40" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="NuncioAnswersWithoutRule",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioDeadLetters",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioEventsWait",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioNoRequestBuilt",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioParked",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioReceiptsContradict",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioReceiptsRefused",severity="ticket"}', value: 1 }

  - name: France is not delivering, and then recovers
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="undelivered",level="critical"}', values: "0x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="undelivered",level="critical",channel="sms",country="FR",provider="gateway"}', values: "1x9 stale" }
      - { series: 'nuncio_health_finding{job="n",instance="b",code="undelivered",level="critical",channel="sms",country="FR",provider="gateway"}', values: "1x9 stale" }
    alert_rule_test:
      - alertname: NuncioUndelivered
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: page, job: n, code: undelivered, level: critical, channel: sms, provider: gateway, country: FR }
            exp_annotations:
              summary: Messages are undelivered, channel sms, provider gateway, country FR
              runbook_url: runbook.md#task-messages-are-not-being-delivered
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 1m }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 11m }

  - name: critical health findings page, and warnings raise tickets
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="undelivered",level="warning",channel="sms",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="refusals",level="critical",channel="sms",country="FR",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="backlog_expiring",level="critical",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="backlog_expiring",level="warning",channel="news"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="bounces",level="critical",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="budget",level="warning",channel="news"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="deferred",level="warning",channel="news",provider="mail"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="pumping",level="critical",channel="sms",country="DE"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="complaints",level="warning",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="resends_waiting",level="critical",channel="sms",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="late_delivery",level="warning",provider="gateway",country="US"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="receipts_stopped",level="warning",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="broken_guarantee",level="critical",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="log_discrepancies",level="warning",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="log_unreliable",level="critical",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="reconcile_stale",level="warning",provider="gateway"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="reconcile_incomplete",level="warning",provider="mail"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="stats_stale",level="warning"}', values: "1x40" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="NuncioBacklogExpiring",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioBacklogExpiring",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioBrokenGuarantee",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioBudget",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioResendsWaiting",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioLateDelivery",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioLogDiscrepancies",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioLogUnreliable",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioMostRefused",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioReceiptsStopped",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioReconciliationFailing",severity="ticket"}', value: 2 }
          - { labels: '{alertname="NuncioReputationAtRisk",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioReputationAtRisk",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioDeferred",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioSmsPumping",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioStatsStale",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioUndelivered",severity="ticket"}', value: 1 }

  - name: unsent messages page only if nothing is sending, and missing evidence raises tickets
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="no_worker",level="critical",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="overdue",level="warning",channel="news"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="retrying",level="warning",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="unsent",level="warning",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="dropped",level="warning",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="paused",level="warning",channel="otp"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="receipts_rejected",level="warning",provider="gateway"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="lookups_failing",level="warning",provider="gateway"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="credentials_rejected",level="warning",provider="gateway"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="account_restricted",level="warning",provider="gateway"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 18m
        exp_samples:
          - { labels: '{alertname="NuncioDropped",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioCredentialsRejected",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioAccountRestricted",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioLookupsFailing",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioOverdue",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioOverdue",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioReceiptsRejected",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioUnsent",severity="ticket"}', value: 2 }

  - name: messages are refused at intake or held in quarantine, a login fails, and prune does not run
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="intake_refused",level="warning",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="prune_overdue",level="warning"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="login_failing",level="warning"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="token_rejected",level="warning",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="quarantined",level="warning"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="NuncioIntakeRefused",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioLoginFailing",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioTokenRejected",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioPruneOverdue",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioQuarantined",severity="ticket"}', value: 1 }

  - name: a producer repeats a message, and another program reads a queue
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="repeated_messages",level="warning",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="foreign_consumers",level="warning",channel="sms"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="NuncioRepeatedMessages",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioForeignConsumers",severity="ticket"}', value: 1 }

  - name: the broker has an alarm, and queues were deleted or are blocked
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="broker_blocked",level="critical"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="topology_broken",level="critical",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="topology_recreated",level="warning"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="queue_blocked",level="critical",channel="sms"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="NuncioBrokerBlocked",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioQueueBlocked",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioTopologyBroken",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioTopologyRecreated",severity="ticket"}', value: 1 }

  - name: the search path has two ledgers
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="second_ledger",level="critical"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="sequences_behind",level="critical"}', values: "0x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="NuncioDatabaseMisconfigured",severity="page"}', value: 1 }

  - name: an outbox cannot be read
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="outbox_unreadable",level="critical",outbox="shop"}', values: "1x9 stale" }
      - { series: 'nuncio_health_finding{job="n",instance="b",code="outbox_unreadable",level="critical",outbox="shop"}', values: "1x9 stale" }
      # The outbox is repaired, and its backlog takes a while to drain.
      - { series: 'nuncio_health_finding{job="n",instance="a",code="outbox_delayed",level="critical",outbox="shop"}', values: "_x10 1x3 stale" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="outbox_unreadable",level="warning",outbox="billing"}', values: "1x20" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 4m }
      - expr: 'count by (alertname, outbox, severity) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="NuncioOutboxNotRelayed",outbox="billing",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioOutboxNotRelayed",outbox="shop",severity="page"}', value: 1 }
      - { expr: 'ALERTS{outbox="shop"}', eval_time: 16m }

  - name: a paused, healthy installation silences nothing in another namespace
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="pods",namespace="prod",instance="p",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_channel_stopped{job="pods",namespace="prod",instance="p",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_oldest_sending_seconds{job="pods",namespace="prod",instance="p"}', values: "8000x20" }
      - { series: 'nuncio_consumer_attached{job="pods",namespace="staging",instance="s",channel="mail"}', values: "1x20" }
      - { series: 'nuncio_channel_paused_by_hand{job="pods",namespace="staging",instance="s",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_provider_paused_by_hand{job="pods",namespace="staging",instance="s",provider="gateway"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="pods",namespace="prod",instance="p",code="provider_unavailable",level="critical",provider="gateway"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="pods",namespace="prod",instance="p",code="resolver_stalled",level="critical",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="pods",namespace="prod",instance="p",code="not_configured",level="critical",channel="mail"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, namespace) (ALERTS{alertstate="firing"})'
        eval_time: 18m
        exp_samples:
          - { labels: '{alertname="NuncioChannelStopped",namespace="prod"}', value: 1 }
          - { labels: '{alertname="NuncioDoubtLasts",namespace="prod"}', value: 1 }
          - { labels: '{alertname="NuncioLeftBehind",namespace="prod"}', value: 1 }
          - { labels: '{alertname="NuncioResolverStandsStill",namespace="prod"}', value: 1 }

  - name: the workers of one of two installations are gone
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="pods",namespace="prod",instance="p",channel="sms"}', values: "1 1 stale" }
      - { series: 'nuncio_consumer_attached{job="pods",namespace="staging",instance="s",channel="sms"}', values: "1x10" }
    promql_expr_test:
      - expr: 'count by (alertname, namespace) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="NuncioGone",namespace="prod"}', value: 1 }]

  - name: no worker was ever scraped
    interval: 1m
    input_series:
      - { series: 'up{job="n",instance="a"}', values: "0x10" }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="NuncioGone"}', value: 1 }]

  - name: clean restarts are no crash loop
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_start_timestamp_seconds{job="n",instance="a"}', values: "0+60x6" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="crash_loop",level="critical"}', values: "0x6" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []

  - name: a lone worker crash-loops, and is seldom scraped
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1 stale _ _ 1 stale" }
      - { series: 'nuncio_start_timestamp_seconds{job="n",instance="a"}', values: "0 stale _ _ 240 stale" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="crash_loop",level="critical"}', values: "0 stale _ _ 1 stale" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="NuncioWorkerDies",severity="page"}', value: 1 }

  - name: a lone worker always crashes before it reports findings
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_start_timestamp_seconds{job="n",instance="a"}', values: "0+60x6" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="NuncioWorkerDies",severity="page"}', value: 1 }

  - name: the database accepts writes, but the health queries fail
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_ledger_ready{job="n",instance="a"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="parked",level="critical"}', values: "0 stale" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="NuncioHealthUnknown",severity="page"}', value: 1 }

  - name: no request can be built for most messages
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="sms",result="no_form"}', values: "0+9x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="unrenderable",level="critical",channel="sms"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="NuncioNoRequestBuilt",severity="page"}', value: 1 }

  - name: with little traffic, a failing channel pages and the warnings are tickets
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="channel_failing",level="critical",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="refusals",level="warning",channel="sms"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="long_pause",level="warning",channel="mail"}', values: "1x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="silent",level="warning",channel="news"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="NuncioChannelFailing",severity="page"}', value: 1 }
          - { labels: '{alertname="NuncioLongPause",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioRefusals",severity="ticket"}', value: 1 }
          - { labels: '{alertname="NuncioSilent",severity="ticket"}', value: 1 }

  - name: a failing channel pages once, under the alert that comes first
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      # Its refusals become critical later, and outlast it.
      - { series: 'nuncio_health_finding{job="n",instance="a",code="channel_failing",level="critical",channel="sms"}', values: "0 1x18 0x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="refusals",level="critical",channel="sms"}', values: "0x4 1x25" }
      # The page about its intake is already pending.
      - { series: 'nuncio_health_finding{job="n",instance="a",code="quarantined",level="critical",channel="mail"}', values: "1x18 0x20" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="channel_failing",level="critical",channel="mail"}', values: "0 1x17 0x20" }
    promql_expr_test:
      - expr: 'count by (alertname, channel) (max_over_time(ALERTS{alertstate="firing",severity="page"}[30m]))'
        eval_time: 29m
        exp_samples:
          - { labels: '{alertname="NuncioChannelFailing",channel="sms"}', value: 1 }
          - { labels: '{alertname="NuncioMostQuarantined",channel="mail"}', value: 1 }

  - name: an old page neither hides a failing channel nor ends with it
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x60" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="parked",level="critical",channel="sms"}', values: "1x60" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="channel_failing",level="critical",channel="sms"}', values: "0x30 1x29" }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing",severity="page"})'
        eval_time: 55m
        exp_samples:
          - { labels: '{alertname="NuncioChannelFailing"}', value: 1 }
          - { labels: '{alertname="NuncioManyParked"}', value: 1 }

  - name: delivery resends page nobody and hide no other duplicates, and an open gap is a ticket
    interval: 1m
    input_series:
      - { series: 'nuncio_consumer_attached{job="n",instance="a",channel="sms"}', values: "1x40" }
      - { series: 'nuncio_outcomes_total{job="n",instance="a",channel="sms",result="accepted"}', values: "0+20x40" }
      - { series: 'nuncio_possible_duplicates_total{job="n",instance="a",channel="sms"}', values: "0+5x40" }
      - { series: 'nuncio_spare_resends_total{job="n",instance="a",channel="sms",result="undelivered"}', values: "0+5x40" }
      - { series: 'nuncio_possible_duplicates_total{job="n",instance="b",channel="sms"}', values: "0x30 14x9" }
      - { series: 'nuncio_health_finding{job="n",instance="a",code="ledger_gap",level="warning"}', values: "1x30 0x9" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples: [{ labels: '{alertname="NuncioHeldByGap",severity="ticket"}', value: 1 }]
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 35m
        exp_samples: [{ labels: '{alertname="NuncioPossibleDuplicates",severity="page"}', value: 1 }]
