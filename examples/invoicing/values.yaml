# helm install invoicing deploy/helm/tsoracle -f examples/invoicing/values.yaml
image:
  repository: registry.example.com/invoicing
  tag: "1"
application:
  module: /app/main.ts
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi
tls:
  enabled: true
  secretName: invoicing-tls
  clientMtls: true # Only holders of a certificate can call what is exposed.
  clientCaSecretName: invoicing-client-ca
