groups:
  - name: dfs
    rules:
      - alert: DfsAway
        expr: dfs_up == 0 or dfs_has_leader == 0 or absent(dfs_up)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The cluster does not answer or has no leader. See dfs status."}
      - alert: DfsLost
        expr: dfs_debt_lost_chunks > 0
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} chunks have no live copy. dfs status says what to do."}
      - alert: DfsSingleCopy
        expr: dfs_debt_single_copy_chunks > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} chunks have one copy left. See dfs status."}
      - alert: DfsHealingStalled
        expr: dfs_debt_chunks > 0 and dfs_healing_bytes_per_second == 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Chunks lack copies and none are made. dfs status says why."}
      - alert: DfsAlarm
        expr: dfs_problems > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The cluster needs an operator. dfs status says what to do."}
      - alert: DfsDisk
        expr: dfs_disk_state{state!="sound"} == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The disk of {{ $labels.node }} at {{ $labels.folder }} is {{ $labels.state }}. See dfs status."}
      - alert: DfsServerDead
        expr: dfs_chunk_server_state{state="dead"} == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} is dead. dfs status says what to do."}
      - alert: DfsMetadataDown
        expr: dfs_meta_up == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} does not answer. dfs status says what to do."}
      - alert: DfsFilling
        expr: dfs_chunk_server_free_bytes < 0.1 * (dfs_chunk_server_free_bytes + dfs_chunk_server_used_bytes)
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} is 90 % full. Add a disk or run dfs rebalance."}
      - alert: DfsQuota
        expr: dfs_bucket_bytes > 0.9 * dfs_bucket_quota_bytes
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.bucket }} has used 90 % of its quota."}
      - alert: DfsGatewayFaults
        expr: rate(dfs_s3_faults_total[5m]) > 0.01 * sum without (op, code) (rate(dfs_s3_requests_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} fails more than 1 % of its requests. Read its log."}
      - alert: DfsChunkServerFaults
        expr: rate(dfs_chunk_faults_total[5m]) > 0.01 * sum without (op, code) (rate(dfs_chunk_requests_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} fails more than 1 % of its requests. Read its log."}
      - alert: DfsMetadataFaults
        expr: rate(dfs_meta_faults_total[5m]) > 0.01 * sum without (op, code) (rate(dfs_meta_requests_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} fails more than 1 % of its requests. Read its log."}
