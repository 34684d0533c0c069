# A keyspace stored on the nodes, with up to three replicas.
kind: keyspace
name: carts
shards: 16
