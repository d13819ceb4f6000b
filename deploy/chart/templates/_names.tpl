{{/* The names of the StatefulSets, between spaces. `init --kubernetes` names the replicas after their pods. */}}
{{- define "fastpaxos.cells" -}}
{{- range $index := until (int .Values.cells) }}{{ if $index }} {{ end }}cell-{{ add1 $index }}
{{- else }}fastpaxos{{ end }}
{{- end }}

{{/* The name that the user has given the release's objects, or nothing. */}}
{{- define "fastpaxos.fullname" -}}
{{- $name := .Values.fullnameOverride | default "" }}
{{- if and (not $name) .Values.nameOverride }}
{{- $name = contains .Values.nameOverride .Release.Name | ternary .Release.Name (print .Release.Name "-" .Values.nameOverride) }}
{{- end }}
{{- if or (eq $name "peers") (gt (len $name) 30) }}
{{- fail (printf "%s can't name the release's objects: give fullnameOverride up to 30 characters, and not `peers`" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{/* The name of an object that no file of the cell names, given (list $ name). */}}
{{- define "fastpaxos.name" -}}
{{- with include "fastpaxos.fullname" (first .) }}{{ . }}-{{ end }}{{ last . }}
{{- end }}

{{/* The account of the archiver and the Jobs, or nothing. */}}
{{- define "fastpaxos.account" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $own := empty $account.create | ternary "" (include "fastpaxos.name" (list . "archiver")) }}
{{- $account.name | default .Values.archive.serviceAccountName | default $own }}
{{- end }}

{{/* An object's metadata in one line. It takes a dict of root and name, and may have labels and annotations. */}}
{{- define "fastpaxos.metadata" -}}
{{- $labels := merge dict (.labels | default dict) (.root.Values.commonLabels | default dict) }}
{{- $annotations := merge dict (.annotations | default dict) (.root.Values.commonAnnotations | default dict) -}}
{name: {{ quote .name }}, namespace: {{ quote .root.Release.Namespace }}
{{- with $labels }}, labels: {{ toJson . }}{{ end }}
{{- with $annotations }}, annotations: {{ toJson . }}{{ end }}}
{{- end }}

{{/* The labels of a cell's replicas, given its name. A StatefulSet's selector can never change. */}}
{{- define "fastpaxos.labels" -}}
{app.kubernetes.io/name: fastpaxos{{ if ne . "fastpaxos" }}, app.kubernetes.io/instance: {{ . }}{{ end }}}
{{- end }}

{{/* The number of each cell's witnesses. `--reuse-values` may lack the default. */}}
{{- define "fastpaxos.witnesses" -}}
{{- $count := (.Values.witness | default dict).replicas | default 0 | int }}
{{- if gt $count (int .Values.replicas) }}
{{- fail "witnesses must be fewer than a majority: witness.replicas must not exceed replicas" }}
{{- end }}
{{- if $count }}{{ $count }}{{ end }}
{{- end }}

{{/* The one line of a selector for a cell's replicas and witnesses, given (list $ cell). */}}
{{- define "fastpaxos.members" -}}
{{- if include "fastpaxos.witnesses" (first .) -}}
matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [fastpaxos, fastpaxos-witness]}
{{- if ne (last .) "fastpaxos" }}, {key: app.kubernetes.io/instance, operator: In, values: [{{ last . }}]}{{ end }}]
{{- else -}}
matchLabels: {{ include "fastpaxos.labels" (last .) }}
{{- end }}
{{- end }}

{{/* The client addresses of a cell, given (list $ cell). The pods' own names work whether or not they are ready. */}}
{{- define "fastpaxos.addresses" -}}
{{- $root := first . }}{{ $cell := last . }}
{{- range $index := until (int $root.Values.replicas) }}
{{- if $index }},{{ end }}{{ $cell }}-{{ $index }}.peers.{{ $root.Release.Namespace }}.svc:7001
{{- end }}
{{- end }}

{{/* A value as text. `toString` would print a large number of a values file as 1e+06. */}}
{{- define "fastpaxos.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}
