// Package wal is hidden.
package wal
