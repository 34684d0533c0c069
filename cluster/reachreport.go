package cluster

import (
	"context"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// reachReport is a voter's response to [methodReach]. The request is a report too, in which only dials is set: it names
// the nodes to try.
type reachReport struct {
	// reach says whether the voter can call the node that asks.
	reach peer.Reach
	// dials are the named nodes to which the voter has opened a new stream, as an election would. It is empty if the
	// voter cannot take part in one.
	dials []string
	// hasOtherLeader says that the voter knows a leader, which is not the node that asks.
	hasOtherLeader bool
}

// The numbers of a report's fields.
const (
	fieldReach protowire.Number = iota + 1
	fieldDials
	fieldHasOtherLeader
)

func (r reachReport) encode() (b []byte) {
	b = protowire.AppendTag(b, fieldReach, protowire.VarintType)
	b = protowire.AppendVarint(b, uint64(r.reach))
	b = protowire.AppendTag(b, fieldHasOtherLeader, protowire.VarintType)
	b = protowire.AppendVarint(b, protowire.EncodeBool(r.hasOtherLeader))

	for _, name := range r.dials {
		b = protowire.AppendTag(b, fieldDials, protowire.BytesType)
		b = protowire.AppendString(b, name)
	}
	return b
}

// decodeReachReport skips the fields that it does not know.
func decodeReachReport(b []byte) (r reachReport, err error) {
	for len(b) > 0 {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return reachReport{}, errMalformed
		}
		_, _, tagSize := protowire.ConsumeTag(b)
		value := b[tagSize:size]
		b = b[size:]

		switch {
		case number == fieldReach && kind == protowire.VarintType:
			reach, _ := protowire.ConsumeVarint(value)
			r.reach = peer.Reach(reach)
		case number == fieldDials && kind == protowire.BytesType:
			name, _ := protowire.ConsumeString(value)
			r.dials = append(r.dials, name)
		case number == fieldHasOtherLeader && kind == protowire.VarintType:
			flag, _ := protowire.ConsumeVarint(value)
			r.hasOtherLeader = protowire.DecodeBool(flag)
		}
	}
	return r, nil
}

// serveReach checks whether this node can call the node that asks, and dials the voters that the request names.
func (p *peers) serveReach(ctx context.Context, body []byte) ([]byte, error) {
	request, err := decodeReachReport(body)
	if err != nil {
		return nil, err
	}

	asker := peer.CallerFrom(ctx).From
	checked := make(chan peer.Reach, 1)
	if !p.wg.Go(func() { checked <- p.port.CheckReach(ctx, asker) }) {
		return nil, errStopped()
	}

	var report reachReport
	if len(request.dials) > 0 && p.canElect() {
		isUnnamed := func(voter string) bool { return !slices.Contains(request.dials, voter) }
		report.dials = p.dialAll(ctx, slices.DeleteFunc(without(p.raft.servers().voters(), p.cfg.Name), isUnnamed))
	}

	report.reach = <-checked
	leader, _ := p.raft.leader()
	report.hasOtherLeader = leader != "" && leader != asker
	return report.encode(), nil
}

// canElect reports whether this node can vote, and store and apply a new leader's entries.
func (p *peers) canElect() bool {
	if p.cfg.Conditions != nil {
		problem := voterFacts{isAlive: true, conditions: p.cfg.Conditions()}.problem()
		if problem == problemDiskFull || problem == problemDiskStalled {
			return false
		}
	}
	return p.self.role().votes() && !p.raft.status().isWithdrawn() && p.replica.Halted() == nil
}

// dialAll returns the nodes that complete the handshake of a new stream.
func (p *peers) dialAll(ctx context.Context, nodes []string) (dialled []string) {
	for name := range askAll(ctx, &p.wg, nodes, func(node string) string {
		if _, err := p.probe(ctx, p.cfg.Timing.PeerTimeout*3/4, node); err != nil {
			return ""
		}
		return node
	}) {
		if name != "" {
			dialled = append(dialled, name)
		}
	}
	return dialled
}

// reachReports has the reports of the other voters that have responded, by name.
type reachReports map[string]reachReport

// count returns how many voters report a result.
func (all reachReports) count(reach peer.Reach) (n int) {
	for _, r := range all {
		if r.reach == reach {
			n++
		}
	}
	return n
}

func (all reachReports) hasOtherLeader() bool {
	for _, r := range all {
		if r.hasOtherLeader {
			return true
		}
	}
	return false
}

// canLead reports whether a voter and a quorum, which includes it, can dial each other. The node that has asked does not count.
func (all reachReports) canLead(voter string, quorum int) bool {
	votes := 1
	for _, other := range all[voter].dials {
		if slices.Contains(all[other].dials, voter) {
			votes++
		}
	}
	return votes >= quorum
}
