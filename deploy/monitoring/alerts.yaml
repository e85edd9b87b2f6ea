# Alert rules for Ferroplane. They expect the scrape job to be called "ferroplane".
groups:
  - name: ferroplane
    rules:
      - alert: FerroplaneDown
        expr: |
          up{job="ferroplane"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape the server.
      - alert: FerroplaneStoreDown
        expr: |
          ferroplane_store_up{job="ferroplane"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The store is not accepting writes, or the informer is out of sync with it. See /readyz?verbose.
      - alert: FerroplaneStoreSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(etcd_request_duration_seconds_bucket{job="ferroplane"}[5m]))) > 0.4
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Calls to the store are slow. Check its disk.
      - alert: FerroplaneRequestErrors
        expr: |
          sum by (instance) (rate(apiserver_request_total{job="ferroplane",code=~"5..",code!="501"}[5m]))
          / sum by (instance) (rate(apiserver_request_total{job="ferroplane"}[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: More than 5% of requests are failing. Search the log for "request failed".
      - alert: FerroplaneRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(apiserver_request_duration_seconds_bucket{job="ferroplane",verb!~"WATCH|LIST"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Requests are slow. Search the log for "request was slow".
      - alert: FerroplaneFlowOverloaded
        expr: |
          sum by (instance) (rate(apiserver_flowcontrol_rejected_requests_total{job="ferroplane"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A client keeps getting 429. Search the log for code=429.
      - alert: FerroplaneAuditEventsLost
        expr: |
          increase(apiserver_audit_error_total{job="ferroplane"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: An audit backend is losing events. Search the log for "audit events were lost".
      - alert: FerroplaneControllerBehind
        expr: |
          workqueue_depth{job="ferroplane"} > 100
          or workqueue_longest_running_processor_seconds{job="ferroplane"} > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A controller is falling behind. The name label identifies it.
      - alert: FerroplaneControllerFailing
        expr: |
          rate(workqueue_retries_total{job="ferroplane"}[5m])
          / rate(workqueue_work_duration_seconds_count{job="ferroplane"}[5m]) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Most of a controller's reconciles are failing. Search the log for "reconcile failed"; conflicts are only logged with -v=4.
      - alert: FerroplanePanics
        expr: |
          increase(apiserver_panics_total{job="ferroplane"}[10m]) > 0
          or increase(ferroplane_controller_panics_total{job="ferroplane"}[10m]) > 0
          or increase(ferroplane_observer_panics_total{job="ferroplane"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The server has hit a bug. Please report it with the log.
      - alert: FerroplaneUnreadableObjects
        expr: |
          ferroplane_unreadable_objects{job="ferroplane"} > 0
        labels: {severity: warning}
        annotations:
          summary: Some stored objects cannot be decoded. Their keys are in the log.
      - alert: FerroplaneIssuerDown
        expr: |
          ferroplane_oidc_issuer_up{job="ferroplane"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The server cannot fetch the keys of an OIDC issuer. See /readyz/oidc-issuers.
      - alert: FerroplaneAuthenticationFilesInvalid
        expr: |
          ferroplane_authentication_files_applied{job="ferroplane"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A reload has failed, so the server would not start again. See /readyz/authentication-files.
