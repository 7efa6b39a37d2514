{{- define "tsoracle.selector" -}}
app.kubernetes.io/name: tsoracle
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "tsoracle.labels" -}}
{{ include "tsoracle.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "tsoracle.peerService" -}}
{{ .Release.Name }}-peer
{{- end -}}

{{- define "tsoracle.replicas" -}}
{{ eq .Values.driver "file" | ternary 1 (int .Values.replicas) }}
{{- end -}}

{{- define "tsoracle.endpoints" -}}
{{- $hosts := list -}}
{{- range $i := until (int (include "tsoracle.replicas" .)) -}}
{{- $service := include "tsoracle.peerService" $ -}}
{{- $host := printf "%s-%d.%s.%s.svc.%s" $.Release.Name $i $service $.Release.Namespace $.Values.clusterDomain -}}
{{- $hosts = append $hosts (printf "%s:%d" $host (int $.Values.ports.client)) -}}
{{- end -}}
{{ join "," $hosts }}
{{- end -}}

{{- /* Fails with an explanation if the values would produce a cluster that cannot work. */ -}}
{{- define "tsoracle.check" -}}
{{- $replicas := int (include "tsoracle.replicas" .) -}}
{{- if not (has .Values.driver (list "file" "paxos" "openraft")) -}}
{{- fail (printf "driver is %q, but must be paxos, file or openraft" .Values.driver) -}}
{{- end -}}
{{- if not (has $replicas (list 1 3 5 7)) -}}
{{- fail (printf "replicas is %v, but must be 1, 3, 5 or 7: an even number of nodes tolerates no more failures than one node fewer" .Values.replicas) -}}
{{- end -}}
{{- if and .Values.tls.enabled (not .Values.tls.secretName) -}}
{{- fail "tls.enabled needs tls.secretName: a Secret with tls.crt, tls.key and ca.crt" -}}
{{- end -}}
{{- if and .Values.tls.clientCaSecretName (not (and .Values.tls.enabled .Values.tls.clientMtls)) -}}
{{- fail "tls.clientCaSecretName needs tls.enabled and tls.clientMtls: without them, no client certificate is checked" -}}
{{- end -}}
{{- if not (or (eq .Values.driver "file") .Values.tls.enabled .Values.tls.allowInsecurePeer) -}}
{{- fail "set tls.enabled and tls.secretName. Without TLS, anyone who can reach the peer port can impersonate a node. To accept that risk, set tls.allowInsecurePeer" -}}
{{- end -}}
{{- if contains "prisma-risk/" .Values.image.repository -}}
{{- fail (printf "image.repository is %s, which is the Rust tsoracle image: build an image from this package (docs/operations/docker.md)" .Values.image.repository) -}}
{{- end -}}
{{- if regexMatch "^[0-9]+s$" .Values.server.shutdownGrace -}}
{{- $least := add 11 (trimSuffix "s" .Values.server.shutdownGrace | int) -}}
{{- if lt (int .Values.terminationGracePeriodSeconds) (int $least) -}}
{{- fail (printf "terminationGracePeriodSeconds is %v, but must be at least %v: server.shutdownGrace plus 11 s to transfer leadership and close the storage" .Values.terminationGracePeriodSeconds $least) -}}
{{- end -}}
{{- end -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name -}}
{{- range dig "spec" "template" "spec" "containers" list $installed -}}
{{- range .env -}}
{{- if and (eq .name "DRIVER") (eq (toString .value) "file") (gt $replicas 1) -}}
{{- fail (printf "this release runs a single server, whose data must move to the first node of the cluster. Its pod is updated last, so the new pods would wait for it forever: upgrade with replicas=1 first, and then with replicas=%d" $replicas) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $pods := dig "spec" "replicas" 0 $installed | int -}}
{{- if lt $replicas $pods -}}
{{- fail (printf "%d pods are running, and this upgrade would stop %d whose nodes may still be voters. First run `tsoracle admin remove ID` for each node on %s-%d and above, and then `kubectl scale -n %s statefulset %s --replicas=%d`" $pods (sub $pods $replicas) .Release.Name $replicas .Release.Namespace .Release.Name $replicas) -}}
{{- end -}}
{{- end -}}
