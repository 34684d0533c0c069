package artifact

import "time"

// Every limit of the package.
const (
	copies = 3

	maxUnpacked int64 = 16 << 30
	maxRatio          = 100     // of unpacked to uploaded bytes
	ratioFrom         = 1 << 20 // unpacked bytes that are fine at any ratio
	maxEntries        = 200_000
	maxPath           = 1024
	maxName           = 255 // of one file; also the longest text in a row
	maxDepth          = 64
	maxPrograms       = 64      // that a row lists
	maxManifest       = 4 << 20 // of a container image

	reserve    = 256 << 20 // bytes of the disk that stay free
	chunk      = 1 << 20
	maxUploads = 4   // at one node at a time
	maxReport  = 256 // digests in one command

	// uploadTimeout bounds an upload with its copies.
	uploadTimeout = time.Hour
	keepUntouched = 2 * uploadTimeout
	callTimeout   = 15 * time.Second // for one chunk, or one command
	downWait      = 30 * time.Second // for a silent node to answer or be declared down
	passEvery     = time.Second
	retryEvery    = 30 * time.Second
	sweepEvery    = time.Minute
	scrubEvery    = 24 * time.Hour
)

// copyTimeout bounds the copying of a file to one node: a minute, and 2 s for each MiB.
func copyTimeout(size int64) time.Duration {
	return time.Minute + time.Duration(size>>19)*time.Second
}
