# Joins the cells of kubernetes-cluster.yaml, and gives them equally many slots. It is a file of its own, so that no
# upgrade runs it again. For `cluster repair`, change the second argument.
apiVersion: batch/v1
kind: Job
metadata: {name: cluster-add, namespace: fastpaxos}
spec:
  # It fails while a cell is starting, and is safe to repeat.
  backoffLimit: 10
  # Then the name is free for the next one.
  ttlSecondsAfterFinished: 600
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: add
          # .invalid is never a registry: put the name of yours here.
          image: registry.invalid/fastpaxos-live:0.5.0
          # The pods' own names work whether or not they are ready.
          args:
            - cluster
            - add
            - cell-1-0.peers.fastpaxos.svc:7001,cell-1-1.peers.fastpaxos.svc:7001
            - cell-2-0.peers.fastpaxos.svc:7001,cell-2-1.peers.fastpaxos.svc:7001
            - cell-3-0.peers.fastpaxos.svc:7001,cell-3-1.peers.fastpaxos.svc:7001
          env:
            - {name: FASTPAXOS_PASSWORD_FILE, value: /etc/fastpaxos/password}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: cell, mountPath: /etc/fastpaxos, readOnly: true}
      volumes:
        - name: cell
          secret: {secretName: cell, defaultMode: 0440}
