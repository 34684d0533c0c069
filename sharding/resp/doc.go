// Package resp serves the keys of keyspaces to clients of Redis.
//
// This package is not meant for users. Its exported names are only kept compatible.
package resp
