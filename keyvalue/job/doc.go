// Package job computes over the values of a keyspace, each part where the shard's data is.
package job
