package notify

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

const (
	requestTimeout   = 10 * time.Second
	maxResponseBytes = 64 << 10 // of the header; the body is never read
)

// Secrets decrypts secrets.
type Secrets interface {
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
}

// Sender makes the requests of notifiers. Its errors are fixed texts and status codes, because those of
// net/url, DNS and TLS quote the URL or its host, and a response may echo it.
type Sender struct {
	node    string
	secrets Secrets
	client  *http.Client
}

// NewSender returns the sender of a node. dial replaces the network; nil is the real one, with the
// proxy that the environment names.
func NewSender(node string, secrets Secrets, dial func(ctx context.Context, network, addr string) (net.Conn, error)) *Sender {
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: maxResponseBytes}
	if dial == nil {
		transport.Proxy = http.ProxyFromEnvironment
	}

	refuseRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &Sender{node: node, secrets: secrets, client: &http.Client{Transport: transport, CheckRedirect: refuseRedirect, Timeout: requestTimeout}}
}

// CheckURL returns an error unless a secret holds an HTTP or HTTPS URL.
func (s *Sender) CheckURL(ctx context.Context, state *fsm.State, secret string) error {
	_, err := s.urlIn(ctx, state, secret)
	return err
}

func (s *Sender) urlIn(ctx context.Context, state *fsm.State, secret string) (string, error) {
	const hint = "store the URL, and nothing else: paceline secret set %s"

	sealed, exists := state.Secrets.Get(secret)
	if !exists {
		return "", fsm.Errorf(fsm.NotFound, "secret", secret, "does not exist").WithHint(hint, secret)
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	value, err := s.secrets.OpenSecret(ctx, sealed)
	if err != nil {
		return "", fsm.Errorf(fsm.Conflict, "secret", secret, "cannot be decrypted").WithHint(hint, secret)
	}

	value, err = textfile.KeyText(value, secret)
	if err != nil {
		return "", fsm.Errorf(fsm.Invalid, "secret", secret, "cannot be read: %s", textfile.Reason(err)).WithHint(hint, secret)
	}

	text := strings.TrimSpace(string(value)) // editors add a newline
	u, err := url.Parse(text)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" || strings.ContainsFunc(text, unicode.IsSpace) {
		return "", fsm.Errorf(fsm.Invalid, "secret", secret, "does not hold an http:// or https:// URL").WithHint(hint, secret)
	}
	return text, nil
}

// Test sends a test message and a heartbeat, also for a notifier that is paused. It records nothing.
func (s *Sender) Test(ctx context.Context, state *fsm.State, n *fsm.Notifier) client.NotifierTest {
	result := client.NotifierTest{Node: s.node, Heartbeat: n.HeartbeatURLSecret != ""}

	var heartbeat sync.WaitGroup
	if result.Heartbeat {
		heartbeat.Go(func() { result.HeartbeatError = textOf(s.heartbeat(ctx, state, n)) })
	}

	event := &fsm.Notification{ID: strings.ToLower(rand.Text()[:16]), Type: fsm.NotifyTest, At: time.Now(), Alert: fsm.Alert{
		Code: "test", Kind: client.ProblemNotifier, Name: n.Name, Severity: n.MinSeverity,
		Message: fmt.Sprintf("this is a test of notifier %s, sent by node %s", n.Name, s.node),
	}}
	_, err := s.post(ctx, state, n, []*fsm.Notification{event}, 0)
	result.Error = textOf(err)

	heartbeat.Wait()
	return result
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// post sends one message with the first events, and returns how many it holds.
func (s *Sender) post(ctx context.Context, state *fsm.State, n *fsm.Notifier, events []*fsm.Notification, dropped int) (int, error) {
	message := newMessage(state.ClusterID(), n, events, dropped)
	encode := encodeJSON
	if n.Format == fsm.FormatSlack {
		encode = encodeSlack
	}

	body, count, err := encode(message)
	if err != nil {
		return 0, err
	}
	return count, s.request(ctx, state, http.MethodPost, n.URLSecret, body)
}

func (s *Sender) heartbeat(ctx context.Context, state *fsm.State, n *fsm.Notifier) error {
	return s.request(ctx, state, http.MethodGet, n.HeartbeatURLSecret, nil)
}

func (s *Sender) request(ctx context.Context, state *fsm.State, method, secret string, body []byte) error {
	target, err := s.urlIn(ctx, state, secret)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return withoutURL(err)
	}
	req.Header.Set("User-Agent", "paceline")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}

	resp, err := s.client.Do(req)
	if err != nil {
		return withoutURL(err)
	}
	_ = resp.Body.Close() // the status says all

	if resp.StatusCode/100 == 2 {
		return nil
	}
	return &statusError{code: resp.StatusCode, retryAfter: retryAfter(resp.Header.Get("Retry-After"))}
}

// statusError is a response other than 2xx.
type statusError struct {
	code       int
	retryAfter time.Duration
}

func (e *statusError) Error() string {
	text := strings.TrimSpace(fmt.Sprintf("the receiver responded %d %s", e.code, http.StatusText(e.code)))
	if e.code/100 == 3 {
		return text + "; redirects are not followed"
	}
	return text
}

// retryAfter reads a number of seconds or a date; anything else is no delay.
func retryAfter(header string) time.Duration {
	seconds, err := strconv.ParseUint(header, 10, 32)
	if err == nil || errors.Is(err, strconv.ErrRange) {
		return time.Duration(seconds) * time.Second
	}

	date, err := http.ParseTime(header)
	if err != nil {
		return 0
	}
	return time.Until(date)
}

// withoutURL replaces the error of a request by a text for its class.
func withoutURL(err error) error {
	var (
		dns         *net.DNSError
		certificate *tls.CertificateVerificationError
		network     net.Error
		operation   *net.OpError
	)
	switch {
	case errors.As(err, &operation) && operation.Op == "proxyconnect":
		return errors.New("cannot connect to the proxy in HTTPS_PROXY or HTTP_PROXY")
	case errors.As(err, &dns):
		return errors.New("cannot resolve the receiver's host name")
	case errors.As(err, &certificate):
		return errors.New("the receiver's TLS certificate is expired, untrusted or for another host")
	case errors.Is(err, http.ErrSchemeMismatch):
		return errors.New("the URL begins with https://, but the receiver does not use TLS")
	case errors.As(err, &network) && network.Timeout():
		return fmt.Errorf("no response within %s", requestTimeout)
	case errors.Is(err, syscall.ECONNREFUSED):
		return errors.New("connection refused")
	case operation != nil && operation.Op == "dial":
		return errors.New("cannot connect to the receiver")
	}
	return errors.New("the connection ended without a valid HTTP response")
}
