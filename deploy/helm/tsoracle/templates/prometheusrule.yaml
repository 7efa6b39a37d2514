{{- if .Values.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tsoracle.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    {{- (.Files.Get "files/rules.yml" | required "this copy of the chart lacks files/rules.yml: download the chart again" | fromYaml).groups | toYaml | nindent 4 }}
    {{- if .Values.serviceMonitor.enabled }}
    # TsoracleTargetsGone knows only the jobs that had a target in the last day.
    - name: tsoracle-release
      rules:
        - alert: TsoracleNoPods
          expr: absent_over_time(up{job="{{ include "tsoracle.job" . }}",namespace="{{ .Release.Namespace }}"}[1d])
          for: 10m
          labels:
            severity: critical
          annotations:
            summary: Prometheus finds no pod of {{ .Release.Namespace }}/{{ .Release.Name }}
            description: >-
              No pod has had an address in the last day, or Prometheus does not select the
              ServiceMonitor. Check `kubectl describe statefulset` and serviceMonitor.labels.
    {{- end }}
{{- end }}
