package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The stores of the counter service, beside etcd.
const (
	storeDurable  = "durable"
	storeKeyspace = "keyspace"
	peerRedis     = "redis"
	// peerStrictRedis is Redis with the guarantees of turns, as far as it can give them.
	peerStrictRedis = "redis-strict"
)

func openCounterStore(args []string) (counterStore, error) {
	switch {
	case len(args) == 1 && args[0] == storeDurable:
		return durableCounters{newStorageClient(), os.Getenv("PACELINE_STATE"), "Bearer " + os.Getenv("PACELINE_TOKEN")}, nil
	case len(args) == 1 && args[0] == storeKeyspace:
		return keyspaceCounters{newStorageClient(), os.Getenv("PACELINE_API") + "/v1/keyspaces/" + counterData + "/keys/"}, nil
	case len(args) == 2 && args[0] == peer:
		client, err := new(etcd).client(args[1])
		return etcdCounters{client}, err
	case len(args) == 2 && args[0] == peerRedis:
		// A repeated write would conflict with itself, and then count twice.
		return redisCounters{redis.NewClient(&redis.Options{Addr: args[1], PoolSize: saturationConns, MaxRetries: -1})}, nil
	case len(args) == 4 && args[0] == peerStrictRedis:
		config, err := trustOnly(args[2], args[3])
		return strictRedisCounters{redisCounters{redis.NewClient(&redis.Options{Addr: args[1], PoolSize: saturationConns, TLSConfig: config})}}, err
	}
	return nil, errors.New("name the store: counter turns|durable|keyspace|etcd ADDRESS|redis ADDRESS|redis-strict ADDRESS CA-FILE HOST")
}

// storageClient is net/http's client, with an idle connection for each of the service's clients.
type storageClient struct{ *http.Client }

func newStorageClient() storageClient {
	return storageClient{&http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: saturationConns, DisableCompression: true}}}
}

// call sends a request with one header, and returns the body and the header of a response with status 200.
func (c storageClient) call(ctx context.Context, method, url string, body []byte, name, value string) ([]byte, http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	req.Header.Set(name, value)

	res, err := c.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))

	switch {
	case err != nil || res.StatusCode == http.StatusOK:
		return text, res.Header, err
	case res.StatusCode == http.StatusPreconditionFailed:
		return nil, nil, errStale
	case res.StatusCode == http.StatusMisdirectedRequest:
		return nil, nil, errMoved
	case res.StatusCode == http.StatusNotFound:
		return nil, nil, errNotFound
	}
	return nil, nil, &statusError{res.StatusCode, string(text)}
}

// durableCounters keeps each counter in a durable key.
type durableCounters struct {
	client                 storageClient
	address, authorization string
}

func (d durableCounters) read(ctx context.Context, _, path string) (counterState, error) {
	return d.call(ctx, http.MethodGet, path, nil)
}

func (d durableCounters) write(ctx context.Context, _, path, _ string, next counterState) (int64, error) {
	body := fmt.Appendf(nil, `{"revision":%d,"values":{"count":%d}}`, next.revision, next.count)
	state, err := d.call(ctx, http.MethodPost, path, body)
	return state.revision, err
}

func (d durableCounters) call(ctx context.Context, method, path string, body []byte) (counterState, error) {
	text, _, err := d.client.call(ctx, method, d.address+path, body, "Authorization", d.authorization)
	if err != nil {
		return counterState{}, err
	}

	var state struct {
		Revision int64
		Values   struct{ Count int64 }
	}
	err = json.Unmarshal(text, &state)
	return counterState{state.Revision, state.Values.Count}, err
}

// keyspaceCounters makes conditional writes to a stored keyspace, as a service had to before there were durable keys.
type keyspaceCounters struct {
	client storageClient
	keys   string
}

func (k keyspaceCounters) read(ctx context.Context, key, _ string) (counterState, error) {
	text, header, err := k.client.call(ctx, http.MethodGet, k.keys+key, nil, "Accept", "*/*")
	if errors.Is(err, errNotFound) {
		return counterState{}, nil
	}
	if err != nil {
		return counterState{}, err
	}
	return parseCounter(strings.Trim(header.Get("ETag"), `"`), string(text))
}

func (k keyspaceCounters) write(ctx context.Context, key, _, _ string, next counterState) (int64, error) {
	name, condition := "If-Match", `"`+strconv.FormatInt(next.revision, 10)+`"`
	if next.revision == 0 {
		name, condition = "If-None-Match", "*"
	}

	_, header, err := k.client.call(ctx, http.MethodPut, k.keys+key, strconv.AppendInt(nil, next.count, 10), name, condition)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(strings.Trim(header.Get("ETag"), `"`), 10, 64)
}

func parseCounter(revision, count string) (state counterState, err error) {
	if state.revision, err = strconv.ParseInt(revision, 10, 64); err != nil {
		return state, err
	}
	state.count, err = strconv.ParseInt(count, 10, 64)
	return state, err
}

// etcdCounters compares and swaps in one transaction.
type etcdCounters struct{ client *clientv3.Client }

func (e etcdCounters) read(ctx context.Context, key, _ string) (counterState, error) {
	res, err := e.client.Get(ctx, key)
	if err != nil || len(res.Kvs) == 0 {
		return counterState{}, err
	}
	count, err := strconv.ParseInt(string(res.Kvs[0].Value), 10, 64)
	return counterState{res.Kvs[0].ModRevision, count}, err
}

func (e etcdCounters) write(ctx context.Context, key, _, _ string, next counterState) (int64, error) {
	isUnchanged := clientv3.Compare(clientv3.ModRevision(key), "=", next.revision)
	res, err := e.client.Txn(ctx).If(isUnchanged).Then(clientv3.OpPut(key, strconv.FormatInt(next.count, 10))).Commit()
	if err != nil {
		return 0, err
	}
	if !res.Succeeded {
		return 0, errStale
	}
	return res.Header.Revision, nil
}

// redisCounters compares and swaps in a script, and sends WAIT in the same round trip. A count is its own revision.
type redisCounters struct{ client *redis.Client }

const redisSwap = `if (redis.call("GET", KEYS[1]) or "0") ~= ARGV[1] then return 0 end redis.call("SET", KEYS[1], ARGV[2]) return 1`

var redisSwapHash = redis.NewScript(redisSwap).Hash()

func (r redisCounters) read(ctx context.Context, key, _ string) (counterState, error) {
	count, err := r.client.Get(ctx, key).Int64()
	if errors.Is(err, redis.Nil) {
		return counterState{}, nil
	}
	return counterState{count, count}, err
}

// write waits for one replica: with the primary that is a majority, as in etcd.
func (r redisCounters) write(ctx context.Context, key, _, _ string, next counterState) (int64, error) {
	pipe := r.client.Pipeline()
	swapped := pipe.EvalSha(ctx, redisSwapHash, []string{key}, next.revision, next.count)
	replicas := pipe.Do(ctx, "WAIT", 1, targetDeadline.Milliseconds())
	if _, err := pipe.Exec(ctx); err != nil {
		return 0, err
	}

	switch {
	case swapped.Val() == int64(0):
		return 0, errStale
	case replicas.Val() == int64(0):
		return 0, errors.New("no replica has confirmed the write")
	}
	return next.count, nil
}
