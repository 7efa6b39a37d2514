{{- /*
`helm rollback` renders no template, but it runs the hooks that were stored with the old revision.
Each revision keeps an immutable ConfigMap for every smaller cluster size, and has a hook that
creates the ConfigMap for its own size. A rollback to fewer pods therefore fails in the hook, before
it changes anything. The list of StatefulSets is missing under `helm template`, whose output would
apply the hook as an ordinary object.
*/ -}}
{{- if and (ne .Values.driver "postgres") (lookup "apps/v1" "StatefulSet" .Release.Namespace "") }}
{{- $replicas := int (include "tsoracle.replicas" .) }}
{{- range $size := list 1 3 5 }}
{{- if le $size $replicas }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-refuses-rollback-to-size-{{ $size }}
  labels:
    {{- include "tsoracle.labels" $ | nindent 4 }}
  {{- if eq $size $replicas }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: hook-succeeded
  {{- else }}
immutable: true
data:
  purpose: Makes `helm rollback` fail if it would stop pods whose nodes may still be voters.
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
