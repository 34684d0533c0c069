package backuptarget

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// partSize is the memory that an upload needs. With S3's limit on parts, it allows backups of 156 GiB.
	partSize = 16 << 20
	maxParts = 10_000
	// maxTries is how often a request is sent.
	maxTries = 5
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
}

// NewBucket returns a bucket that is reached with one access key. No other source of credentials is ever consulted.
func NewBucket(b fsm.BackupBucket, secretKey string) (*Bucket, error) {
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

	s3, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.NewStaticV4(b.AccessKeyID, secretKey, ""), Secure: isSecure, Region: b.Region, Transport: transport, MaxRetries: maxTries,
	})
	if err != nil {
		return nil, err
	}

	folder := ""
	if b.Prefix != "" {
		folder = b.Prefix + "/"
	}
	return &Bucket{s3: s3, bucket: b.Bucket, folder: folder}, nil
}

// Location returns the s3:// URL of an object.
func (b *Bucket) Location(name string) string { return "s3://" + b.bucket + "/" + b.folder + name }

// Put stores what write writes under a name, if verify accepts what is read back. The upload is completed
// explicitly: the library's PutObject would take some errors of a stream for its end.
func (b *Bucket) Put(ctx context.Context, name string, write func(io.Writer) error, verify func(io.Reader) error) error {
	key := b.folder + name
	id, err := b.s3.NewMultipartUpload(ctx, b.bucket, key, minio.PutObjectOptions{})
	if err != nil {
		return fmt.Errorf("starting the upload to bucket %s: %w", b.bucket, err)
	}

	u := &upload{Bucket: b, ctx: ctx, key: key, id: id, buffer: make([]byte, 0, partSize)}
	err = write(u)
	if err == nil {
		err = u.complete()
	}
	if err == nil {
		err = b.readBack(ctx, key, verify)
	}
	if err != nil {
		u.discard()
	}
	return err
}

func (b *Bucket) readBack(ctx context.Context, key string, verify func(io.Reader) error) error {
	body, _, _, err := b.s3.GetObject(ctx, b.bucket, key, minio.GetObjectOptions{})
	if err != nil {
		return fmt.Errorf("reading the backup back: %w", err)
	}
	return errors.Join(verify(body), body.Close())
}

// upload is a multipart upload. Nothing of it is visible until it is completed.
type upload struct {
	*Bucket
	ctx     context.Context
	key, id string
	buffer  []byte
	parts   []minio.CompletePart
	// mayExist is set once the object may be visible.
	mayExist bool
}

func (u *upload) Write(p []byte) (written int, err error) {
	for written < len(p) {
		if len(u.buffer) == partSize {
			if err := u.sendPart(); err != nil {
				return written, err
			}
		}

		n := min(len(p)-written, partSize-len(u.buffer))
		u.buffer = append(u.buffer, p[written:written+n]...)
		written += n
	}
	return written, nil
}

func (u *upload) sendPart() error {
	number := len(u.parts) + 1
	if number > maxParts {
		return fmt.Errorf("the backup is larger than %d GiB, the most that can be uploaded", int64(maxParts)*partSize>>30)
	}

	// With a known hash, the request needs no chunked signature, which some services lack.
	md5Sum, shaSum := md5.Sum(u.buffer), sha256.Sum256(u.buffer)
	options := minio.PutObjectPartOptions{Md5Base64: base64.StdEncoding.EncodeToString(md5Sum[:]), Sha256Hex: hex.EncodeToString(shaSum[:]), DisableContentSha256: true}
	part, err := u.s3.PutObjectPart(u.ctx, u.bucket, u.key, u.id, number, bytes.NewReader(u.buffer), int64(len(u.buffer)), options)
	if err != nil {
		return fmt.Errorf("uploading part %d: %w", number, err)
	}

	u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
	u.buffer = u.buffer[:0]
	return nil
}

func (u *upload) complete() error {
	if err := u.sendPart(); err != nil {
		return err
	}

	u.mayExist = true
	if _, err := u.s3.CompleteMultipartUpload(u.ctx, u.bucket, u.key, u.id, u.parts, minio.PutObjectOptions{}); err != nil {
		return fmt.Errorf("completing the upload: %w", err)
	}
	return nil
}

// discard removes a failed upload as far as it can. The next attempt removes parts that are left.
func (u *upload) discard() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), cleanupTimeout)
	defer cancel()

	_ = u.s3.AbortMultipartUpload(ctx, u.bucket, u.key, u.id)
	if u.mayExist {
		_ = u.s3.RemoveObject(ctx, u.bucket, u.key, minio.RemoveObjectOptions{})
	}
}

// List returns the names of the objects that begin with a prefix.
func (b *Bucket) List(ctx context.Context, prefix string) (names []string, err error) {
	for object := range b.s3.ListObjectsIter(ctx, b.bucket, minio.ListObjectsOptions{Prefix: b.folder + prefix}) {
		if object.Err != nil {
			return nil, object.Err
		}
		names = append(names, strings.TrimPrefix(object.Key, b.folder))
	}
	return names, ctx.Err() // the listing just ends when ctx does
}

// DeleteUnfinished aborts the interrupted uploads of objects that begin with a prefix.
func (b *Bucket) DeleteUnfinished(ctx context.Context, prefix string) error {
	list, err := b.s3.ListMultipartUploads(ctx, b.bucket, b.folder+prefix, "", "", "", maxUnfinished)
	for _, u := range list.Uploads {
		if err == nil && strings.HasPrefix(u.Key, b.folder+prefix) {
			err = b.s3.AbortMultipartUpload(ctx, b.bucket, u.Key, u.UploadID)
		}
	}
	return err
}

// Delete deletes an object.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.s3.RemoveObject(ctx, b.bucket, b.folder+name, minio.RemoveObjectOptions{})
}
