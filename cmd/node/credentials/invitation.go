package credentials

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

// AcceptInvitation has the node taken in by a cluster if one of its --join addresses has
// an invitation before it: plj1-…@10.0.0.1:7701. A node that has joined by it already
// needs only the address.
func AcceptInvitation(ctx context.Context, c *config.Config) error {
	var invited []string
	text := ""
	for i, join := range c.Join {
		if !peer.IsInvitation(join) {
			continue
		}
		invitation, addr, _ := strings.Cut(join, "@")
		if addr == "" {
			return fsm.Errorf(fsm.Invalid, "invitation", "", "has no address: it must end in @HOST:PORT, as printed by `paceline node invite`")
		}
		if _, _, err := net.SplitHostPort(addr); err != nil {
			addr = net.JoinHostPort(addr, strconv.Itoa(config.DefaultPortBase+config.PeerPort))
		}
		c.Join[i], text = addr, invitation
		invited = append(invited, addr)
	}
	if text == "" {
		return nil
	}
	if err := c.Normalise(); err != nil {
		return err
	}
	invitation, err := peer.ParseInvitation(text)
	if err != nil {
		return err
	}
	kept, err := readKeys(c)
	hasRun, _ := cluster.HasRun(config.RaftDir(c.DataDir))
	if err != nil || (kept.Cluster != "" && kept.Invitation == digest([]byte(text))) {
		return err
	}
	if err := saveKeys(c, kept); err != nil { // the same machine may have to ask again
		return err
	}
	own, err := peer.ParseKey(kept.Own)
	if err != nil {
		return err
	}
	id, err := peer.NewInvited(own, invitation)
	if err != nil {
		return err
	}
	joined, err := cluster.Joining{Name: c.Name, Identity: id, HasLog: hasRun, Logger: c.Logger}.Join(ctx, invited)
	if err != nil {
		return err
	}
	kept.Cluster, kept.Revision, kept.Invitation = joined.Secret.Text(), joined.Revision, digest([]byte(text))
	return saveKeys(c, kept)
}

// Inviter creates and revokes invitations for the API.
type Inviter struct {
	Cluster *cluster.Cluster
	Config  *config.Config
}

// Invite implements httpapi.Inviter.
func (i Inviter) Invite(ctx context.Context, uses int, ttl time.Duration) (client.NewInvitation, error) {
	id := strings.ToLower(ulid.Make().String()[18:])
	invitation, err := i.Cluster.Invite(ctx, id, uses, fsm.Duration(ttl))
	if err != nil {
		return client.NewInvitation{}, err
	}
	at, _ := i.Cluster.Addrs()
	join := invitation.Text() + "@" + at
	return client.NewInvitation{ID: id, Join: join, Command: i.Config.JoinCommand(join), ExpiresAt: i.Cluster.Now().Add(ttl)}, nil
}

// ResetAccess implements httpapi.Inviter.
func (i Inviter) ResetAccess(ctx context.Context) error { return i.Cluster.RenewKey(ctx, true) }

// Uninvite implements httpapi.Inviter. The founders' key file is the cluster key until
// that is renewed.
func (i Inviter) Uninvite(ctx context.Context, id string) error {
	if i.Cluster.State().Invitations.Has(id) && id == fsm.KeyFileInvitation {
		if err := i.Cluster.RenewKey(ctx, false); err != nil {
			return err
		}
	}
	_, err := i.Cluster.Propose(ctx, fsm.DeleteInvitation{ID: id})
	return err
}
