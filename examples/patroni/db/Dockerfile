FROM debian:12
RUN apt-get update && apt-get install -y --no-install-recommends curl etcd-client etcd-server patroni postgresql-15 python3-etcd
COPY bin /usr/local/bin
COPY patroni.yml /etc/
RUN install -d -o postgres /data
ENV PATH=/usr/lib/postgresql/15/bin:$PATH LANG=C.UTF-8 PGDATA=/data/postgres PGHOST=/tmp
USER postgres
# PostgreSQL, Patroni's API, etcd's peers and clients, and the port that is open while a member is new.
EXPOSE 5432 8008 2380 2381 2382
CMD ["start"]
