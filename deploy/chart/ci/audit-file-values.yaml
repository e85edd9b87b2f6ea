audit:
  enabled: true
  log: {dir: /data/audit, maxAge: "10", maxSize: 250, maxBackup: 0}
  webhook: {secretName: webhook}
