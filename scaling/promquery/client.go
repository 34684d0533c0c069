package promquery

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

const (
	// maxAnswer is far more bytes than one number needs.
	maxAnswer = 64 << 10
	// idleConnections is as many as the autoscaler runs queries at once.
	idleConnections = 16
	// maxAge is the age from which Prometheus itself ignores a sample.
	maxAge = 5 * time.Minute
	// firstYear is the earliest one in which the time of a result is taken for real.
	firstYear = 2000
)

// Config says where Prometheus is.
type Config struct {
	// URL is the part before /api/v1.
	URL string
	// AuthFile, if set, holds a bearer token or USER:PASSWORD. It is read for each query, so it may be replaced.
	AuthFile string
	// Roots verify the server's certificate; nil for those of the system.
	Roots *x509.CertPool
	// Tenant, if set, is sent in the header TenantHeader, which is X-Scope-OrgID by default.
	Tenant, TenantHeader string
}

// Client runs instant queries. It is safe for concurrent use.
type Client struct {
	cfg Config
	// A transport follows no redirect, so the credentials go nowhere else.
	transport *http.Transport
}

// New returns a client.
func New(cfg Config) *Client {
	return &Client{cfg, &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: cfg.Roots, MinVersion: tls.VersionTLS12},
		MaxIdleConnsPerHost: idleConnections, MaxConnsPerHost: 2 * idleConnections, IdleConnTimeout: time.Minute, TLSHandshakeTimeout: 10 * time.Second,
	}}
}

// Query returns the present value of a query that gives a scalar or a single series. If the server warns, the value
// may lack data, as when a remote store is down.
func (c *Client) Query(ctx context.Context, query string) (v float64, warning string, err error) {
	req, err := c.request(ctx, query)
	if err != nil {
		return 0, "", err
	}
	var body []byte
	resp, err := c.transport.RoundTrip(req)
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
		_ = resp.Body.Close()
	}
	var untrusted *tls.CertificateVerificationError
	switch {
	case err == nil:
		return number(resp, body)
	case ctx.Err() != nil:
		return 0, "", errors.New("the Prometheus server did not respond in time")
	case errors.As(err, &untrusted):
		return 0, "", errors.New("the Prometheus server's certificate is not trusted; see --prometheus-ca-file")
	}
	return 0, "", errors.New("the leader cannot reach Prometheus")
}

func (c *Client) request(ctx context.Context, query string) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(c.cfg.URL, "/")+"/api/v1/query?query="+url.QueryEscape(query), nil)
	if err != nil {
		return nil, errors.New("the leader's --prometheus-url is not a valid URL")
	}
	if c.cfg.Tenant != "" {
		req.Header.Set(cmp.Or(c.cfg.TenantHeader, "X-Scope-OrgID"), c.cfg.Tenant)
	}
	if c.cfg.AuthFile == "" {
		return req, nil
	}
	raw, err := textfile.ReadKeyFile(c.cfg.AuthFile, textfile.MaxKeyFile)
	if err != nil {
		return nil, errors.New("the leader cannot read its --prometheus-auth-file")
	}
	secret := strings.TrimSpace(string(raw))
	if user, password, isBasic := strings.Cut(secret, ":"); isBasic {
		req.SetBasicAuth(user, password)
	} else {
		req.Header.Set("Authorization", "Bearer "+secret)
	}
	return req, nil
}

var (
	errNotPrometheus = errors.New("the response is not from Prometheus; check --prometheus-url")
	errStale         = errors.New("the Prometheus server returned a result that is over 5 minutes old; check for a cache in front of it")
	errNoSeries      = errors.New(`the query matches no series; if that means 0, add "or vector(0)"`)
)

// number reads an answer of the query API.
func number(resp *http.Response, body []byte) (float64, string, error) {
	status := resp.StatusCode
	var answer struct {
		Status, ErrorType, Error string
		Warnings                 []string
		Data                     struct {
			ResultType string
			Result     json.RawMessage
		}
	}
	switch err := json.Unmarshal(body, &answer); {
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return 0, "", errors.New("the Prometheus server denied access; check --prometheus-auth-file and --prometheus-tenant")
	case answer.ErrorType == "bad_data": // other errors may name the servers behind it
		return 0, "", fmt.Errorf("the query is not valid: %.160s", strings.TrimPrefix(answer.Error, `invalid parameter "query": `))
	case status != http.StatusOK:
		return 0, "", fmt.Errorf("the Prometheus server returned %d %s", status, http.StatusText(status))
	case len(body) == maxAnswer:
		return 0, "", errors.New("the query result is too large; wrap the query in sum() to get a single number")
	case err != nil || answer.Status != "success":
		return 0, "", errNotPrometheus
	}

	warning := summarize(answer.Warnings)
	v, err := single(answer.Data.ResultType, answer.Data.Result, resp.Header)
	if errors.Is(err, errNoSeries) && warning != "" { // "or vector(0)" would be bad advice
		err = errors.New("the query matches no series, and Prometheus warns: " + warning)
	}
	return v, warning, err
}

// single returns the only value of a result.
func single(resultType string, result []byte, header http.Header) (v float64, err error) {
	series := make([]struct{ Value [2]any }, 1) // a time, and a number as a string
	switch resultType {
	case "scalar":
		err = json.Unmarshal(result, &series[0].Value)
	case "vector":
		err = json.Unmarshal(result, &series)
	case "matrix":
		return 0, errors.New("the query returned a range, not a single number; use a function such as rate()")
	}
	switch {
	case err != nil:
		return 0, errNotPrometheus
	case len(series) == 0:
		return 0, errNoSeries
	case len(series) > 1:
		return 0, fmt.Errorf("the query returned %d series instead of one; wrap it in sum()", len(series))
	}
	text, _ := series[0].Value[1].(string)
	if v, err = strconv.ParseFloat(text, 64); err != nil {
		return 0, errors.New("the query returned a string or a histogram, not a number")
	}

	seconds, _ := series[0].Value[0].(float64)
	if isStale(time.Unix(int64(seconds), 0), header) {
		return 0, errStale
	}
	return v, nil
}

// isStale reports whether a result was evaluated long before its response was sent, as by a cache. It uses only the server's
// clock, which may differ from this node's. Some servers with the same API put a placeholder in the place of the time.
func isStale(evaluatedAt time.Time, header http.Header) bool {
	sentAt, err := http.ParseTime(header.Get("Date"))
	if err != nil || evaluatedAt.Year() < firstYear {
		return false
	}

	cachedSeconds, _ := strconv.ParseUint(header.Get("Age"), 10, 32) // 0 without a cache
	return max(sentAt.Sub(evaluatedAt), time.Duration(cachedSeconds)*time.Second) > maxAge
}
