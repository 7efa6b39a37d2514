{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tsoracle.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "tsoracle.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        # The alerts and the dashboard select jobs whose name contains `tsoracle`, and treat each
        # job as one cluster.
        - targetLabel: job
          replacement: {{ contains "tsoracle" .Release.Name | ternary .Release.Name (printf "tsoracle-%s" .Release.Name) }}
{{- end }}
