// Package openfiles finds out how many files this process may have open, and how many of them are kept from traffic.
// It also measures the descriptors of other processes.
package openfiles

const (
	// most is what an unlimited number of open files counts as.
	most = 1 << 30
	// usualReserve is the reserve of all but small and very large limits.
	usualReserve = 4096
)

// Divide returns the part of a limit that is for traffic, and the reserve for Raft, the API, checks and the instances' logs.
func Divide(limit uint64) (traffic, reserve int64) {
	files := int64(min(limit, most))
	reserve = max(min(files/4, usualReserve), files/8)
	return files - reserve, reserve
}
