package source

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

const (
	// lastWords is how long a failed request waits for the program's exit and output, which explain the failure.
	lastWords = 100 * time.Millisecond
	// exitWait replaces it for a task that has lost its connection, because an exit that is noticed too late costs an attempt.
	exitWait = 2 * time.Second
	// maxRuns bounds the runs of one request, which may be what changes the files.
	maxRuns = 5
	// maxTurn bounds the body of a turn. It is far above what Paceline sends.
	maxTurn = 256 << 20
)

// silentLog discards the messages of net/http. The relay reports failures in its responses.
var silentLog = log.New(io.Discard, "", 0)

var errNotListening = errors.New("nothing listens")

// badReply is the error for a complete response to a turn that is no valid reply.
type badReply struct {
	error
	// isJSON says that the response has the status 200 and well-formed JSON.
	isJSON bool
}

// exchange is one request at the relay.
type exchange struct {
	w       http.ResponseWriter
	request *http.Request
	// turn is the body of a turn; nil for any other request.
	turn []byte
	// runs counts how often the program has got it.
	runs int
	// hasShownProgress says that the response to a task has begun. A repeat would show its progress twice in one attempt.
	hasShownProgress bool
}

// ServeHTTP passes a request to the newest version of the program. It repeats one that a save has spoilt, if that is safe.
func (r *relay) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	x := &exchange{w: w, request: request}
	for isRepeated := true; isRepeated; {
		t, leave := r.enter(request.Context())
		if t == nil {
			return
		}
		isRepeated = r.attempt(x, t, leave)
	}
}

// attempt responds to a request, unless it must go to the next target.
func (r *relay) attempt(x *exchange, t *target, leave func()) (isRepeated bool) {
	defer leave()
	if err := x.readTurn(t); err != nil {
		http.Error(x.w, "cannot read the turn", http.StatusBadRequest)
		return false
	}
	if len(t.addresses) == 0 {
		x.refuseAsDown(t.secrets.Text(t.failure))
		return false
	}

	x.runs++
	offset := r.output.offset()
	err := x.forward(t, leave)
	leave()
	switch {
	case err == nil, x.request.Context().Err() != nil:
		return false
	case t.isAttached && errors.Is(err, errNotListening):
		x.refuseAsDown("nothing listens on " + t.addresses[0] + "; start the program in your debugger, with that port")
		return false
	}

	bad, hasResponded := errors.AsType[*badReply](err)
	isLostTask := x.isTask() && !hasResponded
	wait := lastWords
	if isLostTask {
		wait = exitWait
	}
	select {
	case <-t.retired:
	case <-time.After(wait):
	}

	isOutdated := r.isOutdated(t)
	if isOutdated && x.isRepeatable() {
		return true
	}
	if isLostTask && (isOutdated || !isListening(x.request.Context(), t.addresses)) {
		x.excuseTask()
		return false
	}

	switch {
	case t.life.Err() != nil:
		err = errors.New("it was restarted before it had responded, so the request may have taken effect")
	case errors.Is(err, io.EOF):
		err = errors.New("it has closed the connection without a response")
	}
	text := "the program has failed: " + strings.TrimSpace(err.Error())
	if !hasResponded || !bad.isJSON { // a handler that has replied with JSON has not thrown, so a traceback is another turn's
		text += "\n\n" + r.output.since(offset)
	}
	x.refuse(http.StatusBadGateway, t.secrets.Text(text))
	return false
}

// readTurn keeps the body of a turn, so that it can be sent again.
func (x *exchange) readTurn(t *target) (err error) {
	if x.turn == nil && t.hasTurns && x.request.Method == http.MethodPost {
		x.turn, err = io.ReadAll(http.MaxBytesReader(x.w, x.request.Body, maxTurn))
	}
	return err
}

func (x *exchange) isRepeatable() bool {
	onlyReads := x.request.Method == http.MethodGet || x.request.Method == http.MethodHead
	isSafe := x.turn != nil || (onlyReads && x.request.ContentLength == 0)
	return isSafe && !x.hasShownProgress && x.runs < maxRuns
}

// forward sends the request to the program, and its response to the client. After an error, the client has got nothing
// but the progress of a task. It calls leave early for a stream, which a restart does not wait for.
func (x *exchange) forward(t *target, leave func()) (err error) {
	ctx, cancel := context.WithCancel(x.request.Context())
	defer cancel()
	defer context.AfterFunc(t.life, cancel)()

	request := x.request.WithContext(ctx)
	if x.turn != nil {
		request.Body = io.NopCloser(bytes.NewReader(x.turn))
	}

	proxy := httputil.ReverseProxy{
		Rewrite: keepRequest, Transport: t.transport(), FlushInterval: -1, ErrorLog: silentLog,
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, cause error) { err = cause },
		ModifyResponse: func(response *http.Response) error {
			if x.turn != nil {
				return x.bufferReply(response)
			}
			if isStream(response) {
				leave()
			}
			return nil
		},
	}

	x.w.Header()["Content-Type"] = nil // or net/http would guess one
	proxy.ServeHTTP(x.w, request)
	return err
}

// keepRequest restores what a ReverseProxy removes: the node's proxy has written these headers.
func keepRequest(r *httputil.ProxyRequest) {
	r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.RawQuery = "http", loopback, r.In.URL.RawQuery
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		if values := r.In.Header[name]; values != nil {
			r.Out.Header[name] = values
		}
	}
}

// transport returns one that opens a connection for each request. So none is stale, and a server with one thread works.
func (t *target) transport() *http.Transport {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!t.isH2C)
	protocols.SetUnencryptedHTTP2(t.isH2C)

	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return dialAny(ctx, t.addresses) }
	return &http.Transport{DialContext: dial, Protocols: protocols, DisableKeepAlives: true, DisableCompression: true}
}

// dialAny connects to the first address that accepts.
func dialAny(ctx context.Context, addresses []string) (net.Conn, error) {
	var dialer net.Dialer
	for _, address := range addresses {
		if conn, err := dialer.DialContext(ctx, "tcp", address); err == nil {
			return conn, nil
		}
	}
	return nil, fmt.Errorf("%w on %s", errNotListening, addresses[0])
}

// isListening reports whether an address accepts a connection.
func isListening(ctx context.Context, addresses []string) bool {
	conn, err := dialAny(ctx, addresses)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return err == nil
}

func isStream(response *http.Response) bool {
	kind := response.Header.Get("Content-Type")
	return response.StatusCode == http.StatusSwitchingProtocols || strings.HasPrefix(kind, "text/event-stream")
}

// bufferReply reads the whole reply to a turn. It fails for a response that is none, such as PHP's page for a syntax error.
func (x *exchange) bufferReply(response *http.Response) error {
	defer response.Body.Close() //nolint:errcheck // it is only read

	reply, err := x.passProgress(response)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(io.LimitReader(reply, durablekeys.MaxBody+1))
	if err != nil {
		return err
	}

	if response.StatusCode != http.StatusOK {
		return &badReply{error: fmt.Errorf("its status is %d instead of 200\n\n%.2000s", response.StatusCode, body)}
	}
	if len(body) > durablekeys.MaxBody {
		return &badReply{error: fmt.Errorf("its reply has more than %d MiB", durablekeys.MaxBody>>20)}
	}
	if _, err := turnjson.ParseReply(body, durablekeys.MaxResponse); err != nil {
		return &badReply{error: fmt.Errorf("its reply is not valid: %v\n\n%.2000s", err, body), isJSON: json.Valid(body)}
	}

	response.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}

// refuse responds with an error of dev. For a turn, that is a reply which changes nothing.
func (x *exchange) refuse(status int, text string) {
	text = termtext.Lines(strings.TrimSpace(strings.ReplaceAll(text, "\t", "    "))) // curl prints it
	if x.turn == nil {
		http.Error(x.w, text, status)
		return
	}

	x.w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(x.w).Encode(map[string]any{"status": status, "text": text + "\n"}) // the proxy notices a lost reply
}
