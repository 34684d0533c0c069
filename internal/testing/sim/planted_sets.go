package sim

import (
	"context"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
)

// carelessLeader does to a second member of the set what it has done to one.
type carelessLeader struct {
	node.Cluster
	bug Bug
}

// Propose implements [scaling.Cluster].
func (b *carelessLeader) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	res, err := b.Cluster.Propose(ctx, c)
	if err != nil {
		return res, err
	}

	if stop, is := c.(fsm.StopInstances); is && b.bug == BugMembersStopTogether {
		if i, exists := b.State().Instances.Get(stop.Instances[0]); exists && isMember(i.Group) {
			for id := range b.State().InstancesOf(b.otherMember(i.Group).Name) {
				_, _ = b.Cluster.Propose(ctx, fsm.StopInstances{Instances: []string{id}}) // without a term, it takes no turn
			}
		}
	}

	advance, is := c.(fsm.AdvanceRollout)
	if is && b.bug == BugUpdateSpreads && isMember(advance.Group) && advance.State == fsm.RolloutRollingBack {
		next := *b.otherMember(advance.Group)
		next.Version = b.State().LastRollout(advance.Group).To.Version
		_, _ = b.Cluster.Propose(ctx, fsm.PutGroup{Group: next})
	}
	return res, nil
}

func (b *carelessLeader) otherMember(group string) *fsm.Group {
	g, _ := b.State().Groups.Get(group)
	return b.State().OtherMembers(g)[0]
}
