{{- $name := printf "%s-peers" (include "dfs.name" .) }}
{{- $former := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "dfs.metadata" . | nindent 2 }}
data:
  DFS_PEER_SECRET: {{ dig "data" "DFS_PEER_SECRET" (randAlphaNum 40 | b64enc) $former | quote }}
  # Not in the pods' template: an old pod that returns empty during an upgrade must wait for the new pods too.
  PEERS: {{ include "dfs.peers" . | b64enc | quote }}
