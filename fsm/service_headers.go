package fsm

import (
	"regexp"
	"slices"
	"strings"
)

// This file checks the settings of a service that shape requests and responses. Those that grant access are in
// service_access.go.

const (
	maxResponseHeaders     = 32
	maxResponseHeaderBytes = 16 << 10 // of all names and values
	maxAssetPaths          = 16

	needsHTTP = "needs HTTP; a tcp listener passes bytes through"
)

var (
	responseHeaderName  = newLazyPattern(`^[A-Za-z0-9!#$%&'*+^_|~-]{1,128}$`)
	responseHeaderValue = regexp.MustCompile(`^([!-~]([ -~]*[!-~])?)?$`)
)

// reservedResponseHeaders describe the connection, or one response's body or client. A fixed value would corrupt
// responses, or caches.
var reservedResponseHeaders = []string{
	"connection", "content-encoding", "content-length", "content-range", "keep-alive", "proxy-connection", "sec-websocket-accept",
	"sec-websocket-extensions", "sec-websocket-protocol", "set-cookie", "te", "trailer", "transfer-encoding", "upgrade", "vary",
}

// LogsRequests reports whether the nodes keep an access log of the service, once the cluster has [LevelSafeguards].
func (s *Service) LogsRequests() bool {
	return s != nil && !s.hasTCP() && (s.AccessLog == nil || *s.AccessLog)
}

func (s *Service) validateSite(f *fieldErrors) {
	isHost := slices.Contains(s.Hosts, s.CanonicalHost) && !strings.HasPrefix(s.CanonicalHost, "*.")
	f.check(s.CanonicalHost == "" || isHost, "service.canonicalHost", "must be one of the service's hosts, and not a wildcard")
	f.check(!s.StripPathPrefix || len(s.PathPrefix) > len("/"), "service.stripPathPrefix", "needs a path prefix, such as /shop")
	s.validateResponseHeaders(f)
	s.validateAssetPaths(f)

	if s.hasTCP() {
		f.check(len(s.ResponseHeaders) == 0, "service.responseHeaders", needsHTTP)
		f.check(!s.Compress, "service.compress", needsHTTP)
		f.check(len(s.AssetPaths) == 0, "service.assetPaths", needsHTTP)
	}
}

func (s *Service) validateResponseHeaders(f *fieldErrors) {
	const field = "service.responseHeaders"
	if len(s.ResponseHeaders) > maxResponseHeaders {
		f.add(field, "has %d entries, at most %d are allowed", len(s.ResponseHeaders), maxResponseHeaders)
		return
	}

	size, seen := 0, map[string]bool{}
	for _, name := range sortedKeys(s.ResponseHeaders) {
		value, lower := s.ResponseHeaders[name], strings.ToLower(name)
		switch {
		case !responseHeaderName.MatchString(name):
			f.add(field, "has %.64q, which is not a header name", name)
		case slices.Contains(reservedResponseHeaders, lower):
			f.add(field, "has %s, which only the instance and the proxy can set", name)
		case seen[lower]:
			f.add(field, "names %s twice, in different case", name)
		case !responseHeaderValue.MatchString(value):
			f.add(field+"."+name, "must be one line of ASCII text, without spaces around it")
		}
		seen[lower] = true
		size += len(name) + len(value)
	}
	f.check(size <= maxResponseHeaderBytes, field, "has %d bytes, at most %d are allowed", size, maxResponseHeaderBytes)
}

func (s *Service) validateAssetPaths(f *fieldErrors) {
	const field = "service.assetPaths"
	if len(s.AssetPaths) > maxAssetPaths {
		f.add(field, "has %d entries, at most %d are allowed", len(s.AssetPaths), maxAssetPaths)
		return
	}

	prefix := strings.TrimSuffix(s.PathPrefix, "/")
	for _, path := range s.AssetPaths {
		switch {
		case len(path) > maxPathPrefix || !pathPattern.MatchString(path) || strings.Contains(path, "*"):
			f.add(field, "has %.64q, which is not a path prefix in ASCII such as /assets; patterns are not supported", path)
		case !strings.HasPrefix(path+"/", prefix+"/"):
			f.add(field, "has %.64q, which is outside the pathPrefix %s; write the path as clients request it", path, prefix)
		}
	}
}
