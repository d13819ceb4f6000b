apiVersion: v2
name: fastpaxos-live
description: A cell or a cluster of fastpaxos_live, a replicated store that speaks the Redis protocol
type: application
version: 0.9.0
appVersion: "0.9.0"
