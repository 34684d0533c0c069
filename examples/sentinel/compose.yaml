# Redis on three machines. A failover can lose the last writes. See docs/replicated-databases.md.
name: cache

services:
  redis1: &redis
    build: ./redis
    environment: {MEMBERS: redis1 redis2 redis3}
    secrets: [redis-password]
    volumes: [redis1:/data]
    stop_grace_period: 1m
    healthcheck: {test: [CMD, alive], interval: 5s, start_period: 10m}
    x-paceline:
      set: redis  # the members never share a machine, or stop together
      trafficCheck: {type: exec, command: [is-master], interval: 2s, timeout: 5s}  # redis:6379 is the member that passes
      catchUpCheck: {type: exec, command: [caught-up], timeout: 5s}  # the next member stops only after this passes
  redis2: {<<: *redis, volumes: [redis2:/data]}
  redis3: {<<: *redis, volumes: [redis3:/data]}

volumes: {redis1: {}, redis2: {}, redis3: {}}

secrets:
  redis-password: {file: ./secrets/redis-password}
