# promtool test rules alerts.test.yaml
# In each test, the server is healthy for 30 minutes and then develops the problem.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="ferroplane"}'
        values: '1x30 0x30'
    alert_rule_test:
      - {alertname: FerroplaneDown, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneDown
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: ferroplane}
            exp_annotations:
              summary: Prometheus cannot scrape the server.
  - interval: 1m
    input_series:
      - series: 'ferroplane_store_up{job="ferroplane"}'
        values: '1x30 0x30'
    alert_rule_test:
      - {alertname: FerroplaneStoreDown, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneStoreDown
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: ferroplane}
            exp_annotations:
              summary: The store is not accepting writes, or the informer is out of sync with it. See /readyz?verbose.
  - interval: 1m
    input_series:
      - series: 'etcd_request_duration_seconds_bucket{job="ferroplane",le="0.4"}'
        values: '0+60x30 1800x30'
      - series: 'etcd_request_duration_seconds_bucket{job="ferroplane",le="1"}'
        values: '0+60x61'
      - series: 'etcd_request_duration_seconds_bucket{job="ferroplane",le="+Inf"}'
        values: '0+60x61'
    alert_rule_test:
      - {alertname: FerroplaneStoreSlow, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneStoreSlow
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Calls to the store are slow. Check its disk.
  - interval: 1m
    input_series:
      - series: 'apiserver_request_total{job="ferroplane",code="200"}'
        values: '0+60x61'
      - series: 'apiserver_request_total{job="ferroplane",code="500"}'
        values: '0x30 0+10x30'
    alert_rule_test:
      - {alertname: FerroplaneRequestErrors, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneRequestErrors
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: More than 5% of requests are failing. Search the log for "request failed".
  - interval: 1m
    input_series:
      - series: 'apiserver_request_duration_seconds_bucket{job="ferroplane",verb="GET",le="1"}'
        values: '0+60x30 1800x30'
      - series: 'apiserver_request_duration_seconds_bucket{job="ferroplane",verb="GET",le="5"}'
        values: '0+60x61'
      - series: 'apiserver_request_duration_seconds_bucket{job="ferroplane",verb="GET",le="+Inf"}'
        values: '0+60x61'
    alert_rule_test:
      - {alertname: FerroplaneRequestsSlow, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneRequestsSlow
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Requests are slow. Search the log for "request was slow".
  - interval: 1m
    input_series:
      - series: 'apiserver_flowcontrol_rejected_requests_total{job="ferroplane"}'
        values: '0x30 0+5x30'
    alert_rule_test:
      - {alertname: FerroplaneFlowOverloaded, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneFlowOverloaded
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: A client keeps getting 429. Search the log for code=429.
  - interval: 1m
    input_series:
      - series: 'apiserver_audit_error_total{job="ferroplane"}'
        values: '0x30 0+1x30'
    alert_rule_test:
      - {alertname: FerroplaneAuditEventsLost, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneAuditEventsLost
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: ferroplane}
            exp_annotations:
              summary: An audit backend is losing events. Search the log for "audit events were lost".
  - interval: 1m
    input_series:
      - series: 'workqueue_depth{job="ferroplane"}'
        values: '3x30 500x30'
    alert_rule_test:
      - {alertname: FerroplaneControllerBehind, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneControllerBehind
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: ferroplane}
            exp_annotations:
              summary: A controller is falling behind. The name label identifies it.
  - interval: 1m
    input_series:
      - series: 'workqueue_retries_total{job="ferroplane"}'
        values: '0x30 0+2x30'
      - series: 'workqueue_work_duration_seconds_count{job="ferroplane"}'
        values: '0+2x61'
    alert_rule_test:
      - {alertname: FerroplaneControllerFailing, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneControllerFailing
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: ferroplane}
            exp_annotations:
              summary: Most of a controller's reconciles are failing. Search the log for "reconcile failed"; conflicts are only logged with -v=4.
  - interval: 1m
    input_series:
      - series: 'apiserver_panics_total{job="ferroplane"}'
        values: '0x30 0+1x30'
    alert_rule_test:
      - {alertname: FerroplanePanics, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplanePanics
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: ferroplane}
            exp_annotations:
              summary: The server has hit a bug. Please report it with the log.
  - interval: 1m
    input_series:
      - series: 'ferroplane_unreadable_objects{job="ferroplane"}'
        values: '0x30 1x30'
    alert_rule_test:
      - {alertname: FerroplaneUnreadableObjects, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneUnreadableObjects
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: ferroplane}
            exp_annotations:
              summary: Some stored objects cannot be decoded. Their keys are in the log.
  - interval: 1m
    input_series:
      - series: 'ferroplane_oidc_issuer_up{job="ferroplane"}'
        values: '1x30 0x30'
    alert_rule_test:
      - {alertname: FerroplaneIssuerDown, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneIssuerDown
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: ferroplane}
            exp_annotations:
              summary: The server cannot fetch the keys of an OIDC issuer. See /readyz/oidc-issuers.
  - interval: 1m
    input_series:
      - series: 'ferroplane_authentication_files_applied{job="ferroplane"}'
        values: '1x30 0x30'
    alert_rule_test:
      - {alertname: FerroplaneAuthenticationFilesInvalid, eval_time: 29m, exp_alerts: []}
      - alertname: FerroplaneAuthenticationFilesInvalid
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: ferroplane}
            exp_annotations:
              summary: A reload has failed, so the server would not start again. See /readyz/authentication-files.
