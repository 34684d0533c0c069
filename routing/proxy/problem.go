package proxy

import (
	"encoding/json"
	"net/http"
	"strconv"
	"time"
)

// problem is an answer of the proxy itself: a problem document, as those of the API are (RFC 9457),
// or a page for a browser.
type problem struct {
	status     int
	code       string
	message    string
	retryAfter time.Duration // 0 for none
	close      bool
	cause      Cause // of a status of class 5xx

	// text, if any, is the whole body, in plain text.
	text     string
	location string // of a redirect

	page string // the service's own HTML; empty for the built-in page
}

// render returns the body, and passes the header fields to set. A browser gets an error as a page.
func (a *problem) render(isBrowser bool, set func(name, value string)) []byte {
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
