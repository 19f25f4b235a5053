# Cases for `promtool test rules`. Time starts at 0, with one sample a minute.
rule_files: [../../../deploy/observability/alerts.yaml]
tests:
  - name: clocks that are 10 s ahead, 400 days ahead for a while, and 20 s behind
    interval: 1m
    input_series:
      - { series: 'bessemer_api_clock_timestamp_seconds{instance="1"}', values: 10+60x5 }
      - { series: 'bessemer_api_clock_timestamp_seconds{instance="2"}', values: 34560000+60x2 180+60x2 }
      - { series: 'bessemer_api_clock_timestamp_seconds{instance="3"}', values: -20+60x5 }
    promql_expr_test:
      - expr: &ClockWrong count by (host, instance) (ALERTS{alertname="BessemerClockWrong", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - { expr: *ClockWrong, eval_time: 1m, exp_samples: [{ labels: '{instance="2"}', value: 1 }, { labels: '{instance="3"}', value: 1 }] }
      - { expr: *ClockWrong, eval_time: 3m, exp_samples: [{ labels: '{instance="3"}', value: 1 }] }

  - name: the ledger's time is ahead of one clock, then of all, and is set back
    interval: 1m
    input_series:
      - { series: 'bessemer_api_ledger_ahead_seconds{instance="1"}', values: 3600x15 0 }
      - { series: 'bessemer_api_ledger_ahead_seconds{instance="2"}', values: 0x9 3600x5 0 }
    promql_expr_test:
      - expr: &LedgerTimeAhead count by (host, instance) (ALERTS{alertname="BessemerLedgerTimeAhead", alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - { expr: *LedgerTimeAhead, eval_time: 15m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: *LedgerTimeAhead, eval_time: 16m, exp_samples: [] }

  - name: the authority has 120 days left after five minutes, and is then rotated
    interval: 1m
    input_series:
      - { series: 'bessemer_api_host_authority_expires_timestamp_seconds{host="1"}', values: 10368300x6 315360000 }
      - { series: 'bessemer_api_host_authority_expires_timestamp_seconds{host="2"}', values: 315360000x7 }
    promql_expr_test:
      - expr: &AuthorityExpires count by (host, instance) (ALERTS{alertname="BessemerAuthorityExpires", alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - { expr: *AuthorityExpires, eval_time: 6m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: *AuthorityExpires, eval_time: 7m, exp_samples: [] }

  - name: one manager restarts, and one stays down
    interval: 1m
    input_series:
      - { series: 'bessemer_api_host_manager_up{host="1"}', values: 0 0 1x4 }
      - { series: 'bessemer_api_host_manager_up{host="2"}', values: 0x5 1 }
    promql_expr_test:
      - expr: &HostManagerDown count by (host, instance) (ALERTS{alertname="BessemerHostManagerDown", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - { expr: *HostManagerDown, eval_time: 5m, exp_samples: [{ labels: '{host="2"}', value: 1 }] }
      - { expr: *HostManagerDown, eval_time: 6m, exp_samples: [] }

  - name: one task fails briefly, and one keeps failing
    interval: 1m
    input_series:
      - { series: 'bessemer_api_host_failing_tasks{host="1"}', values: 1 1 0x4 }
      - { series: 'bessemer_api_host_failing_tasks{host="2"}', values: 1x5 0 }
    promql_expr_test:
      - expr: &HostTaskFails count by (host, instance) (ALERTS{alertname="BessemerHostTaskFails", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - { expr: *HostTaskFails, eval_time: 5m, exp_samples: [{ labels: '{host="2"}', value: 1 }] }
      - { expr: *HostTaskFails, eval_time: 6m, exp_samples: [] }

  - name: backups that are current, missing, and turned off
    interval: 1m
    input_series:
      - { series: 'bessemer_api_host_backup_timestamp_seconds{host="1"}', values: 0+60x37 }
      - { series: 'bessemer_api_host_backup_timestamp_seconds{host="2"}', values: 0x36 2200 }
      - { series: 'bessemer_api_host_backup_timestamp_seconds{host="3"}', values: 0x37 }
      - { series: 'bessemer_api_host_backup_interval_seconds{host="1"}', values: 600x37 }
      - { series: 'bessemer_api_host_backup_interval_seconds{host="2"}', values: 600x37 }
      - { series: 'bessemer_api_host_backup_interval_seconds{host="3"}', values: 0x37 }
    promql_expr_test:
      - expr: &BackupMissing count by (host, instance) (ALERTS{alertname="BessemerBackupMissing", alertstate="firing"})
        eval_time: 35m
        exp_samples: []
      - { expr: *BackupMissing, eval_time: 36m, exp_samples: [{ labels: '{host="2"}', value: 1 }] }
      - { expr: *BackupMissing, eval_time: 37m, exp_samples: [] }
