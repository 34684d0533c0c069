package backuptarget

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// libraryTries is how often the library sends a request by itself. It needs the second to follow a bucket to its region.
	libraryTries = 2
	dialTimeout  = 30 * time.Second
	// cleanupTimeout bounds the removal of a failed upload.
	cleanupTimeout = 10 * time.Second
	// maxUnfinished is how many interrupted uploads are removed at a time.
	maxUnfinished = 100
)

// Bucket is a folder in S3-compatible storage.
type Bucket struct {
	s3     *minio.Core
	bucket string
	// folder is empty, or ends in a slash.
	folder string
	// isUploadOnly says that the key may neither read, list nor delete.
	isUploadOnly bool
}

// NewBucket returns a bucket that is reached with one access key. No other source of credentials is ever consulted.
func NewBucket(b fsm.BackupBucket, secretKey string) (*Bucket, error) {
	return newBucket(b, secretKey, (&net.Dialer{Timeout: dialTimeout}).DialContext)
}

func newBucket(b fsm.BackupBucket, secretKey string, dial dialFunc) (*Bucket, error) {
	endpoint, err := url.Parse(b.Endpoint)
	if err != nil {
		return nil, err
	}
	if secretKey == "" { // the library would send anonymous requests
		return nil, fmt.Errorf("secret %s holds no access key", b.Secret)
	}

	isSecure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(isSecure)
	if err != nil {
		return nil, err
	}
	transport.DisableKeepAlives = true // requests are few and large, and nothing stays open between backups
	transport.DialContext = withStallTimeout(dial)

	s3, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.NewStaticV4(b.AccessKeyID, secretKey, ""), Secure: isSecure, Region: b.Region, Transport: transport, MaxRetries: libraryTries,
	})
	if err != nil {
		return nil, err
	}

	// For an endpoint of AWS, the library connects to the dual-stack host, which nodes without IPv4 need. An egress
	// allow-list may lack that host, so the variable of AWS's own tools turns it off.
	if strings.EqualFold(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), "false") {
		s3.SetS3EnableDualstack(false)
	}

	folder := ""
	if b.Prefix != "" {
		folder = b.Prefix + "/"
	}
	return &Bucket{s3: s3, bucket: b.Bucket, folder: folder, isUploadOnly: b.UploadOnly}, nil
}

// Location returns the s3:// URL of an object.
func (b *Bucket) Location(name string) string { return "s3://" + b.bucket + "/" + b.folder + name }

// Put stores what write writes under a name, unless verify rejects what is read back. unverified says why a stored
// object could not be read back. After an error the object may exist, because it is deleted only if it is proven wrong.
func (b *Bucket) Put(ctx context.Context, name string, write func(io.Writer) error, verify func(io.Reader) error) (unverified string, err error) {
	u, err := b.startUpload(ctx, b.folder+name)
	if err != nil {
		return "", err
	}

	err = write(u)
	if err == nil {
		err = u.complete()
	}
	if err != nil {
		u.abort()
		return "", err
	}

	if b.isUploadOnly {
		return "the key may only upload", nil
	}
	return b.check(ctx, u.key, u.size, verify)
}

// check reads an object back. It deletes one that differs in two readings: a single one may have been damaged on its way.
func (b *Bucket) check(ctx context.Context, key string, size int64, verify func(io.Reader) error) (unverified string, err error) {
	read := func() (mismatch, unreadable error) {
		d := &download{Bucket: b, ctx: ctx, key: key, written: size}
		defer d.close()
		return readBack(d, verify)
	}

	firstMismatch, unreadable := read()
	var secondMismatch error
	if firstMismatch != nil {
		secondMismatch, unreadable = read()
	}

	switch {
	case secondMismatch != nil:
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = b.s3.RemoveObject(cleanup, b.bucket, key, minio.RemoveObjectOptions{}) // or retention does
		return "", secondMismatch
	case unreadable == nil:
		return "", nil
	case firstMismatch != nil || ctx.Err() != nil || hasCode(unreadable, minio.NoSuchKey):
		return "", cmp.Or(firstMismatch, unreadable)
	}
	return unreadable.Error(), nil
}

// List returns the names of the objects that begin with a prefix.
func (b *Bucket) List(ctx context.Context, prefix string) (names []string, err error) {
	err = retry(ctx, patience, isTransient, func() error {
		names = nil
		for object := range b.s3.ListObjectsIter(ctx, b.bucket, minio.ListObjectsOptions{Prefix: b.folder + prefix}) {
			if object.Err != nil {
				return object.Err
			}
			names = append(names, strings.TrimPrefix(object.Key, b.folder))
		}
		return ctx.Err() // the listing just ends when ctx does
	})
	return names, err
}

// DeleteUnfinished aborts the interrupted uploads of objects that begin with a prefix.
func (b *Bucket) DeleteUnfinished(ctx context.Context, prefix string) error {
	if b.isUploadOnly {
		return nil
	}

	list, err := b.s3.ListMultipartUploads(ctx, b.bucket, b.folder+prefix, "", "", "", maxUnfinished)
	for _, u := range list.Uploads {
		if err == nil && strings.HasPrefix(u.Key, b.folder+prefix) {
			err = b.s3.AbortMultipartUpload(ctx, b.bucket, u.Key, u.UploadID)
		}
	}
	return err
}

// Delete deletes an object. It names no version, so a bucket that keeps versions goes on protecting it.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return retry(ctx, patience, isTransient, func() error {
		return b.s3.RemoveObject(ctx, b.bucket, b.folder+name, minio.RemoveObjectOptions{})
	})
}
