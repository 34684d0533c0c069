package backuptarget

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/minio/minio-go/v7"
)

// readBack has verify judge a stored file. A file that cannot be read is no mismatch, whatever verify says.
func readBack(file io.Reader, verify func(io.Reader) error) (mismatch, unreadable error) {
	r := &recordingReader{Reader: file}
	err := verify(r)
	if r.err != nil {
		return nil, fmt.Errorf("reading the backup back: %w", r.err)
	}
	return err, nil
}

// recordingReader remembers an error other than the end of its input.
type recordingReader struct {
	io.Reader
	err error
}

func (r *recordingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// errCutOff stands for the end of a response that is not that of the object. It must not pass for [io.EOF].
var errCutOff = errors.New("the response ended early")

// download reads an object. After a failure it asks for the rest.
type download struct {
	*Bucket
	ctx context.Context
	key string
	// written is the size of the upload, and offset how much has been read.
	written, offset int64

	// body is nil until the next request. hasLength says that its response announced a length, so that its end is the object's.
	body      io.ReadCloser
	hasLength bool
}

func (d *download) Read(p []byte) (n int, err error) {
	var hasEnded bool
	err = retry(d.ctx, patience, mayAppear, func() (err error) {
		n, hasEnded, err = d.readOnce(p)
		return err
	})

	switch {
	case errors.Is(err, io.EOF): // of a connection
		return 0, errCutOff
	case hasEnded:
		return n, io.EOF
	}
	return n, err
}

// readOnce fails only if it has read nothing, so that all progress renews the patience.
func (d *download) readOnce(p []byte) (n int, hasEnded bool, err error) {
	if d.body == nil {
		if err := d.open(); err != nil {
			return 0, false, err
		}
	}

	n, err = d.body.Read(p)
	d.offset += int64(n)
	if err == nil {
		return n, false, nil
	}

	d.close()
	hasEnded = d.offset == d.written || (errors.Is(err, io.EOF) && d.hasLength)
	if hasEnded || n > 0 {
		return n, hasEnded, nil
	}
	return 0, false, err
}

func (d *download) open() error {
	var options minio.GetObjectOptions
	if d.offset > 0 {
		_ = options.SetRange(d.offset, 0) // a positive start is valid
	}

	body, info, header, err := d.s3.GetObject(d.ctx, d.bucket, d.key, options)
	if err != nil {
		return err
	}

	switch got := header.Get("Content-Range"); {
	case got == "": // it sends the whole object
		_, err = io.CopyN(io.Discard, body, d.offset)
	case !strings.HasPrefix(got, fmt.Sprintf("bytes %d-", d.offset)):
		err = fmt.Errorf("the response has the range %.60q instead of the rest from byte %d", got, d.offset)
	}
	if err != nil {
		return errors.Join(err, body.Close())
	}

	d.body, d.hasLength = body, info.Size >= 0
	return nil
}

func (d *download) close() {
	if d.body != nil {
		_ = d.body.Close()
		d.body = nil
	}
}
