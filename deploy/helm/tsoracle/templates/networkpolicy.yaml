{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tsoracle.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tsoracle.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: tso
        {{- if .Values.ports.http }}
        - port: http
        {{- end }}
        {{- range $name, $_ := (.Values.application).ports }}
        - port: {{ $name | quote }}
        {{- end }}
      {{- with .Values.networkPolicy.clientsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
        # Lets `tsoracle status` query all nodes from inside a pod.
        - podSelector:
            matchLabels:
              {{- include "tsoracle.selector" $ | nindent 14 }}
      {{- end }}
    {{- if eq (include "tsoracle.driver" .) "paxos" }}
    - ports:
        - port: peer
      from:
        - podSelector:
            matchLabels:
              {{- include "tsoracle.selector" . | nindent 14 }}
    {{- end }}
    # Probes need no rule: a network policy never blocks traffic from the pod's own machine.
    {{- with .Values.networkPolicy.metricsFrom }}
    - ports:
        - port: metrics
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
