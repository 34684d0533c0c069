package problem

import (
	"fmt"
	"html"
	"net/http"
	"strconv"
	"strings"
)

// builtInPage is the page of a service without its own. It loads nothing, because further requests would fail too.
const builtInPage = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>%[1]s</title>
<style>
:root { color-scheme: light dark; font: 1.125rem/1.5 system-ui, sans-serif; }
main { max-width: 32rem; margin: 20vh auto 0; padding: 0 1rem; overflow-wrap: anywhere; }
h1 { font-size: 1.6rem; line-height: 1.2; }
small { opacity: .7; }
</style>
<main>
<h1>%[1]s</h1>
<p>%[2]s</p>
<p><small>Error %[3]d: %[4]s</small></p>
</main>
</html>
`

// builtInPolicy is the Content-Security-Policy of builtInPage.
const builtInPolicy = "default-src 'none'; style-src 'unsafe-inline'"

// CodeMaintenance is the code of the problem document of a service in maintenance.
const CodeMaintenance = "maintenance"

// html returns the page for a browser. A service's own page gets only texts that the request cannot influence.
func (a *Response) html() []byte {
	title, advice := a.forVisitors()
	if a.Page == "" {
		return fmt.Appendf(nil, builtInPage, title, advice, a.Status, html.EscapeString(a.Message))
	}

	placeholders := strings.NewReplacer("{{status}}", strconv.Itoa(a.Status), "{{title}}", title, "{{message}}", advice)
	return []byte(placeholders.Replace(a.Page))
}

// forVisitors returns a title and advice for a site's visitor.
func (a *Response) forVisitors() (title, advice string) {
	if a.Code == CodeMaintenance {
		return "Down for maintenance", "This site is being worked on. Please try again later."
	}

	switch a.Status {
	case http.StatusUnauthorized:
		return "Password required", "Please reload the page, and enter your user name and password."
	case http.StatusForbidden:
		return "Access denied", "This site does not accept requests from your network."
	case http.StatusNotFound:
		return "Not found", "There is nothing at this address."
	case http.StatusRequestTimeout:
		return "Request timed out", "Your request did not arrive in time. Please check your connection and try again."
	case http.StatusRequestEntityTooLarge:
		return "Upload too large", "This site does not accept so much data at once."
	case http.StatusTooManyRequests:
		return "Too many requests", "Please wait a moment and try again."
	case http.StatusRequestHeaderFieldsTooLarge:
		return "Request too large", "Deleting the cookies of this site may help."
	case http.StatusGatewayTimeout:
		return "No response in time", "This site took too long to respond. Please try again in a moment."
	case http.StatusBadGateway, http.StatusServiceUnavailable:
		return "Temporarily unavailable", "This site cannot respond right now. Please try again in a moment."
	}
	return http.StatusText(a.Status), "This site cannot process the request."
}
