"""A replica's process without I/O. The server, `embed` and the simulator all drive `host.Host`."""
