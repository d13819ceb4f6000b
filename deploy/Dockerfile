# From a wheel: put it into this directory, and run here: docker build -t fastpaxos-live:0.9.0 .
# From the root of a checkout: docker build -f deploy/Dockerfile -t fastpaxos-live:0.9.0 .
# A wheel must be for the Python of both FROM lines, and must need no newer C library than their Debian has.

FROM docker.io/library/python:3.15-bookworm AS build
WORKDIR /source
COPY . .
RUN python -m venv /opt/fastpaxos
RUN if [ -f setup.py ]; then /opt/fastpaxos/bin/pip wheel --no-cache-dir --no-deps --wheel-dir dist .; \
    elif ! /opt/fastpaxos/bin/pip wheel --no-index --find-links . --no-deps --wheel-dir dist fastpaxos-live; then \
        echo "Put a wheel for $(python -V), $(uname -m) and $(getconf GNU_LIBC_VERSION) beside the Dockerfile." >&2; \
        exit 1; \
    fi
# The extra lets `archive` and `restore` use buckets.
RUN /opt/fastpaxos/bin/pip install --no-cache-dir "$(echo dist/*.whl)[archive]"

FROM docker.io/library/python:3.15-slim-bookworm
COPY --from=build /opt/fastpaxos /opt/fastpaxos
# A new named volume gets the owner and the mode of the directory on which it is mounted.
RUN useradd --uid 10001 --user-group --home-dir /var/lib/fastpaxos --shell /usr/sbin/nologin fastpaxos \
    && install -d -o fastpaxos -g fastpaxos -m 700 /etc/fastpaxos /var/lib/fastpaxos
# BOOTSTRAP makes --new safe on an empty volume, also with a cell.toml that `init` did not write.
ENV PATH=/opt/fastpaxos/bin:$PATH \
    FASTPAXOS_BOOTSTRAP=all \
    FASTPAXOS_LISTEN=*
# Numbers, so that Kubernetes can see that it is not root.
USER 10001:10001
EXPOSE 7001 8001 9001
ENTRYPOINT ["fastpaxos-live"]
CMD ["serve", "--config", "/etc/fastpaxos/cell.toml", "--new"]
