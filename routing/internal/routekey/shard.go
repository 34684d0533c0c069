// Package routekey finds the part of a request by which it is routed: the key of its shard, or the input of a hash balancer.
package routekey

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// ShardSource is the part of a request that has its shard key; see [fsm.ShardRoute].
type ShardSource struct {
	kind    string // "path", "header", "query", "cookie", or "" for no key
	name    string
	segment int // of the path, from 1
}

// The text of each error continues "the shard key".
var (
	ErrMissing     = errors.New("is missing")
	errKeyRepeated = errors.New("is given twice, with different values")
	errKeyEncoding = errors.New("has invalid percent-encoding")
	errKeyPath     = errors.New("is ambiguous, because the path has an empty, . or .. segment, or begins with a backslash")
)

// NewShardSource parses a validated setting such as path:2 or header:X-Tenant.
func NewShardSource(text string) ShardSource {
	kind, name, _ := strings.Cut(text, ":")
	segment, _ := strconv.Atoi(name)
	return ShardSource{kind: kind, name: name, segment: segment}
}

// String describes where the key belongs.
func (s ShardSource) String() string {
	switch s.kind {
	case "path":
		return fmt.Sprintf("segment %d of the path", s.segment)
	case "query":
		return "the query parameter " + s.name
	}
	return "the " + s.kind + " " + s.name
}

// header.IsHost reports whether the key is the request's host.
func (s ShardSource) IsHost() bool { return s.kind == "header" && strings.EqualFold(s.name, "Host") }

// Of returns the key of a request. prefix is the number of bytes of its path that the instance does not get.
// A request that an application might read as having another key is refused.
func (s ShardSource) Of(req *http1.Request, prefix int, isTrusted bool) (string, error) {
	var found foundKey
	switch s.kind {
	case "":
		return "", nil
	case "path":
		return pathKey(req.Path[prefix:], s.segment)
	case "query":
		found.addFromQuery(req.Query, s.name)
	case "header":
		if s.IsHost() { // in lower case, without its port
			found.add(routing.HostName(req.Host))
		} else {
			found.addFromHeaders(req, s.name, isTrusted)
		}
	case "cookie":
		found.addFromCookies(req.Fields, s.name)
	}

	if found.err == nil && found.key == "" {
		return "", ErrMissing
	}
	return found.key, found.err
}

// pathKey returns a segment of a path, percent-decoded.
func pathKey(path []byte, segment int) (string, error) {
	isTrimmed := bytes.HasPrefix(path, []byte(`/\`)) // after a stripped prefix, the instance gets no leading backslash
	if isTrimmed || routing.HasDotSegment(path) {
		return "", errKeyPath
	}

	var part []byte
	rest, hasMore := bytes.CutPrefix(path, []byte("/"))
	for range segment {
		if !hasMore || len(rest) == 0 {
			return "", ErrMissing
		}
		part, rest, hasMore = bytes.Cut(rest, []byte("/"))
		if len(part) == 0 {
			return "", errKeyPath
		}
	}

	key, err := url.PathUnescape(string(part))
	if err != nil {
		return "", errKeyEncoding
	}
	return key, nil
}

// foundKey collects the values that a request has for its key.
type foundKey struct {
	key     string
	isFound bool
	err     error
}

func (f *foundKey) add(value string) {
	if f.isFound && value != f.key {
		f.err = errKeyRepeated
	}
	f.key, f.isFound = value, true
}

// addFromQuery decodes names and values as those of a form, in which + is a space.
func (f *foundKey) addFromQuery(query []byte, name string) {
	for pair := range strings.SplitSeq(string(query), "&") {
		rawName, rawValue, _ := strings.Cut(pair, "=")
		if decoded, err := url.QueryUnescape(rawName); err != nil || decoded != name {
			continue
		}

		value, err := url.QueryUnescape(rawValue)
		if err != nil {
			f.err = errKeyEncoding
			return
		}
		f.add(value)
	}
}

// addFromHeaders skips the fields that the instance does not get.
func (f *foundKey) addFromHeaders(req *http1.Request, name string, isTrusted bool) {
	for k := range req.Fields {
		field := &req.Fields[k]
		if !field.Hop && http1.EqualName(field.Name, name) && !header.IsReserved(field.Name, isTrusted) {
			f.add(string(field.Value))
		}
	}

	for k := range req.Fields { // another spelling is no key, but it must not contradict the key
		field := &req.Fields[k]
		if f.isFound && !field.Hop && isSameToCGI(field.Name, name) && string(field.Value) != f.key {
			f.err = errKeyRepeated
		}
	}
}

// isSameToCGI reports whether CGI, WSGI and PHP read two field names as one, because they read "_" as "-".
func isSameToCGI(a []byte, b string) bool {
	return len(a) == len(b) && strings.EqualFold(strings.ReplaceAll(string(a), "_", "-"), strings.ReplaceAll(b, "_", "-"))
}

func (f *foundKey) addFromCookies(fields []http1.Field, name string) {
	for k := range fields {
		if fields[k].Hop || !http1.EqualName(fields[k].Name, "Cookie") {
			continue
		}
		for pair := range bytes.SplitSeq(fields[k].Value, []byte(";")) {
			cookie, value, _ := bytes.Cut(bytes.TrimSpace(pair), []byte("="))
			if string(cookie) == name {
				f.add(string(bytes.Trim(value, `"`)))
			}
		}
	}
}

// DescribeError returns what is wrong with a key, as the end of a sentence.
func DescribeError(err error) string {
	if invalid, ok := errors.AsType[*fsm.Error](err); ok {
		return invalid.Message
	}
	return err.Error()
}

// OfCall returns the key that a call names in Paceline-Shard-Key. It counts only if the call has none in the usual
// place, because a program may pass on the headers of its own request.
func OfCall(req *http1.Request) (string, error) {
	var found foundKey
	for k := range req.Fields {
		if http1.EqualName(req.Fields[k].Name, header.ShardKey) {
			found.add(string(req.Fields[k].Value))
		}
	}

	key, err := url.PathUnescape(found.key)
	switch {
	case found.err != nil:
		return "", found.err
	case err != nil:
		return "", errKeyEncoding
	case key == "" || isCallersKey(req, key):
		return "", ErrMissing
	}
	return key, nil
}

// isCallersKey reports whether a call has a key only because it passes on the headers of the caller's own request.
func isCallersKey(req *http1.Request, key string) bool {
	own, err := durablekeys.ParsePath(string(http1.Lookup(req.Fields, durablekeys.StateHeader)))
	return err == nil && own.Key == key
}
