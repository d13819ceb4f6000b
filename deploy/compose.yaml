# A cell of three replicas on one machine. Build the image as the Dockerfile says, and run in this directory:
#   docker compose run --rm init    # once: this cell has its own files, in a volume
#   docker compose up --wait
# Applications in its network take r1:7001, r2:7001 and r3:7001 as Sentinels, for the master mymaster.
name: fastpaxos

x-container: &container
  image: fastpaxos-live:0.9.0
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-replica: &replica
  <<: *container
  restart: unless-stopped
  stop_grace_period: 30s
  # 696 MiB of it are for data. Without a limit, each replica would count on the whole machine.
  mem_limit: 1g
  healthcheck:
    test: [CMD, python, -c, "import urllib.request as r; r.build_opener(r.ProxyHandler({})).open('http://127.0.0.1:9001/readyz')"]
    interval: 5s
    timeout: 3s
    start_period: 10m

services:
  # Runs only when it is named. It draws the cell's id, secret and password, which stay in the volume `cell`.
  init:
    <<: *container
    profiles: [init]
    command: [init, --out, /etc/fastpaxos, --data, /var/lib/fastpaxos, r1=r1, r2=r2, r3=r3]
    volumes: ["cell:/etc/fastpaxos"]
  # Without TLS, the ports are published to this machine only. The password's variable is for `exec`.
  # /tmp is for the copy that `backup` checks before it writes to a pipe; a tmpfs would count as memory.
  r1:
    <<: *replica
    environment: {FASTPAXOS_NAME: r1, FASTPAXOS_PASSWORD_FILE: /etc/fastpaxos/password}
    ports: ["127.0.0.1:7001:7001"]
    volumes: ["cell:/etc/fastpaxos:ro", "r1:/var/lib/fastpaxos", /tmp]
  r2:
    <<: *replica
    environment: {FASTPAXOS_NAME: r2, FASTPAXOS_PASSWORD_FILE: /etc/fastpaxos/password}
    ports: ["127.0.0.1:7002:7001"]
    volumes: ["cell:/etc/fastpaxos:ro", "r2:/var/lib/fastpaxos", /tmp]
  r3:
    <<: *replica
    environment: {FASTPAXOS_NAME: r3, FASTPAXOS_PASSWORD_FILE: /etc/fastpaxos/password}
    ports: ["127.0.0.1:7003:7001"]
    volumes: ["cell:/etc/fastpaxos:ro", "r3:/var/lib/fastpaxos", /tmp]

volumes:
  cell:
  r1:
  r2:
  r3:
