{{- if .Values.dashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  labels:
    {{- include "tsoracle.labels" . | nindent 4 }}
    {{- toYaml .Values.dashboard.labels | nindent 4 }}
data:
  tsoracle.json: |
    {{- .Files.Get "files/dashboard.json" | required "this copy of the chart lacks files/dashboard.json: download the chart again" | nindent 4 }}
{{- end }}
