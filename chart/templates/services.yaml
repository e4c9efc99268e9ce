apiVersion: v1
kind: Service
metadata:
  name: {{ include "dfs.name" . }}
  {{- include "dfs.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "dfs.selector" . | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.service.port }}, targetPort: http}
    - {name: https, port: {{ .Values.service.httpsPort }}, targetPort: https}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dfs.name" . }}-peers
  {{- include "dfs.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # no pod is ready before it has found the others
  selector:
    {{- include "dfs.selector" . | nindent 4 }}
  ports:
    - {name: peers, port: 7000, targetPort: peers}
