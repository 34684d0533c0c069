// Package job computes over the values of a keyspace, each part where the shard's data is.
//
// This package is not meant for users. Its exported names are only kept compatible.
package job
