"""TLS at a replica's ports: its certificates, the handshakes, and the sessions that the edges take over."""
