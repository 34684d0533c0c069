package proxy

import (
	"strings"

	"github.com/pacelinehq/paceline/routing/internal/header"
)

// Alarms and calls between keys come from no client. They get the service's host and scheme, because frameworks refuse
// or redirect a request that has others.

// ownHost returns the host of a request that no client has sent: the canonical host, or else the first without a wildcard.
func (t *target) ownHost() string {
	if t.spec.CanonicalHost != "" { // instances get no other from clients
		return t.spec.CanonicalHost
	}

	for _, host := range t.spec.Hosts {
		if !strings.HasPrefix(host, "*.") {
			return host
		}
	}
	return "localhost"
}

// ownScheme returns the scheme of such a request.
func (t *target) ownScheme() string {
	if t.spec.HasHTTPS() {
		return "https"
	}
	return "http"
}

// ownHostFor is ownHost for a request to a key. If the service's keys are hosts, that is the key itself, unless a Host
// field cannot have it.
func (t *target) ownHostFor(key string) string {
	if t.shards.key.IsHost() && isHostName(key) {
		return key
	}
	return t.ownHost()
}

// isHostName reports whether a text has only the characters of a host name.
func isHostName(text string) bool {
	return header.ConsistsOf([]byte(text), "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._")
}
