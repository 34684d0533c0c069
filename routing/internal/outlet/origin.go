package outlet

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/routing/http1"
)

// CheckOrigin reports whether a request may open a listener. Browsers send cookies with such requests, and apply no CORS to a
// WebSocket. So a page must have the service's own origin, or one that is listed. share is the response's
// Access-Control-Allow-Origin; "" for none.
func CheckOrigin(req *http1.Request, isSecure bool, listed []string) (share string, isAllowed bool) {
	origin := strings.ToLower(string(http1.Lookup(req.Fields, "Origin")))
	switch {
	case origin != "" && slices.Contains(listed, origin):
		return origin, true
	case slices.Contains(listed, "*"):
		return "*", true
	}

	// Only secure contexts get this field. A fetch in the mode no-cors has it, and no Origin.
	if site := http1.Lookup(req.Fields, "Sec-Fetch-Site"); site != nil {
		return "", string(site) == "same-origin" || (string(site) == "none" && origin == "")
	}

	page := origin
	if page == "" {
		page = strings.ToLower(string(http1.Lookup(req.Fields, "Referer")))
	}
	scheme, rest, _ := strings.Cut(page, "://")
	host, _, _ := strings.Cut(rest, "/")
	isOwnScheme := scheme == "https" || (scheme == "http" && !isSecure) // a balancer that is not trusted may end TLS
	return "", page == "" || (isOwnScheme && withoutDefaultPort(host, scheme) == withoutDefaultPort(strings.ToLower(string(req.Host)), scheme))
}

func withoutDefaultPort(host, scheme string) string {
	if scheme == "https" {
		return strings.TrimSuffix(host, ":443")
	}
	return strings.TrimSuffix(host, ":80")
}
