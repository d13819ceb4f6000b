"""The links to the other replicas: dialling, watching, and the watcher that reports a death."""
