{{- /* The API server enforces these rules for every tool. It sees how many pods are ready, not which. */ -}}
{{- if (.Values.admissionPolicy).enabled }}
{{- $name := printf "tsoracle.%s.%s" .Release.Namespace .Release.Name }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "tsoracle.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    objectSelector:
      matchLabels:
        {{- include "tsoracle.selector" . | nindent 8 }}
    resourceRules:
      - { apiGroups: [apps], apiVersions: [v1], resources: [statefulsets], operations: [UPDATE] }
  variables:
    - name: ready
      expression: oldObject.status.?readyReplicas.orValue(0)
    # The only pod that is down is the first one of an unfinished update, which is replaced first.
    - name: isUpdateStuck
      expression: >-
        oldObject.status.?updatedReplicas.orValue(0) == 1
        && oldObject.status.?currentRevision != oldObject.status.?updateRevision
        && variables.ready == oldObject.spec.replicas - 1
  validations:
    - message: a pod is not ready, and this change could stop another one. Repair it first, or set updateStrategy to OnDelete
      expression: >-
        object.spec.updateStrategy.type == 'OnDelete'
        || (object.spec.template == oldObject.spec.template && oldObject.spec.updateStrategy.type != 'OnDelete')
        || variables.ready == 0
        || variables.ready >= oldObject.spec.replicas
        || variables.ready >= object.spec.replicas
        || variables.isUpdateStuck
    {{- if ne .Values.driver "postgres" }}
    - message: this change would stop pods whose nodes may still be voters. Remove the nodes, and then set shrinkTo
      expression: >-
        object.spec.replicas >= oldObject.spec.replicas
        || object.metadata.?annotations[?'tsoracle/shrink-to'].orValue('') == string(object.spec.replicas)
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "tsoracle.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
