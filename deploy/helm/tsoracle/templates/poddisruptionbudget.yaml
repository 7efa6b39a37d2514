{{- /* A single pod has no budget, which would block every drain of its machine. */ -}}
{{- if gt (int (include "tsoracle.replicas" .)) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tsoracle.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "tsoracle.selector" . | nindent 6 }}
{{- end }}
