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

{{- define "tsoracle.driver" -}}
{{ eq .Values.driver "openraft" | ternary "paxos" .Values.driver }}
{{- end -}}

{{- /* The alerts and the dashboard select jobs whose name contains `tsoracle`. */ -}}
{{- define "tsoracle.job" -}}
{{ contains "tsoracle" .Release.Name | ternary .Release.Name (printf "tsoracle-%s" .Release.Name) }}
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

{{- /* The volume template of a StatefulSet is immutable, so an upgrade keeps its size. */ -}}
{{- define "tsoracle.volumeSize" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name -}}
{{- range dig "spec" "volumeClaimTemplates" list $installed -}}
{{ .spec.resources.requests.storage }}
{{- else -}}
{{ .Values.persistence.size }}
{{- end -}}
{{- end -}}

{{- /* The names of the installed pods that are not ready and that this release keeps. */ -}}
{{- define "tsoracle.podsDown" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name -}}
{{- $down := list -}}
{{- range $i := min (dig "spec" "replicas" 0 $installed) (include "tsoracle.replicas" .) | int | until -}}
{{- $name := printf "%s-%d" $.Release.Name $i -}}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace $name -}}
{{- $isReady := false -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end -}}
{{- end -}}
{{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) -}}
{{- $down = append $down $name -}}
{{- end -}}
{{- end -}}
{{ join " " $down }}
{{- end -}}
