package durablecmd

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm/frozen"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

const maxProgressFile = 256 << 20

// sendProgress is the content of the file of `durable send --progress`. Each key up to Cursor has succeeded, or is in Open.
type sendProgress struct {
	// ID is random, and Request is a hash of the request and the choice of keys.
	ID      string `json:"id"`
	Request string `json:"request"`
	// Cluster is the cluster's ID. The file of a rehearsal elsewhere would skip keys that never got the request.
	Cluster string `json:"cluster,omitempty"`

	Cursor    string         `json:"cursor,omitempty"`
	IsListed  bool           `json:"listed"`
	Succeeded int            `json:"succeeded"`
	Open      []*keyProgress `json:"open"`

	path string // "" for no file
}

// keyProgress is a key with its last response.
type keyProgress struct {
	Key       string `json:"key"`
	KeyBase64 string `json:"keyBase64,omitempty"`
	Status    int    `json:"status,omitempty"`
	Text      string `json:"text,omitempty"`
	// UnknownSince is when the first request was sent that may have taken effect without a response.
	UnknownSince time.Time `json:"unknownSince,omitzero"`
	// Refusals counts its responses with 3xx or 4xx. Each has left a receipt, so the next request needs another ID.
	Refusals int `json:"refusals,omitempty"`

	// attempts counts those of this process, and nextTry is the end of the pause after the last.
	attempts int
	nextTry  time.Time
}

func (k *keyProgress) exact() string {
	return output.ExactKey(k.Key, k.KeyBase64)
}

// isRefused reports whether the last response was one with 3xx or 4xx.
func (k *keyProgress) isRefused() bool { return k.Status >= 300 && k.Status < 500 }

func (k *keyProgress) hasSucceeded() bool { return k.Status/100 == 2 }

// openProgress reads the progress file of a request, or begins one.
func openProgress(f *sendFlags, cluster, group string, keys []string) (*sendProgress, error) {
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	r := f.request
	sum := sha256.Sum256([]byte(frozen.Sprintf("%q %q %q %q %q %q %q", group, f.prefix, keys, r.Method, r.Path, r.Headers, r.Base64)))
	request := fmt.Sprintf("%x", sum)

	p, err := readProgress(f.progressFile)
	switch {
	case err != nil:
		return nil, err
	case p == nil:
		return newProgress(f.progressFile, cluster, request, keys), nil
	case p.Cluster != cluster:
		return nil, exit.Usagef("%s has the progress in another cluster", f.progressFile).
			WithHint("to continue, use that cluster; to begin in this one, name another file")
	case p.Request != request && (p.Succeeded > 0 || len(p.failures()) > 0):
		return nil, exit.Usagef("%s has the progress of another request, or of other keys", f.progressFile).
			WithHint("to continue, repeat that command; to begin anew, name another file")
	case p.Request != request: // the server has refused the other one
		return newProgress(f.progressFile, cluster, request, keys), nil
	}
	return p, nil
}

func newProgress(path, cluster, request string, keys []string) *sendProgress {
	p := &sendProgress{ID: rand.Text(), Request: request, Cluster: cluster, IsListed: len(keys) > 0, Open: []*keyProgress{}, path: path}
	for _, key := range keys {
		_, encoded := textOrBase64(key)
		p.Open = append(p.Open, &keyProgress{Key: key, KeyBase64: encoded})
	}
	return p
}

// readProgress returns nil if there is no such file, or it is empty, as mktemp makes it.
func readProgress(path string) (*sendProgress, error) {
	info, err := os.Stat(path)
	switch {
	case path == "-" || (err == nil && !info.Mode().IsRegular()):
		return nil, exit.Usagef("--progress must name a regular file")
	case errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0):
		return nil, nil
	}

	text, err := textfile.ReadFile(path, maxProgressFile)
	if err != nil {
		return nil, err
	}

	p := &sendProgress{path: path}
	if json.Unmarshal(text, p) != nil || p.ID == "" || len(p.Request) != 2*sha256.Size || slices.Contains(p.Open, nil) {
		return nil, exit.Usagef("%s is not a progress file of `durable send`", path).WithHint("name a file that does not exist yet")
	}
	return p, nil
}

// save replaces the file, if there is one.
func (p *sendProgress) save() error {
	if p.path == "" {
		return nil
	}

	text, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return userfile.Write(p.path, userfile.Progress, append(text, '\n'))
}

// isComplete reports whether all keys have succeeded.
func (p *sendProgress) isComplete() bool { return p.IsListed && len(p.Open) == 0 }

// failures returns the open keys that have been tried. It is never nil.
func (p *sendProgress) failures() []*keyProgress {
	tried := []*keyProgress{}
	for _, k := range p.Open {
		if k.Status != 0 || k.Text != "" || !k.UnknownSince.IsZero() {
			tried = append(tried, k)
		}
	}
	return tried
}
