package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// InvitationRequest holds the parameters of a new invitation.
type InvitationRequest struct {
	// Uses is how many machines may join with the invitation; 1 by default.
	Uses int `json:"uses,omitempty"`
	// TTL is how long the invitation is valid; 1h by default.
	TTL fsm.Duration `json:"ttl,omitempty"`
}

// NewInvitation is a new invitation with its secret, which cannot be retrieved again.
type NewInvitation struct {
	// ID is the name by which the invitation can be revoked.
	ID string `json:"id"`
	// Join is the value of --join for `paceline agent` on the other machine.
	Join string `json:"join"`
	// Command is a shell command that starts a node with this invitation and the responding node's settings.
	Command string `json:"command,omitempty"`
	// ExpiresAt is when the invitation expires.
	ExpiresAt time.Time `json:"expiresAt"`
}

// CreateInvitation lets further machines join the cluster.
func (c *Client) CreateInvitation(ctx context.Context, req InvitationRequest, opts ...Option) (*NewInvitation, error) {
	return c.exchange[NewInvitation](ctx, http.MethodPost, path("invitations"), req, opts)
}

// ListInvitations lists a page of the open invitations.
func (c *Client) ListInvitations(ctx context.Context, opts ...Option) (*List[fsm.Invitation], error) {
	return c.get[List[fsm.Invitation]](ctx, path("invitations"), opts)
}

// DeleteInvitation revokes an invitation.
func (c *Client) DeleteInvitation(ctx context.Context, id string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("invitations", id), nil, opts)
}
