package setaside

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/setaside/keydiff"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// fetchFunc returns a part of a file from the node that has it.
type fetchFunc func(context.Context, chunkRequest) ([]byte, error)

// source returns a node's copy as the input of a comparison.
func (c Copy) source(node string, fetch fetchFunc) keydiff.Copy {
	id := node + "/" + c.Name
	read := func(ctx context.Context, take func(*replica.Entry) error) error {
		err := readEntries(id, &chunkReader{ctx: ctx, fetch: fetch, next: chunkRequest{Name: c.Name}}, take)
		if err != nil || c.Report.Deletions == 0 {
			return err
		}
		return readEntries(id, &chunkReader{ctx: ctx, fetch: fetch, next: chunkRequest{Name: c.Name, IsDeletions: true}}, take)
	}
	return keydiff.Copy{ID: id, Origin: c.Report.Origin, Values: c.Report.Values, Read: read}
}

// chunkReader reads a file chunk by chunk.
type chunkReader struct {
	ctx   context.Context
	fetch fetchFunc
	next  chunkRequest
	rest  []byte
	// err is io.EOF after the last chunk.
	err error
}

func (r *chunkReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 && r.err == nil {
		r.rest, r.err = r.fetch(r.ctx, r.next)
		r.next.Offset += int64(len(r.rest))
		if r.err == nil && len(r.rest) < chunkBytes {
			r.err = io.EOF
		}
	}
	if len(r.rest) == 0 {
		return 0, r.err
	}

	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// readEntries decodes the lines of a file.
func readEntries(id string, in *chunkReader, take func(*replica.Entry) error) error {
	lines := json.NewDecoder(in)
	for line := 1; ; line++ {
		e, err := nextEntry(lines)
		switch {
		case in.err != nil && in.err != io.EOF:
			return fsm.Errorf(fsm.Unavailable, "copy", id, "cannot be read: %v", in.err)
		case err == io.EOF:
			return nil
		case err != nil: // its text could quote a value
			return fsm.Errorf(fsm.Invalid, "copy", id, "is damaged at line %d", line).
				WithHint("move the file out of store.set-aside on that node, or choose another copy with --copy")
		}

		e.Deleted = in.next.IsDeletions
		if err := take(e); err != nil {
			return err
		}
	}
}

func nextEntry(lines *json.Decoder) (*replica.Entry, error) {
	var item client.ExportedKey
	if err := lines.Decode(&item); err != nil {
		return nil, err
	}

	binary, err := base64.StdEncoding.DecodeString(item.Base64)
	e := &replica.Entry{Number: replica.Number(item.Revision), Key: cmp.Or(string(item.BinaryKey), item.Key), Value: cmp.Or(string(binary), item.Value)}
	if err != nil || e.Key == "" {
		return nil, errors.New("the line has no key or value")
	}

	if !item.ExpiresAt.IsZero() {
		e.At = item.ExpiresAt.UnixMilli()
	}
	return e, nil
}
