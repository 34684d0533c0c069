package backuptarget

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"

	"github.com/minio/minio-go/v7"
)

const (
	// partSize is the memory that an upload needs. With S3's limit on parts, it allows backups of 156 GiB.
	partSize = 16 << 20
	maxParts = 10_000
)

// upload is a multipart upload. Nothing of it is visible until it is completed, which is done explicitly:
// the library's PutObject would take some errors of a stream for its end.
type upload struct {
	*Bucket
	ctx     context.Context
	key, id string
	buffer  []byte
	parts   []minio.CompletePart
	// size is that of the parts.
	size int64
}

func (b *Bucket) startUpload(ctx context.Context, key string) (*upload, error) {
	var id string
	err := retry(ctx, startPatience, isTransient, func() (err error) {
		id, err = b.s3.NewMultipartUpload(ctx, b.bucket, key, minio.PutObjectOptions{})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("starting the upload to bucket %s: %w", b.bucket, err)
	}
	return &upload{Bucket: b, ctx: ctx, key: key, id: id, buffer: make([]byte, 0, partSize)}, nil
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

	var part minio.ObjectPart
	err := retry(u.ctx, patience, isTransient, func() (err error) {
		// The library would rewind a reader that can seek for a try of its own, while the failed request may still read it.
		body := struct{ io.Reader }{bytes.NewReader(u.buffer)}
		part, err = u.s3.PutObjectPart(u.ctx, u.bucket, u.key, u.id, number, body, int64(len(u.buffer)), options)
		return err
	})
	if err != nil {
		return fmt.Errorf("uploading part %d: %w", number, err)
	}

	u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
	u.size += int64(len(u.buffer))
	u.buffer = u.buffer[:0]
	return nil
}

// complete makes the object visible. If the response to that is lost, a repetition no longer finds the upload.
func (u *upload) complete() error {
	if err := u.sendPart(); err != nil {
		return err
	}

	err := retry(u.ctx, patience, isTransient, func() error {
		_, err := u.s3.CompleteMultipartUpload(u.ctx, u.bucket, u.key, u.id, u.parts, minio.PutObjectOptions{})
		return err
	})
	if err == nil {
		return nil
	}

	isUnclear := isTransient(err) || hasCode(err, minio.NoSuchUpload)
	if isUnclear && !u.isUploadOnly && u.exists() {
		return nil
	}
	return fmt.Errorf("completing the upload: %w", err)
}

// exists reports whether the object is known to be there. No other upload has its name.
func (u *upload) exists() bool {
	err := retry(u.ctx, patience, mayAppear, func() error {
		_, err := u.s3.StatObject(u.ctx, u.bucket, u.key, minio.StatObjectOptions{})
		return err
	})
	return err == nil
}

// abort removes the parts of a failed upload, or else the next attempt does. It never deletes an object.
func (u *upload) abort() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), cleanupTimeout)
	defer cancel()

	_ = u.s3.AbortMultipartUpload(ctx, u.bucket, u.key, u.id)
}
