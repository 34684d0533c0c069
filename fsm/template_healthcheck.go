package fsm

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// HealthCheck determines whether an instance can serve traffic. Traffic checks and catch-up checks have the same fields.
type HealthCheck struct {
	// Type is "http", "tcp", "grpc", "exec", "ttl" or "none".
	Type string `json:"type"`
	// Path is the path that an http check requests; "/" by default.
	Path string `json:"path,omitempty"`
	// Host is the Host header of an http check; the instance's address by default.
	Host string `json:"host,omitempty"`
	// Headers are further request headers of an http check. Roles below operator read the values as null; null is
	// rejected in writes.
	Headers map[string]string `json:"headers,omitempty"`
	// Statuses are the healthy responses to an http check, each a status such as "204" or a range such as "200-299";
	// "200-299" by default, or "200-399" in a template without rejectsRedirects.
	Statuses []string `json:"statuses,omitempty"`
	// HTTPS makes an http check use TLS. The instance's certificate is not verified.
	HTTPS bool `json:"https,omitempty"`
	// Service is the service name that a grpc check queries (grpc.health.v1); the whole server by default. SERVING is
	// healthy.
	Service string `json:"service,omitempty"`
	// Port is the port to check; the instance's port by default.
	Port int `json:"port,omitempty"`
	// Command is the executable and arguments of an exec check. It runs without a shell and must be on the node's
	// allowlist. Exit status 0 is healthy.
	Command []string `json:"command,omitempty"`
	// TTL is how long a heartbeat of a ttl check stays valid; by default Interval if set, otherwise 10s. The instance
	// sends heartbeats to PUT /v1/instances/{id}/health on any node.
	TTL Duration `json:"ttl,omitzero"`
	// Interval is the time between checks; 2s by default, 1s for a traffic check.
	Interval Duration `json:"interval,omitzero"`
	// Timeout is how long a check may take before it fails; 1s by default.
	Timeout Duration `json:"timeout,omitzero"`
	// Rise is the number of consecutive successes after which an instance is healthy; 1 by default.
	Rise int `json:"rise,omitempty"`
	// Fall is the number of consecutive failures after which an instance is unhealthy; 3 by default, 1 for a ttl
	// check. A traffic or catch-up check counts only timeouts.
	Fall int `json:"fall,omitempty"`
	// Grace is how long an instance may take to become healthy after it starts; 30s by default, or the heartbeat TTL
	// if that is longer. Only a health check can have it.
	Grace Duration `json:"grace,omitzero"`
}

// Health check types.
const (
	CheckNone = "none"
	CheckHTTP = "http"
	CheckTCP  = "tcp"
	CheckGRPC = "grpc"
	CheckExec = "exec"
	CheckTTL  = "ttl"
)

// CheckOrDefault returns the template's health check with every default
// filled in.
func (t *Template) CheckOrDefault() HealthCheck {
	if t.HealthCheck == nil {
		return HealthCheck{Type: CheckNone}
	}
	c := *t.HealthCheck
	if c.Type == CheckTTL {
		// One missed heartbeat tells as much as several failed checks, and the
		// first may take as long as any other.
		c.TTL = c.TTL.Or(c.Interval.Or(10 * time.Second).Std())
		c.Interval = c.TTL
		c.Grace = c.Grace.Or(max(30*time.Second, c.TTL.Std()))
		c.Fall = max(c.Fall, 1)
	}
	c.Interval = c.Interval.Or(2 * time.Second)
	c.Timeout = c.Timeout.Or(time.Second)
	c.Grace = c.Grace.Or(30 * time.Second)
	c.Rise = max(c.Rise, 1)
	c.Fall = cmp.Or(c.Fall, 3)
	if c.Type == CheckHTTP && c.Path == "" {
		c.Path = "/"
	}
	if c.Type == CheckHTTP && len(c.Statuses) == 0 && t.RejectsRedirects {
		c.Statuses = []string{"200-299"}
	}
	return c
}

// AcceptsStatus reports whether an HTTP response with this status code passes the check.
func (c *HealthCheck) AcceptsStatus(code int) bool {
	if len(c.Statuses) == 0 {
		return code >= 200 && code <= 399
	}

	return slices.ContainsFunc(c.Statuses, func(text string) bool {
		low, high, ok := parseStatusRange(text)
		return ok && code >= low && code <= high
	})
}

// parseStatusRange parses "204" or "200-299". Only final statuses, 200 to 599, are valid.
func parseStatusRange(text string) (low, high int, ok bool) {
	first, last, isRange := strings.Cut(text, "-")
	if !isRange {
		last = first
	}
	if len(first) != 3 || len(last) != 3 {
		return 0, 0, false
	}

	low, errLow := strconv.Atoi(first)
	high, errHigh := strconv.Atoi(last)
	return low, high, errLow == nil && errHigh == nil && low >= 200 && low <= high && high <= 599
}

// validate checks the check that a template has in the given field.
func (c *HealthCheck) validate(f *fieldErrors, field string) {
	types := []string{CheckNone, CheckHTTP, CheckTCP, CheckGRPC, CheckExec, CheckTTL}
	f.check(slices.Contains(types, c.Type), field+".type", "must be one of %s", strings.Join(types, ", "))
	f.check(c.Type != CheckExec || len(c.Command) > 0, field+".command", "is required for an exec check")
	f.check(c.Service == "" || c.Type == CheckGRPC, field+".service", "is for grpc checks only")
	f.check(len(c.Service) <= maxGRPCService && utf8.ValidString(c.Service), field+".service", "must be at most %d bytes of UTF-8", maxGRPCService)
	f.check(c.Path == "" || strings.HasPrefix(c.Path, "/"), field+".path", "must begin with /")
	f.port(field+".port", c.Port)
	f.check(c.TTL == 0 || c.Type == CheckTTL, field+".ttl", "is for ttl checks only")
	f.span(field+".ttl", c.TTL, time.Hour)
	f.check(c.TTL == 0 || c.TTL.Std() >= 100*time.Millisecond, field+".ttl", "must be at least 100ms")
	f.span(field+".interval", c.Interval, time.Hour)
	f.span(field+".timeout", c.Timeout, time.Minute)
	f.span(field+".grace", c.Grace, time.Hour)
	f.check(c.Interval == 0 || c.Interval.Std() >= 100*time.Millisecond, field+".interval", "must be at least 100ms")
	f.check(c.Rise >= 0 && c.Rise <= 100, field+".rise", "must be between 0 and 100")
	f.check(c.Fall >= 0 && c.Fall <= 100, field+".fall", "must be between 0 and 100")
	c.validateHTTP(f, field)
}

// validateHTTP checks the settings that only http checks have.
func (c *HealthCheck) validateHTTP(f *fieldErrors, field string) {
	if c.Type != CheckHTTP {
		const message = "is for http checks only"
		f.check(c.Host == "", field+".host", message)
		f.check(len(c.Headers) == 0, field+".headers", message)
		f.check(len(c.Statuses) == 0, field+".statuses", message)
		f.check(!c.HTTPS, field+".https", message)
		return
	}

	f.check(c.Host == "" || checkHostPattern.MatchString(c.Host), field+".host", "must be a host name or address with an optional port, such as example.org")
	f.checkHeaders(field, c.Headers)

	f.check(len(c.Statuses) <= maxCheckStatuses, field+".statuses", "has %d entries, at most %d are allowed", len(c.Statuses), maxCheckStatuses)
	for _, text := range c.Statuses[:min(len(c.Statuses), maxCheckStatuses)] {
		_, _, ok := parseStatusRange(text)
		f.check(ok, field+".statuses", "has %.16q; use a status from 200 to 599, or a range such as 200-299", text)
	}
}

var (
	checkHostPattern  = newLazyPattern(`^([A-Za-z0-9_.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(:[0-9]{1,5})?$`)
	headerNamePattern = regexp.MustCompile("^[A-Za-z0-9!#$%&'*+.^_`|~-]+$")
)

// connectionHeaders describe a connection or the framing of a body, so only the HTTP client may set them.
var connectionHeaders = []string{"connection", "content-length", "expect", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade"}

// checkHeaders validates the headers of a health check. Values are often credentials, so no message quotes
// one, nor an invalid name, which may be a whole header line.
func (f *fieldErrors) checkHeaders(check string, headers map[string]string) {
	field, useHost := check+".headers", "cannot be set here; use "+check+".host"
	if check == "healthCheck" {
		useHost = "cannot be set here; use healthCheck.host (--check-host)"
	}

	if len(headers) > maxCheckHeaders {
		f.add(field, "has %d entries, at most %d are allowed", len(headers), maxCheckHeaders)
		return
	}

	spellings := map[string]string{}
	for _, name := range sortedKeys(headers) {
		if len(name) > maxCheckHeaderName || !headerNamePattern.MatchString(name) {
			f.add(field, "has an invalid name; use one such as X-Token, of at most %d bytes", maxCheckHeaderName)
			continue
		}

		entry, lower := field+"."+name, strings.ToLower(name)
		f.check(lower != "host", entry, "%s", useHost)
		f.check(!slices.Contains(connectionHeaders, lower), entry, "cannot be set, because it controls the connection")
		f.check(spellings[lower] == "", entry, "is the same header as %s; use one spelling", spellings[lower])
		spellings[lower] = name

		value := headers[name]
		f.check(len(value) <= maxArg && !strings.ContainsFunc(value, isHeaderControl), entry, "must be at most %d bytes, without line breaks or other control characters", maxArg)
	}
}

// isHeaderControl reports whether a character is forbidden in the value of an HTTP header.
func isHeaderControl(r rune) bool { return (r < ' ' && r != '\t') || r == 0x7f }
