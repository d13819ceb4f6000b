{{- with $args := .Values.job.args }}
{{- if $.Release.IsUpgrade }}
{{- fail "job.args is for `helm template -s templates/job.yaml`: in a release, each upgrade would repeat the Job" }}
{{- end }}
{{- $command := slice $args 0 (min 2 (len $args)) }}
{{- $takesCells := has (join " " $command) (list "cluster add" "cluster repair") }}
{{- if $takesCells }}
{{- range include "fastpaxos.cells" $ | splitList " " }}
{{- $args = append $args (include "fastpaxos.addresses" (list $ .)) }}
{{- end }}
{{- else }}
{{- $command = slice $args 0 1 }}
{{- end }}
{{- $name := $.Values.job.name | default (include "fastpaxos.name" (list $ (join "-" $command))) }}
apiVersion: batch/v1
kind: Job
metadata: {{ include "fastpaxos.metadata" (dict "root" $ "name" $name) }}
spec:
  {{- if $takesCells }}
  # The command fails while a cell is starting, and is safe to repeat.
  backoffLimit: 10
  {{- else }}
  backoffLimit: 0
  {{- end }}
  # Then the name is free for the next Job.
  ttlSecondsAfterFinished: 600
  template:
    {{- include "fastpaxos.tool" (dict
      "root" $ "labels" "{app.kubernetes.io/name: fastpaxos-tool}" "name" (last $command) "args" $args
      "resources" ($.Values.job.resources | default $.Values.resources) "restartPolicy" "Never") | nindent 4 }}
{{- end }}
