package keyspaceapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/frozen"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// A call begins requests during sendWindow, and waits sendGrace more. Their sum is below limits.AnswerTimeout.
	sendWindow = 10 * time.Second
	sendGrace  = 45 * time.Second
	// rateSlack is how far requests may fall behind their rate and still catch up, because timers are late.
	rateSlack = 20 * time.Millisecond

	defaultConcurrency = 16
	maxConcurrency     = 256
	maxSentPath        = 2 << 10
	maxSentHeaders     = 32
	maxSentHeaderBytes = 8 << 10

	keyPlaceholder = "{key}"
)

var (
	sentMethods = []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}
	// ownHeaders are those that only Paceline sets.
	ownHeaders = []string{"Connection", "Content-Length", "Expect", "Host", "Idempotency-Key", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}
)

// SendRoutes returns the route by which operators send a request to durable keys. A call has many keys, and one
// record in the audit trail.
func (h *DurableHandlers) SendRoutes() []*api.Route {
	return []*api.Route{{
		ID: "send-to-durable-keys", Method: http.MethodPost, Path: "/v1/keyspaces/{keyspace}/durable-requests", Tag: "keys",
		Summary: "Send an operator's request to durable keys", Access: api.Deployer, Data: api.DataWrite, Noted: true,
		Body: client.DurableRequest{}, Answer: client.DurableResponses{}, Handle: h.keys.withKeys(h.sendToDurableKeys),
	}}
}

func (h *DurableHandlers) sendToDurableKeys(_ context.Context, c *api.Call, _ Keys) error {
	var body client.DurableRequest
	if err := c.Body(&body, nil); err != nil {
		return err
	}
	data, err := h.dataToRepair(c)
	if err != nil {
		return err
	}
	requests, err := requestsOf(data.Durable, body)
	if err != nil {
		return err
	}
	if h.deps.DurableSender == nil {
		return fsm.Errorf(fsm.Unavailable, "node", c.Node(), "has no proxy")
	}

	c.NoteAhead()
	responses := sendAll(c.Ctx, h.deps.DurableSender, requests, body.Rate, cmp.Or(body.Concurrency, defaultConcurrency))
	return c.JSON(http.StatusOK, client.DurableResponses{Items: responses})
}

// sendAll begins requests in their order, until sendWindow is over. It returns the responses to those that it has begun.
func sendAll(ctx context.Context, sender durablekeys.OperatorSender, requests []durablekeys.OperatorRequest, rate, concurrency int) []client.DurableResponse {
	ctx, cancel := context.WithTimeout(ctx, sendWindow+sendGrace)
	defer cancel()
	window, closeWindow := context.WithTimeout(ctx, sendWindow)
	defer closeWindow()

	var running sync.WaitGroup
	defer running.Wait()

	responses := make([]client.DurableResponse, len(requests))
	places := make(chan struct{}, concurrency)
	due := time.Now()
	for n, request := range requests {
		select {
		case places <- struct{}{}:
		case <-window.Done():
		}

		if rate > 0 { // the first key waits too, so that the rate holds from one call to the next
			due = due.Add(max(time.Second/time.Duration(rate), time.Since(due)-rateSlack))
			async.Sleep(window, time.Until(due))
		}
		if window.Err() != nil {
			return responses[:n]
		}

		running.Go(func() {
			responses[n] = viewResponse(sender.SendOperatorRequest(ctx, request))
			<-places
		})
	}
	return responses
}

func viewResponse(r durablekeys.OperatorResponse, err error) client.DurableResponse {
	if err != nil {
		return client.DurableResponse{Text: err.Error(), Unknown: fsm.KindOf(err) == fsm.UnknownOutcome}
	}
	return client.DurableResponse{Status: r.Status, Text: string(r.Excerpt)}
}

// requestsOf checks a body, and returns the request of each of its keys.
func requestsOf(group string, r client.DurableRequest) ([]durablekeys.OperatorRequest, error) {
	r.Method = cmp.Or(r.Method, http.MethodPost)
	if err := cmp.Or(checkDurableRequest(r), checkSentHeaders(r.Headers)); err != nil {
		return nil, err
	}
	body, err := base64.StdEncoding.DecodeString(r.Base64)
	if err != nil || len(body) > durablekeys.MaxOperatorBody {
		return nil, api.InvalidField("body", "", "base64", fmt.Sprintf("must be the base64 of at most %d KiB", durablekeys.MaxOperatorBody>>10))
	}

	shared := map[string]string{"User-Agent": "paceline-operator"}
	for name, value := range r.Headers {
		shared[http.CanonicalHeaderKey(name)] = value
	}

	requests := make([]durablekeys.OperatorRequest, len(r.KeysBase64))
	for n, encoded := range r.KeysBase64 {
		key, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil || durablekeys.CheckKey(string(key)) != nil {
			return nil, api.InvalidField("body", "", fmt.Sprintf("keysBase64[%d]", n), fmt.Sprintf("must be the base64 of 1 to %d bytes", durablekeys.MaxKey))
		}

		sum := sha256.Sum256([]byte(frozen.Sprintf("%q %q", r.ID, key)))
		headers := maps.Clone(shared)
		headers["Idempotency-Key"] = hex.EncodeToString(sum[:16])

		target := strings.ReplaceAll(r.Path, keyPlaceholder, escapeKey(string(key)))
		requests[n] = durablekeys.OperatorRequest{Group: group, Key: string(key), Method: r.Method, Target: target, Headers: headers, Body: body}
	}
	return requests, nil
}

// escapeKey percent-encodes a key for a path or a query. That includes the dots of "." and "..", which servers resolve.
func escapeKey(key string) string {
	if key == "." || key == ".." {
		return strings.Repeat("%2E", len(key))
	}
	return strings.ReplaceAll(url.QueryEscape(key), "+", "%20")
}

func checkDurableRequest(r client.DurableRequest) error {
	var field, rule string
	switch {
	case len(r.KeysBase64) == 0 || len(r.KeysBase64) > client.MaxBatchKeys:
		field, rule = "keysBase64", fmt.Sprintf("must have 1 to %d keys", client.MaxBatchKeys)
	case !slices.Contains(sentMethods, r.Method):
		field, rule = "method", "must be one of "+strings.Join(sentMethods, ", ")
	case !isSentPath(r.Path):
		field, rule = "path", fmt.Sprintf("must begin with /, be percent-encoded, and have at most %d bytes and two %s", maxSentPath, keyPlaceholder)
	case r.ID == "" || len(r.ID) > durablekeys.MaxIdempotencyKey:
		field, rule = "id", fmt.Sprintf("must have 1 to %d bytes", durablekeys.MaxIdempotencyKey)
	case r.Rate < 0:
		field, rule = "rate", "must not be negative"
	case r.Concurrency < 0 || r.Concurrency > maxConcurrency:
		field, rule = "concurrency", fmt.Sprintf("must be between 1 and %d", maxConcurrency)
	default:
		return nil
	}
	return api.InvalidField("body", "", field, rule)
}

// isSentPath reports whether a path makes a valid target with any key.
func isSentPath(path string) bool {
	if !strings.HasPrefix(path, "/") || len(path) > maxSentPath || strings.Count(path, keyPlaceholder) > 2 {
		return false
	}

	_, err := url.PathUnescape(path)
	return err == nil && !strings.ContainsFunc(path, func(c rune) bool { return c <= ' ' || c > '~' || c == '#' })
}

func checkSentHeaders(headers map[string]string) error {
	size := 0
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		canonical := http.CanonicalHeaderKey(name)
		switch {
		case !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(headers[name]):
			return api.InvalidField("body", "", "headers", fmt.Sprintf("%.40q is not a valid header", name))
		case slices.Contains(ownHeaders, canonical) || strings.HasPrefix(canonical, "Paceline-"):
			return api.InvalidField("body", "", "headers", fmt.Sprintf("only Paceline may set %.40s", canonical))
		}
		size += len(name) + len(headers[name])
	}

	if len(headers) > maxSentHeaders || size > maxSentHeaderBytes {
		return api.InvalidField("body", "", "headers", fmt.Sprintf("must be at most %d, of %d KiB in all", maxSentHeaders, maxSentHeaderBytes>>10))
	}
	return nil
}
