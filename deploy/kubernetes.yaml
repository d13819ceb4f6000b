# A cell of three replicas on three nodes:
#   fastpaxos-live init --kubernetes fastpaxos --out cell
#   kubectl create -f kubernetes-namespace.yaml
#   kubectl apply -f kubernetes.yaml
#   kubectl create -f cell/kubernetes/secret.yaml
# Generated from the Helm chart, which has more options. In a checkout, edit that and run tools/manifests.py.
# .invalid is never a registry: put the name of yours into each `image`.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: "fastpaxos", namespace: "fastpaxos"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: fastpaxos}
---
# Gives each pod its name: POD.peers.fastpaxos.svc.
apiVersion: v1
kind: Service
metadata: {name: "peers", namespace: "fastpaxos"}
spec:
  clusterIP: None
  # A replica gets ready only after it has found its peers.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: fastpaxos}
  ports:
    - {name: client, port: 7001}
    - {name: peer, port: 8001}
    - {name: admin, port: 9001}
---
# For clients: any replica that is ready.
apiVersion: v1
kind: Service
metadata: {name: "client", namespace: "fastpaxos"}
spec:
  selector: {app.kubernetes.io/name: fastpaxos}
  ports:
    - {name: client, port: 7001}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: "fastpaxos", namespace: "fastpaxos"}
spec:
  # The members are those of the cell's file: this number alone does not change them.
  replicas: 3
  serviceName: peers
  # A new cell needs all its replicas, and later none is ready without a majority.
  podManagementPolicy: Parallel
  # One pod at a time, each when the one before is ready.
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {app.kubernetes.io/name: fastpaxos}
  template:
    metadata:
      labels: {app.kubernetes.io/name: fastpaxos}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/name: fastpaxos
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: fastpaxos}
      containers:
        - name: replica
          image: registry.invalid/fastpaxos-live:0.9.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: FASTPAXOS_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # For the tools in `kubectl exec`.
            - {name: FASTPAXOS_PASSWORD_FILE, value: /etc/fastpaxos/password}
          ports:
            - {name: client, containerPort: 7001}
            - {name: peer, containerPort: 8001}
            - {name: admin, containerPort: 9001}
          # Without this, SIGTERM comes while the nodes still send new connections here.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          # Up to an hour to load the data.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            failureThreshold: 1800
          # Not /readyz: no restart helps a replica that lacks its peers.
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # An election is over before a pod counts as not ready. The delay holds back a rolling update until DNS caches
          # have dropped the pod's old address, so that all peers reach it; minReadySeconds may not, with Parallel.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # The limit for data follows from that for memory. A limit for the processor would delay heartbeats.
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - {name: cell, mountPath: /etc/fastpaxos, readOnly: true}
            - {name: data, mountPath: /var/lib/fastpaxos}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: cell
          secret: {secretName: "cell", defaultMode: 0440}
        # For the temporary copy of a backup.
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
