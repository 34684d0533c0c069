package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/valyala/fasthttp"
)

// keyspace is Paceline with the data that its nodes keep, in three copies on disk, instead of the state
// that Raft replicates.
type keyspace struct{ *paceline }

const benchKeys = "/v1/keyspaces/bench"

func (k *keyspace) dial(endpoint string, clients int) (conn, error) {
	c, err := k.paceline.dial(endpoint, clients)
	if err != nil {
		return nil, err
	}
	var last error
	err = poll(context.Background(), 20*time.Millisecond, func() bool {
		last = create(endpoint)
		return last == nil
	})
	if err != nil {
		return nil, errors.Join(err, last)
	}
	keys := keyConn{c.(*paceConn)}
	return keys, keys.put(0, "first", "1", "", attemptDeadline)
}

// create makes the keyspace, if it is not there.
func create(endpoint string) error {
	req, err := http.NewRequest(http.MethodPut, "http://"+endpoint+benchKeys, strings.NewReader("{}"))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	if err := res.Body.Close(); err != nil || res.StatusCode >= 300 {
		return fmt.Errorf("PUT %s: %s", benchKeys, res.Status)
	}
	return nil
}

// keyConn reads and writes keys.
type keyConn struct{ *paceConn }

func (c keyConn) put(_ int, key, value, _ string, timeout time.Duration) error {
	req := fasthttp.AcquireRequest()
	defer fasthttp.ReleaseRequest(req)
	req.Header.SetMethod(fasthttp.MethodPut)
	req.SetRequestURI(c.base + benchKeys + "/keys/" + key)
	req.AppendBodyString(value)
	return c.do(req, timeout)
}

func (c keyConn) get(_ int, key string, strong bool, timeout time.Duration) error {
	req := fasthttp.AcquireRequest()
	defer fasthttp.ReleaseRequest(req)
	uri := c.base + benchKeys + "/keys/" + key
	if !strong {
		uri += "?maxStale=5s"
	}
	req.SetRequestURI(uri)
	return c.do(req, timeout)
}
