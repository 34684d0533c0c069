//go:build !linux

package memlimit

func mappable() int64 { return None }
