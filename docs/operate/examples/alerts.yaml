# Prometheus rules for Onggi; docs/operate/monitor.md explains them. `severity: page` wakes somebody,
# `severity: ticket` waits for the morning. Copy this file to where `rule_files` of prometheus.yml looks. The scrape job
# must be called `onggi`, because a machine that is down reports no metrics of its own.
groups:
  - name: onggi-page
    rules:
      - alert: OnggiDown
        expr: sum(up{job="onggi"}) <= count(up{job="onggi"}) / 2
        for: 1m
        labels: { severity: page }
        annotations: { summary: "only {{ $value }} of the machines answer: no majority, so nothing is read or written" }
      - alert: OnggiNotWatched
        expr: absent(up{job="onggi"})
        for: 5m
        labels: { severity: page }
        annotations: { summary: "Prometheus scrapes no machine: is there a scrape job `onggi`?" }
      - alert: OnggiDriveFailed
        expr: onggi_drive_failed == 1
        labels: { severity: page }
        annotations: { summary: "disk {{ $labels.node }} has failed and takes no writes" }
      - alert: OnggiDatabaseDamaged
        expr: onggi_databases_damaged > 0
        for: 1m
        labels: { severity: page }
        annotations: { summary: "a disk of {{ $labels.instance }} has damaged records that cannot be replaced now" }
      - alert: OnggiDriveFull
        expr: onggi_drive_takes_objects == 0 unless onggi_drive_failed == 1
        for: 1m
        labels: { severity: page }
        annotations: { summary: "disk {{ $labels.node }} is full: uploads need free space on other disks" }
      - alert: OnggiUploadsRefused
        # On the web port, 507 also means that a quota is used up.
        expr: sum by (instance) (rate(onggi_requests_total{api!="web", status="507"}[5m])) > 0
        labels: { severity: page }
        annotations: { summary: "{{ $labels.instance }} refuses uploads: disks are full" }
      - alert: OnggiCertificateEnds
        expr: onggi_certificate_end_seconds - time() < 3 * 86400
        labels: { severity: page }
        annotations: { summary: "clients of {{ $labels.instance }} see a certificate that ends within three days" }
      - alert: OnggiClockWrong
        expr: abs(onggi_clock_ahead_seconds) > 300
        for: 1m
        labels: { severity: page }
        annotations: { summary: "the clock of {{ $labels.instance }} is {{ $value }} s off: at 900 s clients are refused" }
      - alert: OnggiBytesLost
        expr: increase(onggi_chunks_unrepairable_total[10m]) > 0
        labels: { severity: page }
        annotations: { summary: "no disk has a good copy of data that an object references; the log of {{ $labels.instance }} names the objects" }
      - alert: OnggiEventsFillDisk
        expr: onggi_notifications_waiting_bytes > 2 ^ 20 and 10 * onggi_notifications_waiting_bytes > onggi_drive_free_bytes - 2 ^ 30
        labels: { severity: page }
        annotations: { summary: "undelivered events are filling a disk: `onggi admin notification-target list` says why" }
      - alert: OnggiDataUnreadable
        expr: onggi_volumes_away > 0
        for: 1m
        labels: { severity: page }
        annotations: { summary: "too many disks are down to read some data: bring them back, or run `onggi admin lost list`" }
      - alert: OnggiNoMajority
        expr: count(onggi_groups_without_majority > 0) > count(onggi_groups_without_majority) / 2
        for: 1m
        labels: { severity: page }
        annotations: { summary: "groups are neither read nor written: onggi admin cluster status says which" }
      - alert: OnggiMachinesDiverged
        expr: max(onggi_machines_diverged) == 1
        labels: { severity: page }
        annotations: { summary: "both machines have continued alone: send clients to only one of them" }
      - alert: OnggiRepairHeld
        expr: max(onggi_repair_held) == 1
        for: 15m
        labels: { severity: page }
        annotations: { summary: "so many disks seem to be down that repairs are paused" }
      - alert: OnggiRequestsFail
        expr: sum by (instance) (rate(onggi_requests_total{status="500"}[5m])) > 0
        labels: { severity: page }
        annotations: { summary: "requests end with 500 on {{ $labels.instance }}" }
      - alert: OnggiTierUnreachable
        expr: max by (class) (onggi_tier_unreachable) > 0
        for: 5m
        labels: { severity: page }
        annotations: { summary: "the tier of {{ $labels.class }} does not answer, so its objects cannot be read" }
      - alert: OnggiTierDataLost
        expr: max by (class) (onggi_tier_damaged_blobs) > 0
        labels: { severity: page }
        annotations: { summary: "the tier of {{ $labels.class }} has missing or damaged data: run `onggi admin lost list`" }
      - alert: OnggiTierShared
        expr: max by (class) (onggi_tier_needs_claim) > 0
        labels: { severity: page }
        annotations: { summary: "the tier of {{ $labels.class }} may be used by two copies of this store: see `onggi admin tier list`" }
  - name: onggi-ticket
    rules:
      - alert: OnggiNodeDown
        expr: up{job="onggi"} == 0
        for: 5m
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} does not answer" }
      - alert: OnggiNodeUnheard
        expr: onggi_nodes_up < onggi_nodes
        for: 5m
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} does not hear from every member" }
      - alert: OnggiNotReady
        expr: onggi_ready == 0
        for: 15m
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} takes no requests: its /readyz says why" }
      - alert: OnggiSafetyLow
        expr: min(onggi_disks_may_fail - onggi_disks_to_tolerate) < 0 or min(onggi_hosts_may_fail - onggi_hosts_to_tolerate) < 0 or min(onggi_zones_may_fail - onggi_zones_to_tolerate) < 0 or min(onggi_mirror_complete - onggi_mirror) < 0
        for: 30m
        labels: { severity: ticket }
        annotations: { summary: "the cluster survives fewer failures than it aims to: `onggi admin status` says how many" }
      - alert: OnggiDriveSlow
        # A share of the time: a disk that spins up is slow for seconds, and one that is dying comes and goes.
        expr: avg_over_time(onggi_drive_slow[30m]) > 0.2 unless onggi_drive_failed == 1
        for: 5m
        labels: { severity: ticket }
        annotations: { summary: "disk {{ $labels.node }} is slow or hangs, and is avoided: check the disk and its cable" }
      - alert: OnggiSlow
        expr: histogram_quantile(0.9, sum by (instance, le) (rate(onggi_request_seconds_bucket{operation=~"HeadObject|DeleteObject"}[10m]))) > 1
        for: 10m
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} takes {{ $value }} s for requests that carry no bytes: look at its disk" }
      - alert: OnggiCertificateEndsSoon
        expr: onggi_certificate_end_seconds - time() < 14 * 86400
        labels: { severity: ticket }
        annotations: { summary: "the certificate of {{ $labels.instance }} ends within two weeks" }
      - alert: OnggiClockDrifts
        expr: abs(onggi_clock_ahead_seconds) > 10
        for: 10m
        labels: { severity: ticket }
        annotations: { summary: "the clock of {{ $labels.instance }} is {{ $value }} s off: does chrony or timesyncd run there?" }
      - alert: OnggiClockJumped
        expr: abs(onggi_clock_jump_seconds) > 900
        labels: { severity: ticket }
        annotations: { summary: "the clock of {{ $labels.instance }} jumped by {{ $value }} s: set it, or run `onggi admin clock confirm`" }
      - alert: OnggiDamage
        expr: onggi_chunks_damaged > 0 or onggi_scrub_errors > 0
        labels: { severity: ticket }
        annotations: { summary: "a disk of {{ $labels.instance }} lost bytes" }
      - alert: OnggiFilesReplaced
        expr: onggi_files_replaced > 0
        labels: { severity: ticket }
        annotations: { summary: "damaged files of {{ $labels.instance }} were replaced: its log names the disk" }
      - alert: OnggiOverloaded
        expr: sum by (instance) (rate(onggi_requests_total{status="503"}[5m])) > 0
        for: 15m
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} refuses requests: overload, or groups without a leader" }
      - alert: OnggiRepairStuck
        expr: onggi_repair_blobs_left > 0 and delta(onggi_repair_blobs_left[1h]) >= 0
        for: 1h
        labels: { severity: ticket }
        annotations: { summary: "what {{ $labels.instance }} lacks does not get less" }
      - alert: OnggiGroupsMoving
        expr: max(onggi_groups_moving) > 0
        for: 1d
        labels: { severity: ticket }
        annotations: { summary: "groups have been on their way to other disks for a day" }
      - alert: OnggiAuditLost
        expr: increase(onggi_export_dropped_total{destination=~"audit.*"}[1h]) > 0
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} lost entries of the audit log: its log says why" }
      - alert: OnggiMailStuck
        expr: onggi_mail_late_seconds > 900
        labels: { severity: ticket }
        annotations: { summary: "mail has waited for more than 15 minutes: `onggi admin mail status` says why" }
      - alert: OnggiTierStuck
        expr: max by (class) (onggi_tier_stalled_seconds) > 3600 or max by (class) (onggi_tier_deletes_refused) > 0
        labels: { severity: ticket }
        annotations: { summary: "the tier of {{ $labels.class }} has moved nothing for an hour, or refuses deletes" }
      - alert: OnggiEventsStuck
        expr: min_over_time(onggi_notifications_waiting[15m]) > 10000
        labels: { severity: ticket }
        annotations: { summary: "events are piling up: `onggi admin notification-target list` says why" }
      - alert: OnggiEventsDropped
        expr: delta(onggi_notifications_dropped[1h]) > 0
        labels: { severity: ticket }
        annotations: { summary: "a queue of events is full and drops events: `onggi admin notification-target list` says why" }
      - alert: OnggiJobFailed
        expr: increase(onggi_job_failures_total[1h]) > 0
        labels: { severity: ticket }
        annotations: { summary: "the background job {{ $labels.name }} failed on {{ $labels.instance }}: its log says why" }
      - alert: OnggiRocksErrors
        expr: onggi_rocks_background_errors > 0
        labels: { severity: ticket }
        annotations: { summary: "RocksDB could not flush or compact on {{ $labels.instance }}" }
      - alert: OnggiReplicationRefused
        expr: onggi_replication_refused == 1
        for: 15m
        labels: { severity: ticket }
        annotations: { summary: "region {{ $labels.region }} takes nothing of bucket {{ $labels.bucket }}: onggi admin region status says why" }
      - alert: OnggiReplicationGivenUp
        expr: onggi_replication_given_up > 0
        labels: { severity: ticket }
        annotations: { summary: "versions of bucket {{ $labels.bucket }} were given up: onggi admin region status shows them" }
