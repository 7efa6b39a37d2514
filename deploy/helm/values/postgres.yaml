driver: postgres
replicas: 2
postgres: { secretName: tsoracle-postgres, caSecretName: postgres-ca }
