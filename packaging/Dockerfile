# Build with the archive that `cargo xtask package` makes beside it:
#   docker build --build-arg ARCHIVE=cnosdb-….tar.xz -t cnosdb -f packaging/Dockerfile FOLDER
FROM debian:12-slim
ARG ARCHIVE
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libstdc++6 postgresql-client tzdata \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --system --uid 10001 --user-group --home-dir /var/lib/cnosdb --create-home cnosdb
ADD ${ARCHIVE} /opt/
RUN ln -s /opt/cnosdb-*/bin/* /usr/local/bin/
USER cnosdb
ENV CNOSDB_DATA_DIR=/var/lib/cnosdb CNOSDB_CONFIG=/opt/container.toml PGHOST=127.0.0.1 \
    CNOSDB_PG_ADDR=[::]:5432 CNOSDB_HTTP_ADDR=[::]:8902 CNOSDB_STATUS_ADDR=[::]:8904
COPY --chown=root container.toml /opt/container.toml
COPY --chown=root container-start.sh /opt/container-start.sh
VOLUME /var/lib/cnosdb
EXPOSE 5432 8902 8904
HEALTHCHECK --start-period=30s CMD ["cnosdb-cli", "ready"]
ENTRYPOINT ["/opt/container-start.sh"]
CMD ["cnosdb", "run"]
