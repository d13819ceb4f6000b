{{- range $cell := include "fastpaxos.cells" . | splitList " " }}
{{- $members := include "fastpaxos.members" (list $ $cell) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ include "fastpaxos.metadata" (dict "root" $ "name" $cell) }}
spec:
  maxUnavailable: 1
  selector:
    {{ $members }}
{{- range $isWitness := empty (include "fastpaxos.witnesses" $) | ternary (list false) (list false true) }}
{{- $name := $cell }}
{{- $labels := include "fastpaxos.labels" $cell }}
{{- $values := deepCopy $.Values }}
{{- if $isWitness }}
{{- /* With another label, it stays out of the clients' Service, and of the other StatefulSet. */}}
{{- $name = eq $cell "fastpaxos" | ternary "witness" (print $cell "-witness") }}
{{- $labels = replace "name: fastpaxos" "name: fastpaxos-witness" $labels }}
{{- range $field, $value := $.Values.witness }}{{ if $value }}{{ $_ := set $values $field $value }}{{ end }}{{ end }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "fastpaxos.metadata" (dict "root" $ "name" $name) }}
spec:
  # The members are those of the cell's file: this number alone does not change them.
  replicas: {{ if $.Values.restore.generation }}0{{ else }}{{ $values.replicas }}{{ end }}
  serviceName: {{ $isWitness | ternary "witnesses" "peers" }}
  # A new cell needs all its replicas, and later none is ready without a majority.
  podManagementPolicy: Parallel
  {{- if $isWitness }}
  # Two rolling updates would restart two members at once. Delete this pod once the others are upgraded and ready.
  updateStrategy: {type: OnDelete}
  {{- else }}
  # One pod at a time, each when the one before is ready.
  updateStrategy: {type: RollingUpdate}
  {{- end }}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      {{- include "fastpaxos.podMetadata" (list $ $labels dict) | nindent 6 }}
    spec:
      {{- include "fastpaxos.pod" (dict "Values" $values) | nindent 6 }}
      {{- include "fastpaxos.spread" (list $ $members) | nindent 6 }}
      containers:
        - name: replica
          {{- include "fastpaxos.container" $ | nindent 10 }}
          {{- if $.Values.cells }}
          args: [serve, --config, "/etc/fastpaxos/$(CELL).toml", --new]
          {{- end }}
          env:
            {{- if $.Values.cells }}
            - name: CELL
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['app.kubernetes.io/instance']"}
            {{- end }}
            - name: FASTPAXOS_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # For the tools in `kubectl exec`.
            {{- include "fastpaxos.login" $ | nindent 12 }}
            {{- include "fastpaxos.settings" $ | indent 12 }}
          ports:
            - {name: client, containerPort: 7001}
            - {name: peer, containerPort: 8001}
            - {name: admin, containerPort: 9001}
          # Without this, SIGTERM comes while the nodes still send new connections here.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          # Up to an hour to load the data.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            failureThreshold: 1800
          # Not /readyz: no restart helps a replica that lacks its peers.
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # An election is over before a pod counts as not ready. The delay holds back a rolling update until DNS caches
          # have dropped the pod's old address, so that all peers reach it; minReadySeconds may not, with Parallel.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # The limit for data follows from that for memory. A limit for the processor would delay heartbeats.
          resources: {{- toYaml $values.resources | nindent 12 }}
          volumeMounts:
            - {name: cell, mountPath: /etc/fastpaxos, readOnly: true}
            - {name: data, mountPath: /var/lib/fastpaxos}
            - {name: tmp, mountPath: /tmp}
            {{- include "fastpaxos.items" $.Values.extraVolumeMounts | indent 12 }}
      volumes:
        {{- include "fastpaxos.volumes" $ | nindent 8 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        {{- include "fastpaxos.claim" $ | nindent 8 }}
{{- end }}
{{- end }}
