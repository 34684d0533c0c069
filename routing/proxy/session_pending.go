package proxy

import (
	"bytes"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// A request without the session cookie does not prove that the browser has none: caches remove cookies from requests for
// assets, and browsers withhold them from other sites and paths. The session that such a request starts must not replace
// the visitor's. So it gets no cookie, or the pending cookie: one with another name and the same attributes, which the
// browser therefore sends exactly when it would send the real one. The next request that has it settles the question.
//
//	pending cookie ──► with the cookie of a living session ──► deleted
//	                     └─ without ──► becomes the session cookie, and is deleted

const (
	// pendingSuffix makes the name of the pending cookie from that of the session's.
	pendingSuffix = ".new"
	// pendingLife is the longest time for which a browser keeps the pending cookie.
	pendingLife = time.Hour
)

// cookieOffer is the cookie that a new session gets.
type cookieOffer int

const (
	offerReal    cookieOffer = iota
	offerPending             // the browser may have the real one
	offerNone                // the same, and a later request can start the session
	offerShared              // none either, and the response stays fit for shared caches
)

// offerFor decides which cookie the response to the first request of a session carries.
func offerFor(req *http1.Request, resp *http1.Response, c *cookieSpec) cookieOffer {
	isWanted := header.IsForSharedCaches(req, resp)
	if isWanted && header.IsAsset(req, resp) {
		return offerShared
	}

	if isSubresource(req) {
		// Any site can name a page as its image, and that must not make the page cacheable.
		isFile := isWanted || header.IsAsset(req, resp) || resp.Status >= http.StatusBadRequest
		if isFile && !header.IsPersonal(req, resp) {
			return offerShared
		}
		return offerPending
	}
	return offerForPage(req, c)
}

// offerForPage is offerFor for a request that is no subresource. Its response does not matter.
func offerForPage(req *http1.Request, c *cookieSpec) cookieOffer {
	// A POST is often redirected, and the GET that follows must not overwrite the POST's pending cookie.
	isStrict, isSafe := c.sameSite == "Strict", isSafeMethod(req)
	isStrictLink := isStrict && string(http1.Lookup(req.Fields, "Sec-Fetch-Site")) == "cross-site"
	if isSafe && (isStrictLink || c.isBarePrefix(req.Path)) {
		return offerNone
	}

	isSameSiteOnly := isStrict || (c.sameSite == "Lax" && !isSafe)
	if (isSameSiteOnly && mayBeCrossSite(req)) || !c.covers(req.Path) {
		return offerPending
	}
	return offerReal
}

// isThrowaway reports whether a new session will probably get no cookie, and so end with its first request.
func isThrowaway(req *http1.Request, c *cookieSpec) bool {
	return isSubresource(req) || offerForPage(req, c) == offerNone
}

// subresources are the values of Sec-Fetch-Dest for the files that a page loads.
var subresources = []string{
	"image", "script", "style", "font", "audio", "video", "track", "manifest", "json", "text", "xslt",
	"worker", "sharedworker", "serviceworker", "audioworklet", "paintworklet",
}

// isSubresource reports whether a browser says that it loads a file for a page. It says nothing over plain HTTP.
func isSubresource(req *http1.Request) bool {
	return slices.Contains(subresources, string(http1.Lookup(req.Fields, "Sec-Fetch-Dest")))
}

func isSafeMethod(req *http1.Request) bool {
	switch string(req.Method) {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}

// mayBeCrossSite reports whether another site may have caused a request. Without Sec-Fetch-Site, any other origin
// counts: a wrong guess only delays the real cookie by one request.
func mayBeCrossSite(req *http1.Request) bool {
	if site := http1.Lookup(req.Fields, "Sec-Fetch-Site"); site != nil {
		return string(site) == "cross-site"
	}

	source := http1.Lookup(req.Fields, "Origin")
	if source == nil {
		source = http1.Lookup(req.Fields, "Referer")
	}
	_, rest, _ := bytes.Cut(source, []byte("://"))
	host, _, _ := bytes.Cut(rest, []byte("/"))
	return source != nil && !bytes.EqualFold(host, req.Host)
}

// adoptPending continues the session of a pending cookie, and reports whether it did. The request has no other living session.
func (s *sessionState) adoptPending(cookie []byte) bool {
	if cookie == nil {
		return false
	}

	if s.k.t.spec.Stickiness.Strategy != fsm.StickyTable {
		s.id, s.stamp, s.seal = string(cookie), stamp{}, true
		return s.checkID()
	}

	if s.expired != nil && !s.k.p.cfg.Cluster.Confirmed() { // that session may be alive, which assign finds out
		return false
	}
	t, err := s.k.p.sessionKeys().Open(s.k.t.group, cookie, s.k.p.unix())
	if err != nil {
		return false
	}
	s.accept(&t)
	s.seal = true
	return true
}
