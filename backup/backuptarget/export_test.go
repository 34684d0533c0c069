package backuptarget

import (
	"context"
	"errors"
	"io"
	"testing/iotest"
	"time"
)

// NewBucketWithDialer returns a bucket that is reached over other connections than those of the network.
var NewBucketWithDialer = newBucket

// WithHint is withHint.
var WithHint = withHint

// BreakReadBack makes the file fail that a verify function was given.
func BreakReadBack(r io.Reader) {
	r.(*recordingReader).Reader = iotest.ErrReader(errors.New("input/output error"))
}

// Host returns the host to which the bucket's requests would go. With a region, it sends none.
func (b *Bucket) Host(ctx context.Context) (string, error) {
	u, err := b.s3.PresignedGetObject(ctx, b.bucket, "object", time.Minute, nil)
	if err != nil {
		return "", err
	}
	return u.Host, nil
}
