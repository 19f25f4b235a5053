# Alert rules for Prometheus. The metrics are those of docs/reference/metrics.md.
groups:
  - name: bessemer
    rules:
      - alert: BessemerNoLeader
        expr: max(bessemer_api_raft_has_leader) < 1 or absent(bessemer_api_raft_has_leader)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: No API service knows a leader
          description: The site accepts no requests, and no step ends. Are a majority of the API services up, and do they reach one another?
      - alert: BessemerMemberDown
        expr: up{job="bessemer-api"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: API service {{ $labels.instance }} does not answer
      - alert: BessemerMemberBehind
        expr: max by (member) (bessemer_api_raft_member_lag) > 5000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: API service {{ $labels.member }} lacks {{ $value }} log entries
      - alert: BessemerMemberDiskLow
        expr: >-
          bessemer_api_disk_free_bytes < 0.1 * bessemer_api_disk_size_bytes
          or bessemer_api_disk_free_bytes < 2 * 1024 ^ 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: API service {{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space
          description: An API service exits when its disk is full. Free space on the file system of its data directory.
      - alert: BessemerCommitsSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(bessemer_api_commit_seconds_bucket[5m]))) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: One command in a hundred takes longer than a second to be committed
          description: Look at the disks of the API services, which flush every command, and at the network between them.
      - alert: BessemerNodesLate
        expr: max(bessemer_api_nodes_waiting_late) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are past half of the time that their step may take"
          description: The dashboard's page "Waiting" says which, what they wait for and what to do.
      - alert: BessemerNodesWithoutConductor
        expr: max(bessemer_api_nodes_without_conductor) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} nodes have no conductor that can drive them"
      - alert: BessemerRolloutStopped
        expr: max(bessemer_api_rollouts{state="stopped"}) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} rollouts have stopped because too much has failed"
          description: The dashboard's page "Rollouts" says why. Resume or abort them.
      - alert: BessemerConductorGone
        expr: max(bessemer_api_conductors{state="offline"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} conductors that have registered are offline"
          description: Others drive their nodes, if they have the hardware types and the group.
      - alert: BessemerConductorWithoutLease
        expr: bessemer_conductor_lease_held == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Conductor {{ $labels.instance }} runs but holds no lease
          description: The leader does not hear it, so it does nothing. Look at the network between them.
      - alert: BessemerStepsFail
        expr: sum by (step) (rate(bessemer_conductor_steps_total{outcome="failed"}[15m])) > 0.2 * sum by (step) (rate(bessemer_conductor_steps_total[15m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than a fifth of the steps {{ $labels.step }} fail
      - alert: BessemerPowerSyncLate
        expr: max by (instance) (bessemer_conductor_power_sync_lag_seconds) > 30
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Conductor {{ $labels.instance }} is {{ $value | humanizeDuration }} late in looking at the power of its nodes
          description: Raise power_sync.at_once, or start more conductors.
      - alert: BessemerPublicationLag
        expr: max by (instance) (bessemer_conductor_publication_lag_seconds) > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Events of conductor {{ $labels.instance }} have not all been published for {{ $value | humanizeDuration }}
          description: Nothing is lost, the stream is completed from the stored events. Is NATS up?
      - alert: BessemerClockWrong
        expr: abs(bessemer_api_clock_timestamp_seconds - timestamp(bessemer_api_clock_timestamp_seconds)) > 15
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} from that of Prometheus
          description: Check NTP on both. `bessemer doctor` names the clocks that differ from the majority's.
      - alert: BessemerLedgerTimeAhead
        expr: min(bessemer_api_ledger_ahead_seconds) > 15
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The time of new events is {{ $value | humanizeDuration }} ahead of the clocks
          description: Check the clocks. If they are right, finish the upgrade, so that the leader can set the time back.
      - alert: BessemerCertificateEnds
        expr: >-
          (bessemer_api_certificate_expires_timestamp_seconds
          or bessemer_conductor_certificate_expires_timestamp_seconds
          or bessemer_image_cache_certificate_expires_timestamp_seconds) - time() < 7 * 86400
        labels: { severity: critical }
        annotations:
          summary: The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}
          description: Peers reject an expired certificate. Replace its file; no restart is needed.
      - alert: BessemerAuthorityExpires
        expr: min(bessemer_api_host_authority_expires_timestamp_seconds) - time() < 120 * 86400
        labels: { severity: warning }
        annotations:
          summary: The site's certificate authority expires in {{ $value | humanizeDuration }}
          description: Run `bessemer host rotate-authority`, and give clients the new ca.pem.
      - alert: BessemerHostManagerDown
        expr: bessemer_api_host_manager_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The manager of host {{ $labels.host }} does not respond
          description: The host makes no backups and renews no certificates. See `journalctl -u bessemer-host`.
      - alert: BessemerHostTaskFails
        expr: bessemer_api_host_failing_tasks > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A task of the manager of host {{ $labels.host }} fails
          description: Run `bessemer doctor` to see the task and its error.
      - alert: BessemerBackupMissing
        expr: time() - bessemer_api_host_backup_timestamp_seconds > 2 * (bessemer_api_host_backup_interval_seconds > 0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.host }} has no backup from the last two intervals
          description: Run `bessemer doctor` to see why. `bessemer cluster backup FILE` makes one now.
      - alert: BessemerImageCacheFull
        # The count exists from the first refusal on, which is no increase.
        expr: >
          bessemer_image_cache_preparations_total{outcome="IMAGE_CACHE_FULL"}
          unless bessemer_image_cache_preparations_total == bessemer_image_cache_preparations_total offset 1h
        labels: { severity: warning }
        annotations:
          summary: Image cache {{ $labels.instance }} has refused an image for lack of room
          description: What it holds was used within keep_used_seconds or is pinned, so nothing can be dropped. Raise cache_limit_bytes, or unpin images.
      - alert: BessemerImageCachePinnedFull
        expr: bessemer_image_cache_pinned_bytes > 0.8 * bessemer_image_cache_limit_bytes
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Pinned images leave image cache {{ $labels.instance }} no room for others
      - alert: BessemerImageCacheDiskLow
        expr: >-
          bessemer_image_cache_disk_free_bytes < 0.1 * bessemer_image_cache_disk_size_bytes
          or bessemer_image_cache_disk_free_bytes < 2 * 1024 ^ 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Image cache {{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space
          description: Delete images, lower cache_limit_bytes, or enlarge the file system.
      - alert: BessemerImageCacheDamaged
        expr: increase(bessemer_image_cache_damaged_reads_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: Image cache {{ $labels.instance }} found stored images damaged
          description: They are made again from their sources. Look at its disk.
