// Package problem renders the responses that the proxy makes itself, and names the causes of failed requests.
package problem

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

// Response is a response of the proxy itself. An error is a problem document (RFC 9457) as in the API, or a page for
// a browser. The zero value stands for no response.
type Response struct {
	Status     int
	Code       string
	Message    string
	RetryAfter time.Duration // 0 for none
	Close      bool
	Cause      Cause // of a status of class 5xx

	// Text, if any, is the whole body, in plain text.
	Text     string
	Location string        // of a redirect
	MaxAge   time.Duration // for which a browser may remember it; 0 for no limit

	AsksForPassword  bool
	RefusesWebSocket bool          // it names the version that the proxy speaks (RFC 6455, 4.4)
	Headers          []http1.Field // of the service; the problem's own come first

	Page string // the service's own HTML; empty for the built-in page
}

// Render returns the body, and passes the header fields to set. A browser gets an error as a page.
func (a *Response) Render(isBrowser bool, set func(name, value string)) []byte {
	if a.Headers == nil {
		return a.renderOwn(isBrowser, set)
	}

	var own []string
	body := a.renderOwn(isBrowser, func(name, value string) {
		own = append(own, name)
		set(name, value)
	})
	for _, f := range a.Headers {
		if len(f.Value) > 0 && !slices.ContainsFunc(own, func(name string) bool { return http1.EqualName(f.Name, name) }) {
			set(string(f.Name), string(f.Value))
		}
	}
	return body
}

// renderOwn is render without the service's headers.
func (a *Response) renderOwn(isBrowser bool, set func(name, value string)) []byte {
	isError := a.Status >= http.StatusBadRequest

	var body []byte
	if isError && isBrowser {
		body = a.html()
		set("Content-Type", "text/html; charset=utf-8")
	} else {
		body = a.body()
		set("Content-Type", a.contentType())
	}
	set("Content-Length", strconv.Itoa(len(body)))

	if a.RetryAfter > 0 {
		set("Retry-After", a.retryAfterSeconds())
	}
	if a.Location != "" {
		set("Location", a.Location)
	}
	if a.MaxAge > 0 {
		set("Cache-Control", "max-age="+strconv.Itoa(int(a.MaxAge.Seconds())))
	}
	if a.AsksForPassword {
		set("WWW-Authenticate", `Basic realm="Restricted", charset="UTF-8"`)
	}
	if a.RefusesWebSocket {
		set("Sec-WebSocket-Version", "13")
	}
	if isError {
		set("Vary", "Accept")
		set("Cache-Control", "no-store")
	}
	if isError && isBrowser && a.Page == "" {
		set("Content-Security-Policy", builtInPolicy)
	}
	return body
}

// contentType returns the media type of the result of body.
func (a *Response) contentType() string {
	if a.Text != "" {
		return "text/plain; charset=utf-8"
	}
	return "application/problem+json"
}

func (a *Response) body() []byte {
	if a.Text != "" {
		return []byte(a.Text)
	}
	// A struct of strings and a number always encodes.
	b, _ := json.Marshal(struct {
		Title  string `json:"title"`
		Status int    `json:"status"`
		Detail string `json:"detail"`
		Code   string `json:"code"`
	}{http.StatusText(a.Status), a.Status, a.Message, a.Code})
	return append(b, '\n')
}

// retryAfterSeconds returns the whole number of seconds for a Retry-After field.
func (a *Response) retryAfterSeconds() string {
	return strconv.Itoa(int((a.RetryAfter + time.Second - 1) / time.Second))
}
