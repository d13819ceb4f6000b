{{- $verify := .Values.archive.verify | default dict }}
{{- if and .Values.archive.url $verify.enabled }}
{{- $args := list "verify" .Values.archive.url }}
{{- if has "--one-cell" (.Values.archive.args | default list) }}{{ $args = append $args "--one-cell" }}{{ end }}
apiVersion: batch/v1
kind: CronJob
# The alerts know it by the end of its name.
metadata: {{ include "fastpaxos.metadata" (dict "root" . "name" (include "fastpaxos.name" (list . "verify-archive"))) }}
spec:
  schedule: {{ $verify.schedule | required "archive.verify.schedule is required" | quote }}
  concurrencyPolicy: Forbid
  # A restore needs the memory.
  suspend: {{ not (empty .Values.restore.generation) }}
  jobTemplate:
    spec:
      # It repeats failed requests itself, and damage stays.
      backoffLimit: 0
      # A pod that finds no node must fail, too, or no later one would start.
      activeDeadlineSeconds: 86400
      template:
        {{- include "fastpaxos.tool" (dict
          "root" . "labels" "{app.kubernetes.io/name: fastpaxos-verify}" "name" "verify"
          "args" $args "resources" ($verify.resources | default .Values.resources)
          "restartPolicy" "Never") | nindent 8 }}
{{- end }}
