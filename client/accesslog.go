package client

import (
	"context"
	"strconv"
	"time"
)

// AccessRecord is one request to a service. It has no query string, cookie or password.
type AccessRecord struct {
	// Time is when the response ended, by the cluster's clock. No two records of a node and group have the same.
	Time time.Time `json:"time"`
	// Node is the node whose proxy received the request.
	Node string `json:"node"`
	// Client is the client's address; behind a trusted proxy, the one that it has forwarded.
	Client string `json:"client"`
	// User is the user whom basic authentication has admitted.
	User   string `json:"user,omitempty"`
	Method string `json:"method"` // Method is the HTTP method.
	Host   string `json:"host"`   // Host is the host that the request named.
	// Path is the path as the client sent it, cut to 1024 bytes.
	Path string `json:"path"`
	// Status is that of the response; 0 if the client left before it began.
	Status int `json:"status"`
	// Bytes is the size of the body that the instance sent, before the proxy compressed it.
	Bytes int64 `json:"bytes"`
	// DurationMs is the time from the request's headers to the end of the response.
	DurationMs float64 `json:"durationMs"`
	// Instance is the ID of the instance that was asked last; omitted if none was.
	Instance string `json:"instance,omitempty"`
	// Shard is the shard of the request's key, if the service routes by shard.
	Shard *int `json:"shard,omitempty"`
	// TraceID is the ID of the trace in the request's traceparent header; omitted unless that is valid.
	TraceID string `json:"traceId,omitempty"`
	// TurnID is the id that the program of a durable key gets in the request's turn; omitted for other requests.
	TurnID string `json:"turnId,omitempty"`
	// Reason says why the proxy responded itself, or why the response broke off.
	Reason string `json:"reason,omitempty"`
	// UserAgent is cut to 256 bytes.
	UserAgent string `json:"userAgent,omitempty"`
	// Skipped is the number of requests that the node could not record since its previous record, because they came too
	// fast or its disk was full.
	Skipped int64 `json:"skipped,omitempty"`
}

// AccessLogQuery selects records of an access log. The zero value selects all.
type AccessLogQuery struct {
	// Since is the time of the oldest record to return, and Until the first time that is too new.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Status is a status such as "404", or a class such as "5xx".
	Status string `json:"status,omitempty"`
	// Client is an address, or a range in CIDR notation.
	Client string `json:"client,omitempty"`
	// Path is what the path begins with.
	Path string `json:"path,omitempty"`
	// TraceID is the ID of a trace: 32 hexadecimal digits, in lower case.
	TraceID string `json:"traceId,omitempty"`
	// Limit is the maximum number of records; 100 when it is 0.
	Limit int `json:"limit,omitempty"`
}

// AccessLog is a page of the requests that all nodes have received for a service.
type AccessLog struct {
	// Items are the records, newest first.
	Items []AccessRecord `json:"items"`
	// Missing lists the nodes that did not respond. Items lacks their requests.
	Missing []string `json:"missing,omitempty"`
	// Next is the cursor of the next page; empty on the last one.
	Next string `json:"next,omitempty"`
}

// ListAccessLog lists the requests to a group's service, newest first. It needs the same right as [Client.InstanceLogs].
func (c *Client) ListAccessLog(ctx context.Context, group string, q AccessLogQuery, opts ...Option) (*AccessLog, error) {
	filters := []Option{WithFilter("status", q.Status), WithFilter("client", q.Client), WithFilter("path", q.Path), WithFilter("trace", q.TraceID)}
	for name, at := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !at.IsZero() {
			filters = append(filters, WithFilter(name, strconv.FormatInt(at.UnixMilli(), 10)))
		}
	}
	if q.Limit != 0 {
		filters = append(filters, WithLimit(q.Limit))
	}
	return c.get[AccessLog](ctx, path("groups", group, "access-log"), append(filters, opts...))
}
