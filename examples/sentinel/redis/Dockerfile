FROM debian:12
RUN apt-get update && apt-get install -y --no-install-recommends redis-server
COPY bin /usr/local/bin
RUN install -d -o redis /data
USER redis
WORKDIR /data
# Redis, Sentinel, and the port that is open while a member is new.
EXPOSE 6379 26379 6380
CMD ["start"]
