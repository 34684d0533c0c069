package sample

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"sync"
)

// The limits of a counter's requests to its storage.
const (
	maxCountTries   = 100
	maxStorageReply = 4 << 10
)

// The two refusals of the storage that a program acts on. After either, nothing has changed.
var (
	errStale = errors.New("another request was first")
	errMoved = errors.New("the key has moved")
)

// storage reaches the durable keys that this instance owns; see docs/reference/storage-protocol.md.
type storage struct{ address, token string }

// counterState is a key's state, as it is read and written back.
type counterState struct {
	Revision uint64 `json:"revision"`
	Values   struct {
		Count int64 `json:"count"`
	} `json:"values"`
}

// counter responds with the count of the request's key, to which a POST first adds one.
func (a *app) counter(w http.ResponseWriter, r *http.Request) {
	path := r.Header.Get("Paceline-Shard-State")
	if a.storage.address == "" || path == "" {
		http.Error(w, "counters need durable keys; deploy with --shard-key path:2 --durable", http.StatusNotFound)
		return
	}

	count, err := a.storage.count(r.Context(), path, r.Method == http.MethodPost)
	switch {
	case errors.Is(err, errMoved): // the proxy sends the request to the new owner
		http.Error(w, err.Error(), http.StatusMisdirectedRequest)
	case err != nil: // the write may take effect, so the proxy must not repeat the request
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(struct {
			Count    int64  `json:"count"`
			Instance string `json:"instance"`
			Node     string `json:"node"`
		}{count, a.who.Instance, a.who.Node})
	}
}

// keyLocks let one request of a key write at a time. Keys share them by their hash, so they need no cleanup.
var keyLocks [1024]sync.Mutex

// count reads a key's count, and may add one. The revision prevents lost updates, and the lock spares a busy key the retries.
func (s storage) count(ctx context.Context, path string, add bool) (int64, error) {
	if add {
		lock := &keyLocks[crc32.ChecksumIEEE([]byte(path))%uint32(len(keyLocks))]
		lock.Lock()
		defer lock.Unlock()
	}

	for range maxCountTries {
		var state counterState
		if err := s.call(ctx, http.MethodGet, path, &state); err != nil || !add {
			return state.Values.Count, err
		}

		state.Values.Count++
		if err := s.call(ctx, http.MethodPost, path, &state); !errors.Is(err, errStale) {
			return state.Values.Count, err
		}
	}
	return 0, errStale
}

// call reads a key's state with GET, or writes it with POST.
func (s storage) call(ctx context.Context, method, path string, state *counterState) (err error) {
	var body []byte
	if method == http.MethodPost {
		if body, err = json.Marshal(state); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, s.address+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+s.token)

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	reply, err := io.ReadAll(io.LimitReader(resp.Body, maxStorageReply))

	switch {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusPreconditionFailed:
		return errStale
	case resp.StatusCode == http.StatusMisdirectedRequest:
		return errMoved
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("the storage responded with %s: %s", resp.Status, bytes.TrimSpace(reply))
	case method == http.MethodGet:
		return json.Unmarshal(reply, state)
	}
	return nil
}
