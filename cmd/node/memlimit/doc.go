// Package memlimit finds out how much memory this process may use, and divides it between the store, traffic and everything else.
package memlimit
