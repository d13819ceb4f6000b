{{- if .Values.networkPolicy.enabled }}
{{- if and .Values.podMonitor.enabled (not .Values.networkPolicy.monitors) }}
{{- fail "the NetworkPolicy would shut Prometheus out: name it in networkPolicy.monitors" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ include "fastpaxos.metadata" (dict "root" . "name" (include "fastpaxos.fullname" . | default "fastpaxos")) }}
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [fastpaxos, fastpaxos-archiver
        {{- if include "fastpaxos.witnesses" . }}, fastpaxos-witness{{ end }}]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            {{ include "fastpaxos.members" (list . "fastpaxos") }}
      ports: [{port: 7001}, {port: 8001}, {port: 9001}]
    - from:
        - podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [fastpaxos-archiver, fastpaxos-tool]}
      ports: [{port: 7001}, {port: 9001}]
    {{- /* A rule with an empty `from` would admit everybody. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports: [{port: 7001}]
    {{- end }}
    {{- with .Values.networkPolicy.monitors }}
    - from: {{ toJson . }}
      ports: [{port: 9001}, {port: 9701}]
    {{- end }}
{{- end }}
