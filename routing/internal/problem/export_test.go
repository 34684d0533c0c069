package problem

import "net/http"

// PageOf returns what a browser gets for an error with a message, from a service with a page of its own or without.
func PageOf(message, page string) string {
	a := Response{Status: http.StatusBadGateway, Message: message, Page: page}
	return string(a.html())
}
