{{- range $name := empty (include "fastpaxos.witnesses" .) | ternary (list "peers") (list "peers" "witnesses") }}
{{- if ne $name "peers" }}
---
{{ end -}}
# Gives each pod its name: POD.{{ $name }}.{{ $.Release.Namespace }}.svc.
apiVersion: v1
kind: Service
metadata: {{ include "fastpaxos.metadata" (dict "root" $ "name" $name) }}
spec:
  clusterIP: None
  # A replica gets ready only after it has found its peers.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: fastpaxos{{ if ne $name "peers" }}-witness{{ end }}}
  ports:
    - {name: client, port: 7001}
    - {name: peer, port: 8001}
    - {name: admin, port: 9001}
{{- end }}
{{- $named := include "fastpaxos.fullname" . | default "client" }}
{{- range $name := list "client" $named | uniq }}
{{- $service := eq $name $named | ternary ($.Values.service | default dict) dict }}
{{- $type := $service.type | default "ClusterIP" }}
{{- if and $service.nodePort (eq $type "ClusterIP") }}
{{- fail "service.nodePort needs the service.type NodePort or LoadBalancer" }}
{{- end }}
---
# For clients: any replica that is ready.
apiVersion: v1
kind: Service
metadata: {{ include "fastpaxos.metadata" (dict
  "root" $ "name" $name "labels" $service.labels "annotations" $service.annotations) }}
spec:
  {{- if ne $type "ClusterIP" }}
  type: {{ $type }}
  {{- end }}
  {{- range $field, $value := omit $service "type" "port" "nodePort" "labels" "annotations" }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  selector: {app.kubernetes.io/name: fastpaxos}
  ports:
    {{- $port := int ($service.port | default 7001) }}
    - {name: client, port: {{ $port }}{{ if ne $port 7001 }}, targetPort: 7001{{ end }}
      {{- with $service.nodePort }}, nodePort: {{ int . }}{{ end }}}
{{- end }}
