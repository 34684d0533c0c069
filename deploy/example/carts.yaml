# Data that the nodes keep, on up to three of them.
kind: keyspace
name: carts
shards: 16
