package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// TokenRequest holds the parameters of a new token.
type TokenRequest struct {
	// Name identifies the token for listing and revocation.
	Name string `json:"name"`
	// Role is viewer, operator, deployer or admin.
	Role string `json:"role"`
	// Groups are name patterns, such as shop-*, for the groups, templates and keyspaces that the token may modify; all
	// by default.
	Groups []string `json:"groups,omitempty"`
	// Data lists the keyspaces whose data the token may read (orders:r) or read and write (orders:rw).
	Data []string `json:"data,omitempty"`
	// TTL is how long the token is valid. If omitted, it never expires.
	TTL fsm.Duration `json:"ttl,omitempty"`
}

// NewToken is a new token with its secret, which cannot be retrieved again.
type NewToken struct {
	// Token is the bearer token to send with requests.
	Token string `json:"token"`
	// Name identifies the token for listing and revocation.
	Name string `json:"name"`
	// ExpiresAt is when the token expires; omitted if it never does.
	ExpiresAt time.Time `json:"expiresAt,omitzero"`
}

// SignedIn is the response to a browser sign-in.
type SignedIn struct {
	// Session is the value for the Paceline-Session header. It is valid only together with the cookie of the same
	// response.
	Session string `json:"session"`
	// Role is the token's role.
	Role string `json:"role"`
}

// CreateToken makes a token.
func (c *Client) CreateToken(ctx context.Context, req TokenRequest, opts ...Option) (*NewToken, error) {
	return c.exchange[NewToken](ctx, http.MethodPost, path("tokens"), req, opts)
}

// ListTokens lists a page of the tokens.
func (c *Client) ListTokens(ctx context.Context, opts ...Option) (*List[fsm.Token], error) {
	return c.get[List[fsm.Token]](ctx, path("tokens"), opts)
}

// ResetAccess revokes all tokens and invitations, this client's included, and replaces the
// cluster's key and certificate authority.
func (c *Client) ResetAccess(ctx context.Context, opts ...Option) error {
	return c.act(ctx, http.MethodPost, path("cluster", "reset-access"), nil, opts)
}

// DeleteToken revokes a token.
func (c *Client) DeleteToken(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("tokens", name), nil, opts)
}
