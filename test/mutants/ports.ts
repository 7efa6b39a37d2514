import type { Mutant } from "./mutant.ts";

const rule = ["test/unit/lib/net/port-protection.property.test.ts"] as const;
const starts = ["test/process/server/access/open-ports.test.ts"] as const;

const RULE = "src/lib/net/port-protection.ts";

export const PORT_MUTANTS: readonly Mutant[] = [
  {
    name: "open ports: the server's own certificate counts as authentication",
    edits: [{ file: RULE, find: "tls?.clientCa !== undefined", replace: "tls !== undefined" }],
    tests: rule,
  },
  {
    name: "open ports: the HTTP port is not checked",
    edits: [{ file: RULE, find: 'of ["listen", "httpListen"]', replace: 'of ["listen"]' }],
    tests: rule,
  },
  {
    name: "open ports: any grpc-js credentials protect a peer port",
    edits: [{ file: "src/paxos/transport/grpc.ts", find: "requestCert === true && ", replace: "" }],
    tests: rule,
  },
  {
    name: "open ports: OracleServer listens for anyone",
    edits: [
      { file: "src/server/server.ts", find: 'checkClientPorts(options, "library");', replace: "" },
    ],
    tests: starts,
  },
  {
    name: "open ports: startNode opens its data before it checks the client port",
    edits: [
      { file: "src/app/node/open.ts", find: 'checkClientPorts(oracle, "startNode");', replace: "" },
    ],
    tests: starts,
  },
  {
    name: "open ports: a node opens its data before it checks the peer port",
    edits: [
      {
        file: "src/assembly/node.ts",
        find: "checkPeerProtection(peerPort, address);",
        replace: "",
      },
    ],
    tests: starts,
  },
  {
    name: "open ports: an embedded application uses its log before it checks its port",
    edits: [
      {
        file: "src/app/embedded/start.ts",
        find: 'checkClientPorts(serverOptions, "library");',
        replace: "",
      },
    ],
    tests: starts,
  },
  {
    name: "open ports: an attached server admits every caller",
    edits: [
      {
        file: "src/server/server.ts",
        find: "findCallerRefusal(call.caller)",
        replace: "undefined",
      },
    ],
    tests: ["test/process/server/access/callers.test.ts"],
  },
];
