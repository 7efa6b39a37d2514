replicas: 3
tls: { enabled: true, secretName: tsoracle-tls, clientMtls: true, clientCaSecretName: clients }
access: { secretName: tsoracle-access }
ports: { http: 8551 }
image: { pullSecrets: [{ name: registry }] }
networkPolicy:
  clientsFrom: [{ namespaceSelector: { matchLabels: { team: payments } } }]
  metricsFrom: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
server: { electionTimeout: 300ms, requireData: true }
admissionPolicy: { enabled: true }
spread: preferred
nodeSelector: { disk: ssd }
tolerations: [{ key: dedicated, operator: Exists }]
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: { matchLabels: { app.kubernetes.io/name: tsoracle } }
priorityClassName: high
extraEnv: [{ name: TSORACLE_MAX_SEQ_KEYS, value: "50000" }]
podAnnotations: { note: test }
podLabels: { team: payments }
serviceAnnotations: { note: test }
serviceMonitor: { enabled: true, labels: { release: prometheus } }
prometheusRule: { enabled: true, labels: { release: prometheus } }
dashboard: { enabled: true }
