// Package resp serves the keys of keyspaces to clients of Redis.
package resp
