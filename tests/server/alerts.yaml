# Tests of the example alert rules: nodes that are killed, full, slow or wrong.
# tests/server/metrics.rs runs them with `promtool test rules`.
rule_files: [RULES]
evaluation_interval: 1m

tests:
  - name: all is well
    interval: 1m
    input_series:
      - { series: 'up{job="onggi", instance="n1"}', values: "1x60" }
      - { series: 'up{job="onggi", instance="n2"}', values: "1x60" }
      - { series: 'up{job="onggi", instance="n3"}', values: "1x60" }
      - { series: 'onggi_drive_takes_objects{instance="n1", node="1"}', values: "1x60" }
      - { series: 'onggi_drive_failed{instance="n1", node="1"}', values: "0x60" }
      - { series: 'onggi_ready{instance="n1"}', values: "1x60" }
      - { series: 'onggi_clock_ahead_seconds{instance="n1"}', values: "0x60" }
      - { series: 'onggi_certificate_end_seconds{instance="n1"}', values: "2592000x60" }
      - { series: 'onggi_requests_total{instance="n1", api="s3", operation="PutObject", status="200"}', values: "0+60x60" }
      - { series: 'onggi_requests_total{instance="n1", api="web", operation="files", status="507"}', values: "0+1x60" }
    alert_rule_test:
      - { eval_time: 30m, alertname: OnggiDown }
      - { eval_time: 30m, alertname: OnggiNotWatched }
      - { eval_time: 30m, alertname: OnggiNodeDown }
      - { eval_time: 30m, alertname: OnggiDriveFull }
      - { eval_time: 30m, alertname: OnggiUploadsRefused }
      - { eval_time: 30m, alertname: OnggiCertificateEnds }
      - { eval_time: 30m, alertname: OnggiCertificateEndsSoon }
      - { eval_time: 30m, alertname: OnggiClockWrong }
      - { eval_time: 30m, alertname: OnggiNotReady }

  - name: one of three is killed
    interval: 1m
    input_series:
      - { series: 'up{job="onggi", instance="n1"}', values: "1x4 0x20" }
      - { series: 'up{job="onggi", instance="n2"}', values: "1x24" }
      - { series: 'up{job="onggi", instance="n3"}', values: "1x24" }
    alert_rule_test:
      - { eval_time: 20m, alertname: OnggiDown }
      - eval_time: 20m
        alertname: OnggiNodeDown
        exp_alerts:
          - exp_labels: { severity: ticket, job: onggi, instance: n1 }
            exp_annotations: { summary: "n1 does not answer" }

  - name: a node that is alone is killed
    interval: 1m
    input_series:
      - { series: 'up{job="onggi", instance="n1"}', values: "1x4 0x20" }
    alert_rule_test:
      - eval_time: 10m
        alertname: OnggiDown
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: "only 0 of the machines answer: no majority, so nothing is read or written" }

  - name: two of three are killed
    interval: 1m
    input_series:
      - { series: 'up{job="onggi", instance="n1"}', values: "0x20" }
      - { series: 'up{job="onggi", instance="n2"}', values: "0x20" }
      - { series: 'up{job="onggi", instance="n3"}', values: "1x20" }
      - { series: 'onggi_groups_without_majority{instance="n3", node="3"}', values: "17x20" }
    alert_rule_test:
      - eval_time: 10m
        alertname: OnggiDown
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: "only 1 of the machines answer: no majority, so nothing is read or written" }
      - eval_time: 10m
        alertname: OnggiNoMajority
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: "groups are neither read nor written: onggi admin cluster status says which" }

  - name: nobody is asked
    interval: 1m
    input_series: []
    alert_rule_test:
      - eval_time: 10m
        alertname: OnggiNotWatched
        exp_alerts:
          - exp_labels: { severity: page, job: onggi }
            exp_annotations: { summary: "Prometheus scrapes no machine: is there a scrape job `onggi`?" }

  - name: a disk is full, and another one has failed
    interval: 1m
    input_series:
      - { series: 'onggi_drive_takes_objects{instance="n1", node="1"}', values: "1x4 0x20" }
      - { series: 'onggi_drive_failed{instance="n1", node="1"}', values: "0x24" }
      - { series: 'onggi_drive_takes_objects{instance="n2", node="2"}', values: "0x24" }
      - { series: 'onggi_drive_failed{instance="n2", node="2"}', values: "1x24" }
      - { series: 'onggi_requests_total{instance="n1", api="s3", operation="PutObject", status="507"}', values: "0+6x24" }
    alert_rule_test:
      - eval_time: 10m
        alertname: OnggiDriveFull
        exp_alerts:
          - exp_labels: { severity: page, instance: n1, node: 1 }
            exp_annotations: { summary: "disk 1 is full: uploads need free space on other disks" }
      - eval_time: 10m
        alertname: OnggiDriveFailed
        exp_alerts:
          - exp_labels: { severity: page, instance: n2, node: 2 }
            exp_annotations: { summary: "disk 2 has failed and takes no writes" }
      - eval_time: 10m
        alertname: OnggiUploadsRefused
        exp_alerts:
          - exp_labels: { severity: page, instance: n1 }
            exp_annotations: { summary: "n1 refuses uploads: disks are full" }

  - name: a disk is slow
    interval: 1m
    input_series:
      - { series: 'onggi_request_seconds_bucket{instance="n1", operation="HeadObject", le="0.5"}', values: "0x60" }
      - { series: 'onggi_request_seconds_bucket{instance="n1", operation="HeadObject", le="1.0"}', values: "0x60" }
      - { series: 'onggi_request_seconds_bucket{instance="n1", operation="HeadObject", le="5.0"}', values: "0+60x60" }
      - { series: 'onggi_request_seconds_bucket{instance="n1", operation="HeadObject", le="+Inf"}', values: "0+60x60" }
    alert_rule_test:
      - eval_time: 30m
        alertname: OnggiSlow
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations: { summary: "n1 takes 4.6 s for requests that carry no bytes: look at its disk" }

  - name: one disk is slow again and again, one has spun up, and one has hung until it failed
    interval: 1m
    input_series:
      - { series: 'onggi_drive_slow{instance="n1", node="1"}', values: "0x10 1x4 0x3 1x4 0x3 1x4 0x10" }
      - { series: 'onggi_drive_slow{instance="n1", node="2"}', values: "0x30 1 0x10" }
      - { series: 'onggi_drive_slow{instance="n1", node="3"}', values: "1x20 0x20" }
      - { series: 'onggi_drive_failed{instance="n1", node="1"}', values: "0x41" }
      - { series: 'onggi_drive_failed{instance="n1", node="3"}', values: "0x20 1x20" }
    alert_rule_test:
      - eval_time: 37m
        alertname: OnggiDriveSlow
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1, node: 1 }
            exp_annotations: { summary: "disk 1 is slow or hangs, and is avoided: check the disk and its cable" }

  - name: a broker is away until its queue is full, and comes back
    interval: 1m
    input_series:
      - { series: 'onggi_notifications_waiting{instance="n1"}', values: "50x20 20000x30 0x70" }
      - { series: 'onggi_notifications_dropped{instance="n1"}', values: "0x45 7x76" }
      - { series: 'onggi_notifications_waiting_bytes{instance="n1"}', values: "10000x20 200000000x30 0x70" }
      - { series: 'onggi_drive_free_bytes{instance="n1"}', values: "5000000000x30 3000000000x90" }
    alert_rule_test:
      - { eval_time: 25m, alertname: OnggiEventsFillDisk }
      - eval_time: 40m
        alertname: OnggiEventsFillDisk
        exp_alerts:
          - exp_labels: { severity: page, instance: n1 }
            exp_annotations: { summary: "undelivered events are filling a disk: `onggi admin notification-target list` says why" }
      - { eval_time: 25m, alertname: OnggiEventsStuck }
      - { eval_time: 40m, alertname: OnggiEventsDropped }
      - eval_time: 40m
        alertname: OnggiEventsStuck
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations: { summary: "events are piling up: `onggi admin notification-target list` says why" }
      - eval_time: 50m
        alertname: OnggiEventsDropped
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations: { summary: "a queue of events is full and drops events: `onggi admin notification-target list` says why" }
      - { eval_time: 115m, alertname: OnggiEventsDropped }
  - name: the mail server is down for ten minutes, and then for half an hour
    interval: 1m
    input_series:
      - { series: 'onggi_mail_late_seconds{instance="n1"}', values: "0+60x10 0x8 0+60x30 0x5" }
      - { series: 'onggi_mail_late_seconds{instance="n2"}', values: "0x56" }
    alert_rule_test:
      - { eval_time: 10m, alertname: OnggiMailStuck }
      - { eval_time: 35m, alertname: OnggiMailStuck }
      - eval_time: 36m
        alertname: OnggiMailStuck
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations: { summary: "mail has waited for more than 15 minutes: `onggi admin mail status` says why" }
      - { eval_time: 52m, alertname: OnggiMailStuck }

  - name: a tier is down, and then has lost data, is shared and is stuck
    interval: 1m
    input_series:
      - { series: 'onggi_tier_unreachable{instance="n1", class="COLD"}', values: "1x2 0x2 1x10 0x5" }
      - { series: 'onggi_tier_unreachable{instance="n2", class="COLD"}', values: "0x22" }
      - { series: 'onggi_tier_damaged_blobs{instance="n2", class="COLD"}', values: "0x10 3x10" }
      - { series: 'onggi_tier_needs_claim{instance="n1", class="COLD"}', values: "0x10 1x10" }
      - { series: 'onggi_tier_stalled_seconds{instance="n1", class="COLD"}', values: "3000+60x20" }
    alert_rule_test:
      - { eval_time: 2m, alertname: OnggiTierUnreachable }
      - { eval_time: 5m, alertname: OnggiTierDataLost }
      - { eval_time: 5m, alertname: OnggiTierShared }
      - { eval_time: 5m, alertname: OnggiTierStuck }
      - eval_time: 15m
        alertname: OnggiTierUnreachable
        exp_alerts:
          - exp_labels: { severity: page, class: COLD }
            exp_annotations: { summary: "the tier of COLD does not answer, so its objects cannot be read" }
      - eval_time: 15m
        alertname: OnggiTierDataLost
        exp_alerts:
          - exp_labels: { severity: page, class: COLD }
            exp_annotations: { summary: "the tier of COLD has missing or damaged data: run `onggi admin lost list`" }
      - eval_time: 15m
        alertname: OnggiTierShared
        exp_alerts:
          - exp_labels: { severity: page, class: COLD }
            exp_annotations: { summary: "the tier of COLD may be used by two copies of this store: see `onggi admin tier list`" }
      - eval_time: 15m
        alertname: OnggiTierStuck
        exp_alerts:
          - exp_labels: { severity: ticket, class: COLD }
            exp_annotations: { summary: "the tier of COLD has moved nothing for an hour, or refuses deletes" }

  - name: a certificate ends, a clock is wrong, a node is not ready
    interval: 1m
    input_series:
      - { series: 'onggi_certificate_end_seconds{instance="n1"}', values: "172800x30" }
      - { series: 'onggi_certificate_end_seconds{instance="n2"}', values: "864000x30" }
      - { series: 'onggi_clock_ahead_seconds{instance="n1"}', values: "-7200x30" }
      - { series: 'onggi_clock_ahead_seconds{instance="n2"}', values: "20x30" }
      - { series: 'onggi_clock_jump_seconds{instance="n3"}', values: "7200x30" }
      - { series: 'onggi_ready{instance="n1"}', values: "0x30" }
    alert_rule_test:
      - eval_time: 20m
        alertname: OnggiCertificateEnds
        exp_alerts:
          - exp_labels: { severity: page, instance: n1 }
            exp_annotations: { summary: "clients of n1 see a certificate that ends within three days" }
      - eval_time: 20m
        alertname: OnggiCertificateEndsSoon
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations: { summary: "the certificate of n1 ends within two weeks" }
          - exp_labels: { severity: ticket, instance: n2 }
            exp_annotations: { summary: "the certificate of n2 ends within two weeks" }
      - eval_time: 20m
        alertname: OnggiClockWrong
        exp_alerts:
          - exp_labels: { severity: page, instance: n1 }
            exp_annotations: { summary: "the clock of n1 is 7200 s off: at 900 s clients are refused" }
      - eval_time: 20m
        alertname: OnggiClockJumped
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n3 }
            exp_annotations: { summary: "the clock of n3 jumped by 7200 s: set it, or run `onggi admin clock confirm`" }
      - eval_time: 20m
        alertname: OnggiNotReady
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations: { summary: "n1 takes no requests: its /readyz says why" }

  - name: a background job panics once
    interval: 1m
    input_series:
      - { series: 'onggi_job_failures_total{instance="n1", name="ldap check"}', values: "0x9 1x80" }
      - { series: 'onggi_job_failures_total{instance="n1", name="scrub"}', values: "0x90" }
    alert_rule_test:
      - { eval_time: 5m, alertname: OnggiJobFailed }
      - eval_time: 15m
        alertname: OnggiJobFailed
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1, name: ldap check }
            exp_annotations: { summary: "the background job ldap check failed on n1: its log says why" }
      - { eval_time: 80m, alertname: OnggiJobFailed }

  - name: both machines of a mirror have continued alone
    interval: 1m
    input_series:
      - { series: 'onggi_machines_diverged{instance="n1"}', values: "0x9 1x10" }
      - { series: 'onggi_machines_diverged{instance="n2"}', values: "0x9 1x10" }
    alert_rule_test:
      - { eval_time: 5m, alertname: OnggiMachinesDiverged }
      - eval_time: 15m
        alertname: OnggiMachinesDiverged
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: "both machines have continued alone: send clients to only one of them" }

  - name: a mirror is not complete for most of an hour
    interval: 1m
    input_series:
      - { series: 'onggi_mirror{instance="n1"}', values: "0x39 1x90" }
      - { series: 'onggi_mirror_complete{instance="n1"}', values: "0x99 1x30" }
    alert_rule_test:
      - { eval_time: 60m, alertname: OnggiSafetyLow }
      - eval_time: 90m
        alertname: OnggiSafetyLow
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations: { summary: "the cluster survives fewer failures than it aims to: `onggi admin status` says how many" }
      - { eval_time: 110m, alertname: OnggiSafetyLow }

  - name: the cluster does not survive the loss of a zone for most of an hour
    interval: 1m
    input_series:
      - { series: 'onggi_zones_to_tolerate{instance="n1"}', values: "1x90" }
      - { series: 'onggi_zones_may_fail{instance="n1"}', values: "1x9 0x50 1x29" }
    alert_rule_test:
      - { eval_time: 30m, alertname: OnggiSafetyLow }
      - eval_time: 50m
        alertname: OnggiSafetyLow
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations: { summary: "the cluster survives fewer failures than it aims to: `onggi admin status` says how many" }
      - { eval_time: 70m, alertname: OnggiSafetyLow }
