FROM debian:12
RUN apt-get update && apt-get install -y --no-install-recommends redis-server
COPY bin /usr/local/bin
RUN install -d -o redis /data
USER redis
WORKDIR /data
EXPOSE 6379 26379
CMD ["start"]
