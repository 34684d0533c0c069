# RabbitMQ without a host name of its own, and a worker whose results the site reads from a shared volume.
services:
  web:
    image: official/tools
    restart: always
    init: true
    read_only: true
    tmpfs: /tmp
    command: busybox httpd -f -p 8000 -h /srv
    environment: &environment
      VERSION: ${VERSION}
      BROKER: amqp://jobs:only-for-tests@broker:5672
    ports:
      - "8083:8000"
    volumes:
      - ./site:/srv:ro
      - results:/results:ro
    depends_on:
      - worker

  worker:
    image: official/tools
    restart: always
    init: true
    entrypoint: [sh, -c]
    command:
      - |
        while sleep 1; do
          amqp-declare-queue -u "$$BROKER" -d -q jobs &&
            amqp-consume -u "$$BROKER" -q jobs -- sh -c 'read -r id; echo "worker $$id" >"/results/$$id"'
        done
    environment: *environment
    volumes:
      - results:/results
    depends_on:
      - broker

  broker:
    image: official/rabbitmq
    restart: always
    environment:
      RABBITMQ_DEFAULT_USER: jobs
      RABBITMQ_DEFAULT_PASS: only-for-tests
    volumes:
      - broker:/var/lib/rabbitmq

volumes:
  broker:
  results:
