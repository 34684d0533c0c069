package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync"
	"time"
)

// The two refusals of a store, after which nothing has changed.
var (
	errStale = errors.New("another write was first")
	errMoved = errors.New("the key has moved")
)

// repeatError is the refusal of a store with receipts: the request has counted before, and this was its result.
type repeatError struct{ count int64 }

func (e *repeatError) Error() string { return "the request has counted before" }

// counterState is a counter at one revision of its store.
type counterState struct{ revision, count int64 }

// counterStore is the only part of the counter service that differs between the stacks. A key without a counter has a
// count of 0. path is the header Paceline-Shard-State, which only durable keys have. id is the header Idempotency-Key.
type counterStore interface {
	read(ctx context.Context, key, path string) (counterState, error)
	// write stores next.count if the key still has next.revision, and returns the new revision.
	write(ctx context.Context, key, path, id string, next counterState) (revision int64, err error)
}

// counterService has a counter for each key. It caches the state, and lets the requests of a key take turns.
type counterService struct {
	store counterStore

	mu     sync.Mutex
	cache  map[string]*cachedCounter
	alarms map[string]time.Time // when each key's alarm first arrived
}

type cachedCounter struct {
	mu      sync.Mutex
	isValid bool
	path    string // under which the state was read
	counterState
}

// serveCounters is "paceline-bench counter turns", or "counter STORE [ARGUMENTS]". It listens where an instance of Paceline is told to.
func serveCounters(ctx context.Context, args []string) error {
	service, err := openCounterService(args)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", net.JoinHostPort(os.Getenv("PACELINE_ADDRESS"), os.Getenv("PORT")))
	if err != nil {
		return err
	}

	server := &http.Server{Handler: service, ReadHeaderTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func openCounterService(args []string) (http.Handler, error) {
	if len(args) == 1 && args[0] == stackTurns {
		return newTurnService(), nil
	}
	if len(args) == 1 && args[0] == storeTasks {
		return serveTurns(replyWithTasks), nil
	}
	if len(args) == 1 && args[0] == storeIndexes {
		return serveTurns(replyWithIndexes), nil
	}
	if len(args) == 2 && args[0] == peerPostgres {
		return newPostgresService(args[1])
	}
	if len(args) == 1 && args[0] == storeLarge {
		return serveTurns(replyWithLargeValue), nil
	}
	if len(args) == 1 && args[0] == storeListeners {
		return serveTurns(replyInChat), nil
	}
	if len(args) == 2 && args[0] == storeRedisChat {
		return newRedisChat(args[1]), nil
	}

	store, err := openCounterStore(args)
	return newCounterService(store), err
}

func newCounterService(store counterStore) http.Handler {
	s := &counterService{store: store, cache: map[string]*cachedCounter{}, alarms: map[string]time.Time{}}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /alarms", s.listAlarms)
	mux.HandleFunc("POST /{$}", s.ring)
	mux.HandleFunc("POST /counters/{key}", func(w http.ResponseWriter, r *http.Request) {
		count, err := s.add(r.PathValue("key"), r.Header.Get("Paceline-Shard-State"), r.Header.Get("Idempotency-Key"))
		sendCount(w, count, err)
	})
	mux.HandleFunc("GET /counters/{key}", func(w http.ResponseWriter, r *http.Request) { // never from the cache
		state, err := store.read(r.Context(), r.PathValue("key"), r.Header.Get("Paceline-Shard-State"))
		sendCount(w, state.count, err)
	})
	return mux
}

func sendCount(w http.ResponseWriter, count int64, err error) {
	switch {
	case errors.Is(err, errMoved):
		http.Error(w, err.Error(), http.StatusMisdirectedRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		_, _ = w.Write(strconv.AppendInt(nil, count, 10))
	}
}

// add adds one to a counter, and returns the new count.
func (s *counterService) add(key, path, id string) (int64, error) {
	c := s.cached(key)
	c.mu.Lock()
	defer c.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), writeDeadline)
	defer cancel()
	for range maxCounterTries {
		if !c.isValid || c.path != path {
			state, err := s.store.read(ctx, key, path)
			if err != nil {
				return 0, err
			}
			c.counterState, c.path = state, path
		}

		var err error
		c.count++
		c.revision, err = s.store.write(ctx, key, path, id, c.counterState)
		c.isValid = err == nil
		if repeat, isRepeat := errors.AsType[*repeatError](err); isRepeat {
			return repeat.count, nil
		}
		if !errors.Is(err, errStale) {
			return c.count, err
		}
	}
	return 0, fmt.Errorf("%w, %d times", errStale, maxCounterTries)
}

// cached returns a key's entry. The cache is bounded by the benchmark's keys.
func (s *counterService) cached(key string) *cachedCounter {
	s.mu.Lock()
	defer s.mu.Unlock()

	c := s.cache[key]
	if c == nil {
		c = &cachedCounter{}
		s.cache[key] = c
	}
	return c
}

// ring handles an alarm: it notes the time, and adds one to the key's counter.
func (s *counterService) ring(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get("Paceline-Shard-Key")
	s.mu.Lock()
	if _, hasRung := s.alarms[key]; !hasRung {
		s.alarms[key] = time.Now()
	}
	s.mu.Unlock()

	count, err := s.add(key, r.Header.Get("Paceline-Shard-State"), "")
	sendCount(w, count, err)
}

func (s *counterService) listAlarms(w http.ResponseWriter, _ *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = json.NewEncoder(w).Encode(s.alarms)
}
