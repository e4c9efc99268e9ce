{{- /* A single pod has none: it would either allow everything, or keep its node from ever being drained. */}}
{{- if gt (int .Values.replicas) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "dfs.name" . }}
  {{- include "dfs.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "dfs.selector" . | nindent 6 }}
{{- end }}
