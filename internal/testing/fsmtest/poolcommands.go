package fsmtest

import (
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// clusterKey is the key of a cluster after [Cluster.Secure].
func clusterKey() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)) }

// Secure gives the cluster a key, which the invitations of machines need.
func (c *Cluster) Secure() {
	c.Must(fsm.CloseCluster{Key: clusterKey().Public().(ed25519.PublicKey)})
}

// RequestMachines grows a pool of a secured cluster as the leader does, in its first zone. It returns the new IDs.
func (c *Cluster) RequestMachines(pool string, n int, reasons ...string) (ids []string) {
	s := c.State()
	p, _ := s.NodePools.Get(pool)
	from := len(s.MachinesOf(pool))
	resize := fsm.ResizeNodePool{Pool: pool, Term: Term, Revision: p.Revision, From: from, To: from + n, Reasons: reasons}

	for k := range n {
		id := fmt.Sprintf("%s%0*d", s.MachineIDPrefix(pool), fsm.MachineIDSuffix, from+k+1)
		request := fsm.MachineRequest{Invitation: fsm.CreateInvitation{ID: id, Key: make([]byte, ed25519.PublicKeySize), Uses: 1, TTL: fsm.Duration(time.Hour)}}
		request.Invitation.Signature = ed25519.Sign(clusterKey(), request.Invitation.Signed())
		if len(p.Zones) > 0 {
			request.Zone = p.Zones[0]
		}

		resize.Add = append(resize.Add, request)
		ids = append(ids, id)
	}

	c.Must(resize)
	return ids
}

// FailMachine records that the provider could not create a requested machine.
func (c *Cluster) FailMachine(id, providerError string) {
	c.Must(fsm.AdvancePoolMachine{
		ID: id, Term: Term, From: fsm.PoolMachineRequested, To: fsm.PoolMachineDeleting, Reason: "it could not be created", Error: providerError, Failed: true,
	})
}

// RecordPoolStatus stores a pool's status as the leader does.
func (c *Cluster) RecordPoolStatus(status fsm.RecordNodePoolStatus) {
	p, _ := c.State().NodePools.Get(status.Pool)
	status.Term, status.Revision = Term, p.Revision
	c.Must(status)
}
