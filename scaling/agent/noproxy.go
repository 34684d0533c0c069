package agent

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// withoutProxyForKeys exempts the address of durable keys from the HTTP proxy of an instance whose environment is complete.
// That proxy would get the instance's token, and cannot reach the address. Users cannot exempt it: it differs by node.
func (w *worker) withoutProxyForKeys(s driver.Spec) driver.Spec {
	storage, err := url.Parse(w.linkVariables[durablekeys.StateVariable])
	if err != nil || storage.Host == "" || !setsHTTPProxy(s.Environment) {
		return s
	}

	given, expanded := s.Environment, s.Expand
	s.Environment, s.Expand = maps.Clone(given), slices.Clone(expanded)

	// Clients differ in which spelling they prefer, so a new one must not hide the entries of the other.
	for _, spellings := range [][2]string{{"NO_PROXY", "no_proxy"}, {"no_proxy", "NO_PROXY"}} {
		name, source := spellings[0], spellings[0]
		if given[name] == "" {
			source = spellings[1]
		}

		s.Environment[name] = withExemption(given[source], storage.Hostname())
		if slices.Contains(expanded, source) && !slices.Contains(expanded, name) {
			s.Expand = append(s.Expand, name)
		}
	}
	return s
}

// setsHTTPProxy reports whether an environment has a proxy that clients use for http URLs.
func setsHTTPProxy(environment map[string]string) bool {
	for name, value := range environment {
		if value != "" && (strings.EqualFold(name, "http_proxy") || strings.EqualFold(name, "all_proxy")) {
			return true
		}
	}
	return false
}

// withExemption adds a host to the list of a NO_PROXY variable.
func withExemption(list, host string) string {
	switch strings.TrimSpace(list) {
	case "":
		return host
	case "*": // curl and Python know the wildcard only by itself
		return list
	}
	return list + "," + host
}
