// Package limits has the limits and timeouts of the HTTP API.
package limits
