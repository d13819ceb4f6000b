# An application with the proxy as its sidecar, for the cell of kubernetes.yaml. It needs Kubernetes 1.29.
# Once the cell runs, make the proxy's user there: ACL SETUSER proxy on >PASSWORD +fpl.proxy|master
# Then run, in the namespace of the application:
#   kubectl create secret generic fastpaxos-proxy --from-literal password=PASSWORD
#   kubectl apply -f kubernetes-proxy.yaml
# For a pod of your own, copy `initContainers`. If the cell has TLS, mount its ca.crt and name it in FASTPAXOS_CA_FILE.
# .invalid is never a registry: put the name of yours into each `image`.
apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: app}
  template:
    metadata:
      labels: {app.kubernetes.io/name: app}
    spec:
      # With restartPolicy, it starts before the application, and stops after it.
      initContainers:
        - name: proxy
          image: registry.invalid/fastpaxos-live:0.9.0
          restartPolicy: Always
          args:
            - proxy
            - fastpaxos-0.peers.fastpaxos.svc:7001,fastpaxos-1.peers.fastpaxos.svc:7001,fastpaxos-2.peers.fastpaxos.svc:7001
          env:
            - {name: FASTPAXOS_USER, value: proxy}
            - name: FASTPAXOS_PASSWORD
              valueFrom:
                secretKeyRef: {name: fastpaxos-proxy, key: password}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            seccompProfile: {type: RuntimeDefault}
          # Not tcpSocket: that tries the pod's address, and the proxy listens only on localhost.
          startupProbe:
            exec: {command: [python, -c, "import socket; socket.create_connection(('localhost', 6379))"]}
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 30
          # The limit is twice its --memory.
          resources:
            limits: {memory: 512Mi}
            requests: {cpu: 100m, memory: 128Mi}
      containers:
        # It connects to localhost:6379, and logs in as itself.
        - name: app
          image: registry.invalid/app
