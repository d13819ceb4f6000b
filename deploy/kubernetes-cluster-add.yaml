# Joins the cells of kubernetes-cluster.yaml, and gives them equally many slots. It is a file of its own, so that no
# upgrade runs it again. For `cluster repair`, change the second argument.
# Generated from the Helm chart, which has more options. In a checkout, edit that and run tools/manifests.py.
# .invalid is never a registry: put the name of yours into each `image`.
apiVersion: batch/v1
kind: Job
metadata: {name: "cluster-add", namespace: "fastpaxos"}
spec:
  # The command fails while a cell is starting, and is safe to repeat.
  backoffLimit: 10
  # Then the name is free for the next Job.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: {app.kubernetes.io/name: fastpaxos-tool}
    spec:
      restartPolicy: Never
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
      containers:
        - name: add
          image: registry.invalid/fastpaxos-live:0.9.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args:
            - "cluster"
            - "add"
            - "cell-1-0.peers.fastpaxos.svc:7001,cell-1-1.peers.fastpaxos.svc:7001,cell-1-2.peers.fastpaxos.svc:7001"
            - "cell-2-0.peers.fastpaxos.svc:7001,cell-2-1.peers.fastpaxos.svc:7001,cell-2-2.peers.fastpaxos.svc:7001"
            - "cell-3-0.peers.fastpaxos.svc:7001,cell-3-1.peers.fastpaxos.svc:7001,cell-3-2.peers.fastpaxos.svc:7001"
          env:
            - {name: FASTPAXOS_PASSWORD_FILE, value: /etc/fastpaxos/password}
            - name: FASTPAXOS_CELL
              value: cell-1-0.peers.fastpaxos.svc:7001,cell-1-1.peers.fastpaxos.svc:7001,cell-1-2.peers.fastpaxos.svc:7001
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 100m
              memory: 256Mi
          volumeMounts:
            - {name: cell, mountPath: /etc/fastpaxos, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: cell
          secret: {secretName: "cell", defaultMode: 0440}
        # For the temporary copy of a backup.
        - name: tmp
          emptyDir: {}
