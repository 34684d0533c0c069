package flow

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// maxWait is how many seconds one step may move the clock.
const maxWait = 10 * 365 * 24 * 60 * 60

// step is a line in which a test sends a request, or moves the clock.
type step struct {
	// Wait, unless it is nil, has seconds. The other fields are for a request.
	Wait *float64 `json:"wait"`

	// Group is the first one by default, Method GET, and Path "/". Path may have a query.
	Group   string            `json:"group"`
	Key     string            `json:"key"`
	Method  string            `json:"method"`
	Path    string            `json:"path"`
	Headers map[string]string `json:"headers"`
	// Body is sent as JSON, and Text as it is.
	Body json.RawMessage `json:"body"`
	Text string          `json:"text"`
}

// response is what a request's client gets. Its header fields have lower-case names, and Body is null unless Text is JSON.
type response struct {
	Status  int                 `json:"status"`
	Headers map[string][]string `json:"headers"`
	Body    json.RawMessage     `json:"body"`
	Text    string              `json:"text"`
}

// output is a line for the test. It has a group with a turn, or ends a step.
type output struct {
	Group    string          `json:"group,omitempty"`
	Turn     json.RawMessage `json:"turn,omitempty"`
	Response *response       `json:"response,omitempty"`
	Error    string          `json:"error,omitempty"`
}

func (f *flow) serveSteps() error {
	for {
		line, err := f.in.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}

		f.failure = nil
		r, err := f.runStep(line)
		end := output{Response: r}
		if err := f.fail(err); err != nil {
			end = output{Error: err.Error()}
		}
		if json.NewEncoder(f.out).Encode(end) != nil {
			return nil // the test has ended, as it does when a handler fails
		}
	}
}

// runStep returns the response to a request; nil for a wait.
func (f *flow) runStep(line []byte) (*response, error) {
	var s step
	decoder := json.NewDecoder(bytes.NewReader(line))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&s); err != nil {
		return nil, fmt.Errorf("a step is a JSON object with wait, or with group, key, method, path, headers, and body or text: %w", err)
	}

	switch {
	case s.Wait == nil:
		return f.request(&s)
	case *s.Wait < 0 || *s.Wait > maxWait:
		return nil, errors.New("wait must be a number of seconds, from 0 to ten years")
	}
	f.runUntil(f.cluster.Now().Add(time.Duration(*s.Wait*float64(time.Second))), nil)
	return nil, nil
}

// askTest returns the reply of the test's handler to a turn.
func (f *flow) askTest(run *durablekeys.Run) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if err := json.NewEncoder(f.out).Encode(output{Group: run.Group, Turn: run.JSON}); err != nil {
		return nil, err
	}
	reply, err := f.in.ReadBytes('\n')
	if err != nil {
		return nil, errors.New("the input has ended without a line with the reply")
	}
	return reply, nil
}

// encode returns a request as a proxy would pass it on.
func (s *step) encode() (head, body []byte, err error) {
	if durablekeys.CheckKey(s.Key) != nil {
		return nil, nil, fmt.Errorf("a request needs a key of 1 to %d bytes", durablekeys.MaxKey)
	}
	method, path := cmp.Or(s.Method, http.MethodGet), cmp.Or(s.Path, "/")
	if path[0] != '/' || strings.ContainsAny(method+path, " \r\n") {
		return nil, nil, errors.New("a request's path must begin with a slash, and neither it nor the method may have white space")
	}

	header := http.Header{}
	body = []byte(s.Text)
	if s.Body != nil && string(s.Body) != "null" {
		header.Set("Content-Type", "application/json")
		body = s.Body
	}
	for name, value := range s.Headers {
		header.Set(name, value)
	}

	text := bytes.NewBufferString(method + " " + path + " HTTP/1.1\r\n")
	err = header.Write(text)
	return append(text.Bytes(), "\r\n"...), body, err
}

// parseResponse reads the response of HTTP/1.1 to a request with a method.
func parseResponse(text []byte, method string) (*response, error) {
	parsed, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(text)), &http.Request{Method: method})
	if err != nil {
		return nil, err
	}
	defer parsed.Body.Close()

	body, err := io.ReadAll(parsed.Body)
	r := &response{Status: parsed.StatusCode, Headers: map[string][]string{}, Text: string(body)}
	for name, values := range parsed.Header {
		r.Headers[strings.ToLower(name)] = values
	}
	if json.Valid(body) {
		r.Body = body
	}
	return r, err
}
