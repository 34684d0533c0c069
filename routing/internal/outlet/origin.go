package outlet

import (
	"fmt"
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

	page := pageOrigin(req)
	scheme, host, _ := strings.Cut(page, "://")
	isOwnScheme := scheme == "https" || (scheme == "http" && !isSecure) // a balancer that is not trusted may end TLS
	return "", page == "" || (isOwnScheme && withoutDefaultPort(host, scheme) == withoutDefaultPort(strings.ToLower(string(req.Host)), scheme))
}

// OriginRefusal returns the message for a request that [CheckOrigin] has refused.
func OriginRefusal(req *http1.Request, isSecure bool) string {
	const unless = ", unless its --origins lists that origin"
	page := pageOrigin(req)
	if page == "" {
		return "a page of another origin may not listen to this service" + unless
	}

	ownHost, ownScheme := strings.ToLower(string(req.Host)), "http"
	if isSecure {
		ownScheme = "https"
	}
	message := fmt.Sprintf("a page of origin %.100s may not listen to this service at %s://%.100s%s", page, ownScheme, ownHost, unless)

	_, host, _ := strings.Cut(page, "://")
	isByHost := http1.Lookup(req.Fields, "Sec-Fetch-Site") == nil
	if isByHost && strings.HasPrefix(host, ownHost+":") {
		message += "; a proxy in front must pass the Host header with its port"
	}
	return message
}

// pageOrigin returns the origin of the page that has made a request, or "".
func pageOrigin(req *http1.Request) string {
	page := http1.Lookup(req.Fields, "Origin")
	if len(page) == 0 {
		page = http1.Lookup(req.Fields, "Referer")
	}

	scheme, rest, isURL := strings.Cut(strings.ToLower(string(page)), "://")
	if !isURL {
		return scheme // such as "null"
	}
	host, _, _ := strings.Cut(rest, "/")
	return scheme + "://" + host
}

func withoutDefaultPort(host, scheme string) string {
	if scheme == "https" {
		return strings.TrimSuffix(host, ":443")
	}
	return strings.TrimSuffix(host, ":80")
}
