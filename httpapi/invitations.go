package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Inviter makes invitations to the cluster.
type Inviter interface {
	// Invite returns what a machine needs to join, which is kept nowhere.
	Invite(ctx context.Context, uses int, ttl time.Duration) (client.NewInvitation, error)
	// Uninvite revokes an invitation.
	Uninvite(ctx context.Context, id string) error
	// ResetAccess replaces or revokes all that lets somebody in.
	ResetAccess(ctx context.Context) error
}

func invitationRoutes() []*route {
	const tag, one = "nodes", "/v1/invitations/{invitation}"
	return []*route{
		{id: "create-invitation", method: http.MethodPost, path: "/v1/invitations", tag: tag, summary: "Create an invitation for new nodes to join the cluster",
			access: Admin, write: true, body: client.InvitationRequest{}, bodyOptional: true, answer: client.NewInvitation{}, status: http.StatusCreated, handle: createInvitation},
		{id: "list-invitations", method: http.MethodGet, path: "/v1/invitations", tag: tag, summary: "List open invitations and the nodes that used them",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Invitation]{}, handle: listInvitations},
		{id: "delete-invitation", method: http.MethodDelete, path: one, tag: tag, summary: "Revoke an invitation; nodes that already joined are not affected",
			access: Admin, write: true, status: http.StatusNoContent, target: invitationTarget, handle: deleteInvitation},
	}
}

const (
	defaultInvitationUses = 1
	defaultInvitationTTL  = time.Hour
)

func createInvitation(c *call) error {
	var req client.InvitationRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	if c.s.cfg.Inviter == nil {
		return errNoInviter()
	}
	made, err := c.s.cfg.Inviter.Invite(c.ctx, cmp.Or(req.Uses, defaultInvitationUses), cmp.Or(req.TTL.Std(), defaultInvitationTTL))
	if err != nil {
		return err
	}
	return c.json(http.StatusCreated, made)
}

func listInvitations(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	return list(c, p, s.Invitations.From(p.from()), nil, nil)
}

func deleteInvitation(c *call) error {
	if c.s.cfg.Inviter == nil {
		return errNoInviter()
	}
	if err := c.s.cfg.Inviter.Uninvite(c.ctx, c.param("invitation")); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

func errNoInviter() error {
	return fsm.Errorf(fsm.Unavailable, "invitations", "", "cannot be created on this node")
}
