# The namespace of kubernetes.yaml and kubernetes-cluster.yaml. Create it once:
#   kubectl create -f kubernetes-namespace.yaml
# Deleting a namespace deletes its volume claims and its Secret, and so all data. That is why no other file has it,
# and why it is created, not applied: `kubectl apply --prune` deletes only what was applied.
apiVersion: v1
kind: Namespace
metadata:
  name: fastpaxos
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
