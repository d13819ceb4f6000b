{{- $account := .Values.serviceAccount | default dict }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ include "fastpaxos.metadata" (dict "root" . "name" (include "fastpaxos.account" .) "annotations" $account.annotations) }}
{{- end }}
