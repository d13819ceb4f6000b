{{- /* The alerts and the dashboards need a job for each cell, and find it by the beginning of its name. */}}
{{- $namespace := .Release.Namespace }}
{{- $monitors := list }}
{{- if .Values.podMonitor.enabled }}
{{- range include "fastpaxos.cells" . | splitList " " }}
{{- $job := printf "fastpaxos/%s%s" $namespace (empty $.Values.cells | ternary "" (print "/" .)) }}
{{- $monitors = append $monitors (dict
  "name" . "job" $job "selector" (include "fastpaxos.members" (list $ .)) "port" "admin") }}
{{- end }}
{{- if .Values.archive.url }}
{{- $monitors = append $monitors (dict
  "name" "archiver" "job" (print "archive/" $namespace) "port" "metrics"
  "selector" "matchLabels: {app.kubernetes.io/name: fastpaxos-archiver}") }}
{{- end }}
{{- end }}

{{- range $monitors }}
{{- $login := $.Values.podMonitor.existingSecret | required "podMonitor.existingSecret is required: /metrics needs a user" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{- $name := include "fastpaxos.name" (list $ .name) }}
metadata: {{ include "fastpaxos.metadata" (dict "root" $ "name" $name "labels" $.Values.podMonitor.labels) }}
spec:
  selector:
    {{ .selector }}
  podMetricsEndpoints:
    - port: {{ .port }}
      interval: {{ $.Values.podMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ .job }}}
        # A replica keeps its name when it gets a new address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if eq .port "admin" }}
      basicAuth:
        username: {name: {{ quote $login }}, key: username}
        password: {name: {{ quote $login }}, key: password}
      {{- if $.Values.tls }}
      scheme: https
      tlsConfig:
        # Prometheus calls a pod's IP address, which no certificate has.
        serverName: client.{{ $namespace }}.svc
        ca:
          secret: {name: {{ quote $.Values.existingSecret }}, key: ca.crt}
      {{- end }}
      {{- end }}
{{- end }}

{{- if .Values.alerts.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{- $name := include "fastpaxos.fullname" . | default "fastpaxos" }}
metadata: {{ include "fastpaxos.metadata" (dict "root" . "name" $name "labels" .Values.alerts.labels) }}
spec:
  groups:
    {{- (.Files.Get "alerts.yaml" | fromYaml).groups | required "the chart's alerts.yaml has no groups" | toYaml | nindent 4 }}
    {{- with $monitors }}
    # A job without pods has no `up` at all, so no alert would notice that it is down.
    - name: fastpaxos-pods
      rules:
        {{- range . }}
        - record: up
          expr: 0 * absent(up{job="{{ .job }}", instance!="no-pod"})
          labels: {job: {{ .job }}, instance: no-pod}
        {{- end }}
    {{- end }}
{{- end }}
