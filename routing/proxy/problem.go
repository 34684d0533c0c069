package proxy

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

// problem is an answer of the proxy itself: a problem document, as those of the API are (RFC 9457),
// or a page for a browser.
type problem struct {
	status     int
	code       string
	message    string
	retryAfter time.Duration // 0 for none
	close      bool
	cause      failureCause // of a status of class 5xx

	// text, if any, is the whole body, in plain text.
	text     string
	location string        // of a redirect
	maxAge   time.Duration // for which a browser may remember it; 0 for no limit

	asksForPassword bool
	headers         []http1.Field // of the service; the problem's own come first

	page string // the service's own HTML; empty for the built-in page
}

// render returns the body, and passes the header fields to set. A browser gets an error as a page.
func (a *problem) render(isBrowser bool, set func(name, value string)) []byte {
	if a.headers == nil {
		return a.renderOwn(isBrowser, set)
	}

	var own []string
	body := a.renderOwn(isBrowser, func(name, value string) {
		own = append(own, name)
		set(name, value)
	})
	for _, f := range a.headers {
		if len(f.Value) > 0 && !slices.ContainsFunc(own, func(name string) bool { return http1.EqualName(f.Name, name) }) {
			set(string(f.Name), string(f.Value))
		}
	}
	return body
}

// renderOwn is render without the service's headers.
func (a *problem) renderOwn(isBrowser bool, set func(name, value string)) []byte {
	isError := a.status >= http.StatusBadRequest

	var body []byte
	if isError && isBrowser {
		body = a.html()
		set("Content-Type", "text/html; charset=utf-8")
	} else {
		body = a.body()
		set("Content-Type", a.contentType())
	}
	set("Content-Length", strconv.Itoa(len(body)))

	if a.retryAfter > 0 {
		set("Retry-After", a.retryAfterSeconds())
	}
	if a.location != "" {
		set("Location", a.location)
	}
	if a.maxAge > 0 {
		set("Cache-Control", "max-age="+strconv.Itoa(int(a.maxAge.Seconds())))
	}
	if a.asksForPassword {
		set("WWW-Authenticate", `Basic realm="Restricted", charset="UTF-8"`)
	}
	if isError {
		set("Vary", "Accept")
		set("Cache-Control", "no-store")
	}
	if isError && isBrowser && a.page == "" {
		set("Content-Security-Policy", builtInPolicy)
	}
	return body
}

// contentType is that of body.
func (a *problem) contentType() string {
	if a.text != "" {
		return "text/plain; charset=utf-8"
	}
	return "application/problem+json"
}

func (a *problem) body() []byte {
	if a.text != "" {
		return []byte(a.text)
	}
	// A struct of strings and a number always encodes.
	b, _ := json.Marshal(struct {
		Title  string `json:"title"`
		Status int    `json:"status"`
		Detail string `json:"detail"`
		Code   string `json:"code"`
	}{http.StatusText(a.status), a.status, a.message, a.code})
	return append(b, '\n')
}

// retryAfterSeconds is the whole number of seconds for a Retry-After field.
func (a *problem) retryAfterSeconds() string {
	return strconv.Itoa(int((a.retryAfter + time.Second - 1) / time.Second))
}
