/** The dashboard row for certificates, access rules and the HTTP API. */
import { RATE, type Row } from "./panel.ts";

export const access: Row = {
  title: "Certificates, access rules and the HTTP API",
  panels: [
    {
      title: "Certificate validity",
      description:
        "Time until the first certificate of each use expires. Renewals do not need a restart.",
      type: "lines",
      unit: "s",
      width: 12,
      queries: [
        {
          query: "min by (use) (tsoracle_certificate_expiry_timestamp_seconds) - time()",
          legend: "{{use}}",
          emptyWhen: "TLS is off",
        },
      ],
      without: "no TLS",
    },
    {
      title: "Reloaded files",
      description:
        "If a changed certificate, password or access file is refused, its previous contents " +
        "stay in use. The log of the node has the reason.",
      type: "states",
      width: 12,
      queries: [
        {
          query: "tsoracle_reload_failed",
          legend: "{{instance}}: {{files}}",
          emptyWhen: "the server watches no files",
        },
      ],
      states: [
        { value: 0, text: "in use", color: "green" },
        { value: 1, text: "refused", color: "red" },
      ],
      without: "no watched files",
    },
    {
      title: "Refused calls",
      description:
        "Calls per second that the access rules refuse. `unauthenticated` means that the caller " +
        "matches no user, and `denied` that the user lacks a right.",
      type: "lines",
      unit: "reqps",
      width: 12,
      queries: [
        {
          query: `sum by (reason, user) (rate(tsoracle_access_refusals_total${RATE}))`,
          legend: "{{reason}} {{user}}",
          emptyWhen: "no call was refused",
        },
      ],
      without: "none",
    },
    {
      title: "HTTP API requests",
      description: "Answered requests per second, by HTTP status.",
      type: "lines",
      unit: "reqps",
      width: 12,
      queries: [
        {
          query: `sum by (code) (rate(tsoracle_http_requests_total${RATE}))`,
          legend: "{{code}}",
          emptyWhen: "the HTTP API is off or unused",
        },
      ],
      without: "none",
    },
  ],
};
