{{- define "dfs.name" -}}
{{ ternary .Release.Name (printf "%s-dfs" .Release.Name) (contains "dfs" .Release.Name) | replace "." "-" | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "dfs.selector" -}}
app.kubernetes.io/name: dfs
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "dfs.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "dfs.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The host names of all pods. A single pod has its own, so that it can invite further ones. */}}
{{- define "dfs.peers" -}}
{{- $name := include "dfs.name" . }}
{{- range until (int .Values.replicas) }}
{{- if . }},{{ end }}{{ $name }}-{{ . }}.{{ $name }}-peers.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end }}
{{- end }}
