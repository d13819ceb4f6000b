{{/* The metadata of a pod, given (list $ labels more). Selectors rely on the labels, and on those that it lacks. */}}
{{- define "fastpaxos.podMetadata" -}}
{{- $values := (first .).Values }}
{{- $more := merge dict (last . | default dict) ($values.podLabels | default dict) ($values.commonLabels | default dict) }}
{{- range list "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
{{- if hasKey $more . }}{{ fail (printf "the chart selects its pods by %s: take that out of your labels" .) }}{{ end }}
{{- end -}}
labels: {{ if $more }}{{ merge (get (print "own: " (index . 1) | fromYaml) "own") $more | toJson }}{{ else }}{{ index . 1 }}{{ end }}
{{- with $values.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "fastpaxos.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- if or .Values.image.pullSecrets .Values.imagePullSecrets }}
imagePullSecrets:
  {{- range .Values.image.pullSecrets }}
  - name: {{ quote . }}
  {{- end }}
  {{- include "fastpaxos.items" .Values.imagePullSecrets | indent 2 }}
{{- end }}
{{- range $field, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "fastpaxos.container" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
image: {{ .Values.image.repository }}{{ if not (hasPrefix "@" $tag) }}:{{ end }}{{ $tag }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  {{- /* `--reuse-values` brings no defaults that the release's earlier chart has lacked. */}}
  {{- with .Values.securityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  {{- end }}
{{- end }}

{{/* More items of a list. */}}
{{- define "fastpaxos.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The variables with which a tool logs in, and the user's. */}}
{{- define "fastpaxos.login" -}}
- {name: FASTPAXOS_PASSWORD_FILE, value: /etc/fastpaxos/password}
{{- if .Values.tls }}
# A Secret has no directories, so the certificates lie beside the other files.
- {name: FASTPAXOS_TLS_DIR, value: /etc/fastpaxos}
{{- end }}
{{- include "fastpaxos.items" .Values.extraEnv }}
{{- end }}

{{/* The replicas' settings, as variables. */}}
{{- define "fastpaxos.settings" -}}
{{- range $name, $value := .Values.env }}
- {name: {{ quote $name }}, value: {{ include "fastpaxos.text" $value | quote }}}
{{- end }}
{{- end }}

{{/* The volumes that all pods share. */}}
{{- define "fastpaxos.volumes" -}}
{{- $advice := "existingSecret is required: `fastpaxos-live init --kubernetes NAMESPACE --out DIR` writes the Secret" -}}
- name: cell
  secret: {secretName: {{ required $advice .Values.existingSecret | quote }}, defaultMode: 0440}
# For the temporary copy of a backup.
- name: tmp
  emptyDir: {}
{{- include "fastpaxos.items" .Values.extraVolumes }}
{{- end }}

{{/* The spec of a replica's volume claim. */}}
{{- define "fastpaxos.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .Values.storage.size }}}
{{- end }}

{{/* Spreads the pods of a selector over nodes and zones, given (list $ selector). */}}
{{- define "fastpaxos.spread" -}}
{{- $values := (first .).Values }}
{{- $selector := last . | fromYaml }}
{{- $affinity := deepCopy ($values.affinity | default dict) }}
{{- if $values.separateNodes }}
{{- $apart := $affinity.podAntiAffinity | default dict }}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $_ := set $affinity "podAntiAffinity" (set $apart $required (append (get $apart $required | default list) $rule)) }}
{{- end }}
{{- with $affinity -}}
affinity: {{- toYaml . | nindent 2 }}
{{ end -}}
topologySpreadConstraints:
  {{- range $values.topologySpreadConstraints }}
  - {{ merge (deepCopy .) (hasKey . "labelSelector" | ternary dict (dict "labelSelector" $selector)) | toJson }}
  {{- else }}
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      {{ last . }}
  {{- end }}
{{- end }}

{{/*
The pod template of the archiver or of a Job. It takes a dict of root, labels, name, args, resources and restartPolicy.
With `replica`, the pod has that replica's volume and settings; with `rehearses`, the settings and an empty directory.
With `metrics`, it is the archiver, and has that port.
The labels must not be those of a replica, which the Services and the disruption budgets select.
*/}}
{{- define "fastpaxos.tool" -}}
{{- $values := .root.Values }}
{{- $cell := include "fastpaxos.cells" .root | splitList " " | first }}
{{- range append (toStrings $values.restore.from) $values.archive.url }}
{{- if and (hasPrefix "/" .) (not $values.archive.existingClaim) }}
{{- fail (printf "%s needs a volume: set archive.existingClaim" .) }}
{{- end }}
{{- end -}}
metadata:
  {{- include "fastpaxos.podMetadata" (list .root .labels $values.archive.podLabels) | nindent 2 }}
spec:
  restartPolicy: {{ .restartPolicy }}
  {{- include "fastpaxos.pod" .root | nindent 2 }}
  {{- with include "fastpaxos.account" .root }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  {{- if .replica }}
  # A new volume may be tied to the node or the zone of its first pod.
  {{- include "fastpaxos.spread" (list .root (print "matchLabels: " .labels)) | nindent 2 }}
  {{- else if $values.affinity }}
  affinity: {{ toJson $values.affinity }}
  {{- end }}
  containers:
    - name: {{ .name }}
      {{- include "fastpaxos.container" .root | nindent 6 }}
      args:
        {{- range .args }}
        - {{ include "fastpaxos.text" . | replace "$" "$$" | quote }}
        {{- end }}
      env:
        {{- include "fastpaxos.login" .root | nindent 8 }}
        {{- if .metrics }}
        # It ends if the bucket refuses its keys for minutes, and so gets those that the Secret has by then.
        - {name: FASTPAXOS_ARCHIVE_SUPERVISED, value: "true"}
        {{- end }}
        {{- if or .replica .rehearses }}
        {{- include "fastpaxos.settings" .root | indent 8 }}
        {{- else }}
        - name: FASTPAXOS_CELL
          value: {{ include "fastpaxos.addresses" (list .root $cell) }}
        {{- if $values.tls }}
        # The tool shows this replica's certificate to a cell that demands one.
        - {name: FASTPAXOS_NAME, value: {{ $cell }}-0}
        {{- end }}
        {{- end }}
      {{- with $values.archive.existingSecret }}
      envFrom:
        - secretRef: {name: {{ quote . }}}
      {{- end }}
      {{- with .metrics }}
      ports:
        - {name: metrics, containerPort: {{ . }}}
      # The port opens once the cell and the store have answered.
      readinessProbe:
        httpGet: {path: /metrics, port: metrics}
        timeoutSeconds: 5
      {{- end }}
      resources: {{- toYaml .resources | nindent 8 }}
      volumeMounts:
        - {name: cell, mountPath: /etc/fastpaxos, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- if .replica }}
        - {name: data, mountPath: /var/lib/fastpaxos}
        {{- else if .rehearses }}
        - {name: no-data, mountPath: /var/lib/fastpaxos}
        {{- end }}
        {{- if $values.archive.existingClaim }}
        - {name: archive, mountPath: /archive}
        {{- end }}
        {{- include "fastpaxos.items" $values.extraVolumeMounts | indent 8 }}
  volumes:
    {{- include "fastpaxos.volumes" .root | nindent 4 }}
    {{- with .replica }}
    - name: data
      persistentVolumeClaim: {claimName: data-{{ . }}}
    {{- end }}
    {{- if .rehearses }}
    - name: no-data
      emptyDir: {}
    {{- end }}
    {{- with $values.archive.existingClaim }}
    - name: archive
      persistentVolumeClaim: {claimName: {{ quote . }}}
    {{- end }}
{{- end }}
