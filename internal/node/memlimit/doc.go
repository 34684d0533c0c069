// Package memlimit finds out how much memory this process may use, and divides it between the store and everything else.
package memlimit
