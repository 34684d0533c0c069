package backuptarget

import (
	"errors"
	"io"
	"testing/iotest"
)

// NewBucketWithDialer returns a bucket that is reached over other connections than those of the network.
var NewBucketWithDialer = newBucket

// BreakReadBack makes the file fail that a verify function was given.
func BreakReadBack(r io.Reader) {
	r.(*recordingReader).Reader = iotest.ErrReader(errors.New("input/output error"))
}
