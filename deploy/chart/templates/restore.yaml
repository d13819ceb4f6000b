{{- $restore := .Values.restore }}
{{- if $restore.generation }}
{{- $from := $restore.from | default .Values.archive.url | required "a restore needs restore.from or archive.url" }}
{{- $cells := include "fastpaxos.cells" . | splitList " " }}
{{- if and (kindIs "slice" $from) (ne (len $from) (len $cells)) }}
{{- fail "a list in restore.from needs one item for each cell" }}
{{- end }}
{{- $options := list "--generation" $restore.generation }}

{{- /* The Jobs run at different times, and must all restore the same moment. */}}
{{- if $restore.until }}
{{- $until := include "fastpaxos.text" $restore.until }}
{{- if not (or (regexMatch "^[0-9]{4}-[0-9]{2}-" $until) (and (regexMatch "^[0-9]+$" $until) (not .Values.cells))) }}
{{- fail "restore.until must mean the same to each Job: a time with its date, or an instance of a single cell" }}
{{- end }}
{{- $options = concat $options (list "--until" $until) }}
{{- else if and .Values.archive.url (not $restore.newClaims) }}
{{- range toStrings $from }}
{{- if hasPrefix (print (trimSuffix "/" $.Values.archive.url) "/") (print . "/") }}
{{- fail "restore.until is required, since the archive may still grow while the first Job reads it" }}
{{- end }}
{{- end }}
{{- end }}
{{- if $restore.discardNewer }}
{{- $options = append $options "--discard-newer" }}
{{- end }}

{{- range $index, $cell := $cells }}
{{- $source := $from }}
{{- if kindIs "slice" $from }}{{ $source = index $from $index }}{{ end }}
{{- $config := printf "/etc/fastpaxos/%s.toml" (empty $.Values.cells | ternary "cell" $cell) }}
{{- $labels := printf "{app.kubernetes.io/name: fastpaxos-restore, app.kubernetes.io/instance: %s}" $cell }}
{{- /* Only an upgrade has a cell to stop. `--reuse-values` may lack the default of `check`. */}}
{{- if and (not $restore.newClaims) (dig "check" true $restore) }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $name := include "fastpaxos.name" (list $ (print "check-restore-" $cell)) }}
{{- $args := list "restore" $source "--config" $config "--name" (print $cell "-0") "--dry-run" }}
---
apiVersion: batch/v1
kind: Job
metadata: {{ include "fastpaxos.metadata" (dict "root" $ "name" $name "annotations" $hook) }}
spec:
  backoffLimit: 0
  # Helm's --timeout ends only its own wait, and a pod that finds no node would wait for ever.
  activeDeadlineSeconds: {{ $restore.checkSeconds | default 86400 | int64 }}
  template:
    {{- include "fastpaxos.tool" (dict
      "root" $ "labels" "{app.kubernetes.io/name: fastpaxos-check}" "name" "check" "resources" $.Values.resources
      "restartPolicy" "Never" "rehearses" true "args" (concat $args $options)) | nindent 4 }}
{{- end }}
{{- range until (int $.Values.replicas) }}
{{- $replica := printf "%s-%d" $cell . }}
{{- $pod := include "fastpaxos.tool" (dict
  "root" $ "labels" $labels "name" "restore" "resources" $.Values.resources "restartPolicy" "Never" "replica" $replica
  "args" (concat (list "restore" $source "--config" $config "--name" $replica) $options)) }}
{{- $name := include "fastpaxos.name" (list $ (printf "restore-%s-%s" $replica (sha256sum $pod | trunc 8))) }}
---
apiVersion: batch/v1
kind: Job
# A Job's pod can't change, so other values make another name.
metadata: {{ include "fastpaxos.metadata" (dict "root" $ "name" $name) }}
spec:
  # The replica locks its directory until it has stopped. Three retries span 70 s, which is more than its grace period.
  backoffLimit: 3
  template:
    {{- $pod | nindent 4 }}
{{- if $restore.newClaims }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $replica }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ include "fastpaxos.labels" $cell }}
  # The StatefulSet takes the claim over, so no tool may delete it when it leaves the release.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  {{- include "fastpaxos.claim" $ | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
{{- else if or $restore.from $restore.until $restore.newClaims }}
{{- fail "set restore.generation to begin a restore, or remove all values of `restore` to end it" }}
{{- end }}
