package sim

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The bugs that [RunReshards] can plant.
const (
	// BugLateSwitch: a switch that is proposed after its holds have ended claims that they have not.
	BugLateSwitch Bug = "a late switch is forced"
	// BugNoLastPull: targets are sealed without what their sources got just before the hold.
	BugNoLastPull Bug = "the last pull is left out"
	// BugLostDeletions: pulls do not carry deletions.
	BugLostDeletions Bug = "deletions are not copied"
	// BugLostPage: of a source with several pages, only the last one arrives.
	BugLostPage Bug = "a page is not copied"
	// BugNewRevisions: a copied value gets the revision of its place in the new shard.
	BugNewRevisions Bug = "revisions are not copied"
	// BugHighRevisions: copied revisions are above those of later writes.
	BugHighRevisions Bug = "revisions fall after a switch"
	// BugLostExpiry: a copied value never expires.
	BugLostExpiry Bug = "expiry is not copied"
	// BugNoSwitch: no proposal of a switch reaches the log.
	BugNoSwitch Bug = "the switch is dropped"
)

// ReshardBugs lists the bugs that [RunReshards] can plant.
func ReshardBugs() []Bug {
	return []Bug{BugLateSwitch, BugNoLastPull, BugLostDeletions, BugLostPage, BugNewRevisions, BugHighRevisions, BugLostExpiry, BugNoSwitch}
}

// plantInStore returns the cluster as a store sees it, with the planted bug if there is one.
func plantInStore(c store.Cluster, bug Bug) store.Cluster {
	if bug == BugNone {
		return c
	}
	return &buggyReshard{c, bug}
}

// buggyReshard changes what a store sends and receives for a reshard.
type buggyReshard struct {
	store.Cluster
	bug Bug
}

// Propose implements [store.Cluster].
func (b *buggyReshard) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	command, isSwitch := c.(fsm.SwitchLayout)
	switch {
	case isSwitch && b.bug == BugNoSwitch:
		return fsm.Result{}, fsm.Errorf(fsm.UnknownOutcome, "command", "", "planted")
	case isSwitch && b.bug == BugLateSwitch:
		command.Seen = b.State().Revision()
		c = command
	}
	return b.Cluster.Propose(ctx, c)
}

// Call implements [store.Cluster].
func (b *buggyReshard) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	if b.bug == BugNoLastPull && stepOfCall(method, req) == callStepSeal {
		req = withoutEnds(req)
	}
	return b.Cluster.Call(ctx, node, method, req)
}

// withoutEnds returns a request to seal by which no source has any write.
func withoutEnds(req []byte) []byte {
	var q struct {
		Step       string           `json:"step"`
		Keyspace   uint64           `json:"keyspace"`
		Generation uint64           `json:"generation"`
		Ends       map[int]struct{} `json:"ends"`
	}
	_ = json.Unmarshal(req, &q) // stepOfCall has decoded it
	req, _ = json.Marshal(q)
	return req
}

// CallFiles implements [store.Cluster].
func (b *buggyReshard) CallFiles(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	response, err := b.Cluster.CallFiles(ctx, node, method, req)
	if method != callPull || err != nil {
		return response, err
	}

	var forged []byte
	for _, page := range readPages(response) {
		page.Entries = b.forge(page.Page)
		forged = replica.AppendPage(binary.AppendUvarint(forged, page.source), page.Page)
	}
	return forged, nil
}

func (b *buggyReshard) forge(page replica.Page) []*replica.Entry {
	switch {
	case b.bug == BugLostDeletions:
		return slices.DeleteFunc(page.Entries, func(e *replica.Entry) bool { return e.Deleted })
	case b.bug == BugLostPage && page.Behind != "":
		return nil
	}

	for _, e := range page.Entries {
		switch {
		case e.Deleted:
		case b.bug == BugNewRevisions:
			*e = replica.Entry{Key: e.Key, Value: e.Value, At: e.At}
		case b.bug == BugHighRevisions:
			*e = replica.Entry{Key: e.Key, Value: e.Value, At: e.At, Number: e.Revision() | 1<<50}
		case b.bug == BugLostExpiry:
			e.At = 0
		}
	}
	return page.Entries
}
