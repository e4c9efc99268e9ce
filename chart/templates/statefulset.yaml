{{- if eq (int .Values.replicas) 2 }}
{{- fail "two pods have no majority when one stops: set replicas to 1, or to 3 or more" }}
{{- end }}
{{- $name := include "dfs.name" . }}
{{- $disks := untilStep 1 (int (add1 .Values.volumes.count)) 1 }}
{{- $repository := required "build the Dockerfile, push the image, and name it with --set image.repository=..." .Values.image.repository }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "dfs.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  podManagementPolicy: Parallel  # the first pod cannot become ready alone
  minReadySeconds: 15
  selector:
    matchLabels:
      {{- include "dfs.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "dfs.selector" . | nindent 8 }}
      # The count restarts the pods when PEERS changes.
      annotations: {{ toJson (merge (dict "dfs/peers" (toString .Values.replicas)) (.Values.podAnnotations | default dict)) }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false  # their variables would begin with DFS_
      terminationGracePeriodSeconds: 70
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- if .Values.onePodPerNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "dfs.selector" . | nindent 18 }}
      {{- end }}
      containers:
        - name: dfs
          image: "{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - dfs
            - serve
            - --peers=$(PEERS)
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
            {{- range $disks }}
            - /mnt/disk{{ . }}
            {{- end }}
          envFrom:  # the last one wins
            - secretRef: {name: {{ $name }}-peers}
            {{- with .Values.existingSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          {{- with .Values.env }}
          env:
            {{- range $variable, $value := . }}
            - {name: {{ quote $variable }}, value: {{ quote $value }}}
            {{- end }}
          {{- end }}
          ports:
            - {name: http, containerPort: 9000}
            - {name: https, containerPort: 9443}
            - {name: peers, containerPort: 7000}
          # A new pod has no gateway while it waits for its peers. A restart after an hour does it no harm.
          startupProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          # It needs no other pod, so a lost majority restarts nothing.
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          # A degraded cluster passes.
          readinessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 4
          lifecycle:
            preStop:
              exec:
                command: [sleep, "5"]  # until the Service sends no new connections here
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: home, mountPath: /var/lib/dfs}
            {{- range $disks }}
            - {name: disk{{ . }}, mountPath: /mnt/disk{{ . }}}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: home, emptyDir: {}}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    {{- range $disks }}
    - metadata:
        name: disk{{ . }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.volumes.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $.Values.volumes.size }}
    {{- end }}
