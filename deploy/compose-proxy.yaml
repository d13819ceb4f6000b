# An application with the proxy beside it, for the cell of compose.yaml. Put your own image into `app`.
# Once the cell runs, make the proxy's user there: ACL SETUSER proxy on >PASSWORD +fpl.proxy|master
# Then run in this directory:
#   PROXY_PASSWORD=PASSWORD docker compose -f compose.yaml -f compose-proxy.yaml up --wait
services:
  # It only holds the network, which would otherwise end with a restart of the proxy. Publish the ports of `app` here.
  network:
    image: fastpaxos-live:0.9.0
    pull_policy: never
    entrypoint: [sleep, infinity]
    init: true
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
  proxy:
    image: fastpaxos-live:0.9.0
    pull_policy: never
    command: [proxy, "r1:7001,r2:7001,r3:7001"]
    network_mode: service:network
    depends_on:
      network: {condition: service_started, restart: true}
    environment: {FASTPAXOS_USER: proxy, FASTPAXOS_PASSWORD: "${PROXY_PASSWORD:?the password of the user proxy}"}
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    stop_grace_period: 15s
    # Twice its --memory.
    mem_limit: 512m
    healthcheck:
      test: [CMD, python, -c, "import socket; socket.create_connection(('localhost', 6379))"]
      interval: 5s
      timeout: 3s
      start_period: 30s
  # It connects to localhost:6379, and logs in as itself.
  app:
    image: registry.invalid/app
    network_mode: service:network
    depends_on:
      network: {condition: service_started, restart: true}
      proxy: {condition: service_healthy}
