//go:build linux

package volumecopy_test

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// rewrite returns a message with another header or data, and a valid checksum.
func rewrite[H any](t *testing.T, message []byte, change func(header *H, data []byte) []byte) []byte {
	var header H
	data, err := volumecopy.Decode(message, &header)
	if err != nil {
		t.Error(err)
	}

	data = change(&header, data)
	message, err = volumecopy.Encode(header, data)
	if err != nil {
		t.Error(err)
	}
	return message
}

func TestReceiverChecksListings(t *testing.T) {
	type entry = volumecopy.Entry
	for name, c := range map[string]struct {
		spoil func(file *entry)
		want  string
	}{
		"parent":         {func(e *entry) { e.Name = []byte("..") }, "malformed"},
		"path":           {func(e *entry) { e.Name = []byte("../beside") }, "malformed"},
		"no name":        {func(e *entry) { e.Name = nil }, "malformed"},
		"too deep":       {func(e *entry) { e.Depth = 2 }, "malformed"},
		"negative depth": {func(e *entry) { e.Depth = -1 }, "malformed"},
		"second root":    {func(e *entry) { *e = entry{Mode: unix.S_IFDIR} }, "malformed"},
		"size":           {func(e *entry) { e.Size = math.MaxInt64 }, "malformed"},
		"owner":          {func(e *entry) { e.UID = math.MaxUint32 }, "malformed"},
		"time":           {func(e *entry) { e.Nanos = unix.UTIME_NOW }, "malformed"},
		"device":         {func(e *entry) { e.Mode = unix.S_IFBLK }, "is a device"},
		"setuid root":    {func(e *entry) { e.Mode, e.UID = unix.S_IFREG|0o4755, 0 }, "is setuid"},
		"capability":     {func(e *entry) { e.Xattrs = []volumecopy.Xattr{{Name: []byte("security.capability")}} }, "is not copied"},
	} {
		t.Run(name, func(t *testing.T) {
			parent := memoryDir(t)
			p := newPairIn(t, t.TempDir(), filepath.Join(parent, "data"))
			must(t, os.Mkdir(p.to, 0o700))
			p.write("file", nil)
			p.tamper = func(_ volumecopy.Request, response []byte) []byte {
				return rewrite(t, response, func(page *volumecopy.ListResponse, _ []byte) []byte {
					c.spoil(&page.Entries[1])
					return nil
				})
			}

			err := p.pass()
			if tree := snapshot(t, parent); err == nil || !strings.Contains(err.Error(), c.want) || len(tree) != 2 {
				t.Errorf("the error is %v, and the receiver's disk has %v", err, tree)
			}
		})
	}
}

func TestRepeatedNameIsSkipped(t *testing.T) {
	outside := t.TempDir()
	p := newPair(t)
	must(t, os.Symlink(outside, p.path("name")))
	p.tamper = func(_ volumecopy.Request, response []byte) []byte {
		return rewrite(t, response, func(page *volumecopy.ListResponse, _ []byte) []byte {
			page.Entries = append(page.Entries,
				volumecopy.Entry{Depth: 1, Name: []byte("name"), Mode: unix.S_IFDIR},
				volumecopy.Entry{Depth: 2, Name: []byte("file"), Mode: unix.S_IFREG})
			return nil
		})
	}

	must(t, p.pass())
	checkEqual(t, p.from, p.to)
	if err := p.final(); err == nil || len(snapshot(t, outside)) != 1 {
		t.Error("the final pass has accepted the name, or has followed the link:", err)
	}
}

func TestReceiverChecksData(t *testing.T) {
	type result = volumecopy.RangeResult
	spoilResult := func(spoil func(r *result, data []byte) []byte) func([]byte) []byte {
		return func(message []byte) []byte {
			return rewrite(t, message, func(results *[]result, data []byte) []byte { return spoil(&(*results)[0], data) })
		}
	}

	for name, spoil := range map[string]func([]byte) []byte{
		"flipped bit": func(m []byte) []byte { m[len(m)-1] ^= 1; return m },
		"empty":       func([]byte) []byte { return nil },
		"no result": func(m []byte) []byte {
			return rewrite(t, m, func(r *[]result, _ []byte) []byte { *r = nil; return nil })
		},
		"no progress": spoilResult(func(r *result, _ []byte) []byte { *r = result{}; return nil }),
		"beyond end":  spoilResult(func(r *result, d []byte) []byte { r.Next += block; return d }),
		"run outside": spoilResult(func(r *result, d []byte) []byte { r.Runs[0].Offset = 1 << 40; return d }),
		"overflow":    spoilResult(func(r *result, d []byte) []byte { r.Runs[0].Length = math.MaxInt64; return d }),
		"overlap":     spoilResult(func(r *result, d []byte) []byte { r.Runs = append(r.Runs, r.Runs[0]); return append(d, d...) }),
		"left out":    spoilResult(func(r *result, _ []byte) []byte { r.Runs = nil; return nil }),
		"short data":  spoilResult(func(_ *result, d []byte) []byte { return d[1:] }),
		"long data":   spoilResult(func(_ *result, d []byte) []byte { return append(d, 0) }),
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.write("file", randomBytes(2*block))
			p.tamper = func(r volumecopy.Request, response []byte) []byte {
				if r.List != nil {
					return response
				}
				return spoil(response)
			}
			if err := p.pass(); err == nil || !strings.Contains(err.Error(), "malformed") || p.copied.Load() > 0 {
				t.Fatal("the error is", err)
			}

			p.tamper = nil
			p.finish()
		})
	}
}

func TestSenderChecksRequests(t *testing.T) {
	p := newPair(t)
	for name, r := range map[string]volumecopy.FileRange{
		"parent":    {Path: []byte("../volume.json"), Until: 1, End: 1},
		"absolute":  {Path: []byte(p.path("file")), Until: 1, End: 1},
		"negative":  {Path: []byte("file"), Offset: -block, Until: 1, End: 1},
		"unaligned": {Path: []byte("file"), Offset: 1, Until: 2, End: 2},
		"too long":  {Path: []byte("file"), Until: 1 << 30, End: 1 << 30},
	} {
		message, err := volumecopy.Encode(volumecopy.Request{Read: []volumecopy.FileRange{r}}, nil)
		must(t, err)
		if _, err := p.sender.Serve(t.Context(), message); err == nil || !strings.Contains(err.Error(), "malformed") {
			t.Errorf("%s: the error is %v", name, err)
		}
	}
}
