{{- if .Values.archive.url }}
{{- $labels := "{app.kubernetes.io/name: fastpaxos-archiver}" }}
{{- $args := concat (list "archive" .Values.archive.url "--metrics" ":9701") .Values.archive.args }}
apiVersion: apps/v1
kind: Deployment
metadata: {{ include "fastpaxos.metadata" (dict "root" . "name" (include "fastpaxos.name" (list . "archiver"))) }}
spec:
  # Archivers may share a URL, so a rolling update is safe.
  replicas: {{ if .Values.restore.generation }}0{{ else }}{{ .Values.archive.replicas }}{{ end }}
  selector:
    matchLabels: {{ $labels }}
  template:
    {{- include "fastpaxos.tool" (dict
      "root" . "labels" $labels "name" "archiver" "args" $args "resources" .Values.archive.resources
      "restartPolicy" "Always" "metrics" 9701) | nindent 4 }}
{{- end }}
