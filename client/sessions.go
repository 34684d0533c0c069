package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm/affinity"
)

// SessionRoute is the instance that serves a session.
type SessionRoute struct {
	Group   string `json:"group"`
	Session string `json:"session"`
	// Key is the session's key in the replicated state, in hexadecimal.
	Key string `json:"key"`
	// Strategy is the session affinity strategy of the group's service. Only sticky sessions are stored; others may
	// get a different instance on the next request.
	Strategy    string `json:"strategy"`
	Instance    string `json:"instance"`
	Incarnation int    `json:"incarnation"`
	Node        string `json:"node"`
	Zone        string `json:"zone,omitempty"`
	// Address is host:port.
	Address string `json:"address"`
	// Epoch is the number of times a sticky session has moved.
	Epoch uint32 `json:"epoch"`
	// Created and Moved report whether this request assigned or moved the session.
	Created bool `json:"created"`
	Moved   bool `json:"moved"`
}

// Session is a sticky session and its assigned instance.
type Session struct {
	Group   string `json:"group"`
	Session string `json:"session"`
	// Key is the hash that identifies the session.
	Key string `json:"key"`
	affinity.SessionView
	Node string `json:"node,omitempty"`
	Zone string `json:"zone,omitempty"`
	// Address is the instance's host:port; empty if the instance has turns or has terminated.
	Address string `json:"address,omitempty"`
}

// SessionStats reports the number and distribution of a group's sessions.
type SessionStats struct {
	// Strategy is the session affinity strategy of the group's service; empty if there is no service.
	Strategy string `json:"strategy"`
	affinity.SessionStats
	// DataEntries and DataBytes are what the data of sessions uses of the quota.
	DataEntries int `json:"dataEntries"`
	DataBytes   int `json:"dataBytes"`
}

// SessionDataInfo describes the data of a sticky or shared session.
type SessionDataInfo struct {
	Group   string `json:"group"`
	Session string `json:"session"`
	// Bytes is the length of the data.
	Bytes int `json:"bytes"`
	// ContentType is the media type that the writer specified.
	ContentType string `json:"contentType,omitempty"`
	// ExpiresAt is when the data expires.
	ExpiresAt time.Time `json:"expiresAt"`
	UpdatedAt time.Time `json:"updatedAt"`
	Revision  uint64    `json:"revision"`
	// Renews is true if using the session postpones ExpiresAt: the data was written without a TTL of its own.
	Renews bool `json:"renews,omitempty"`
}

// SessionData is the data of a sticky or shared session.
type SessionData struct {
	Data        []byte
	ContentType string
	ExpiresAt   time.Time
	Revision    uint64
}

// RouteSession tells which instance serves a session, and places one that is
// new. Sending it again changes nothing.
func (c *Client) RouteSession(ctx context.Context, group, session string, opts ...Option) (*SessionRoute, error) {
	return c.exchange[SessionRoute](ctx, http.MethodPost, path("groups", group, "sessions", session, "route"), nil, opts)
}

// GetSession reads where a sticky session lives.
func (c *Client) GetSession(ctx context.Context, group, session string, opts ...Option) (*Session, error) {
	return c.get[Session](ctx, path("groups", group, "sessions", session), opts)
}

// DeleteSession forgets a sticky session.
func (c *Client) DeleteSession(ctx context.Context, group, session string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("groups", group, "sessions", session), nil, opts)
}

// SessionStats counts a group's sessions.
func (c *Client) SessionStats(ctx context.Context, group string, opts ...Option) (*SessionStats, error) {
	return c.get[SessionStats](ctx, path("groups", group, "sessions"), opts)
}

// GetSessionData reads the data of a sticky or shared session. The read is [Strong] unless it has [WithConsistency] or
// [WithMaxStale].
func (c *Client) GetSessionData(ctx context.Context, group, session string, opts ...Option) (*SessionData, error) {
	resp, data, err := c.fetch(ctx, newRequest(http.MethodGet, path("groups", group, "sessions", session, "data"), opts))
	if err != nil {
		return nil, err
	}
	d := &SessionData{Data: data, ContentType: resp.Header.Get("Content-Type"), Revision: metaOf(resp).Revision}
	d.ExpiresAt, _ = time.Parse(time.RFC3339Nano, resp.Header.Get(HeaderExpiresAt))
	return d, nil
}

// PutSessionData writes the data of a sticky or shared session, of any type. It is kept
// for ttl, or as long as the session is used when ttl is 0.
func (c *Client) PutSessionData(ctx context.Context, group, session string, data []byte, contentType string, ttl time.Duration, opts ...Option) (*SessionDataInfo, error) {
	opts = append([]Option{header("Content-Type", contentType)}, opts...)
	if ttl != 0 {
		opts = append(opts, query("ttl", ttl.String()))
	}
	return c.exchange[SessionDataInfo](ctx, http.MethodPut, path("groups", group, "sessions", session, "data"), nil, append(opts, withBody(data)))
}

// DeleteSessionData removes the data of a sticky or shared session.
func (c *Client) DeleteSessionData(ctx context.Context, group, session string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("groups", group, "sessions", session, "data"), nil, opts)
}
