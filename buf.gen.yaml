version: v2
clean: true
plugins:
  - local: ./node_modules/.bin/protoc-gen-ts_proto
    out: src/lib/gen
    exclude_types:
      - grpc.reflection.v1alpha # encoded as those of v1
      # These services are only served, for which their messages suffice.
      - grpc.health.v1.Health
      - grpc.reflection.v1.ServerReflection
      - tsoracle.admin.v1.MembershipAdmin
    opt:
      - outputServices=generic-definitions
      - forceLong=bigint
      - esModuleInterop=true
      - importSuffix=.ts
      - env=node
      - outputJsonMethods=false
      - outputPartialMethods=false
      - useOptionals=none
      - enumsAsLiterals=true
  - local: [node, --import, tsx, scripts/generators/protoc-gen-descriptors.ts]
    out: src/lib/gen
    strategy: all
    exclude_types: [tsoracle.paxos.v1, etcdserverpb] # not on the port for clients
