package cluster

import (
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// errStalled is the answer of a leader whose disk has stalled.
var errStalled = errors.New("this node's disk has stalled, so it cannot act as leader")

// errAheadOfLog is why a copied state is not saved as a snapshot.
var errAheadOfLog = errors.New("the state is a copy of the leader's, and ahead of this node's log")

// errNotInRaft is the response to a Raft message of a node that has withdrawn.
var errNotInRaft = errors.New("the node has withdrawn from Raft because of its disk")

// errMalformed is the error for a message of another node that cannot be decoded.
var errMalformed = errors.New("malformed message")

func errStopped() error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the node is shutting down").WithHint("send the request to another node")
}

const quorumHint = "a majority of the voters must be up and able to reach each other; check `paceline cluster status`, then retry"

func errNoLeader(waited time.Duration) error {
	return fsm.Errorf(fsm.NoLeader, "", "", "the cluster had no leader for %s; the write was not applied", waited.Round(time.Millisecond)).
		WithHint(quorumHint)
}

func errLeaderless() error {
	return fsm.Errorf(fsm.NoLeader, "", "", "the cluster has no leader known to this node").WithHint(quorumHint)
}

func errUnconfirmed() error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the node is not ready: no leader has confirmed its state since it started").WithHint(quorumHint)
}

func errOverloaded(waited time.Duration) error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the node could not send the write within %s; it was not applied", waited.Round(time.Millisecond)).
		WithHint("the cluster is overloaded; retry later")
}

func errUnknownOutcome() error {
	return fsm.Errorf(fsm.UnknownOutcome, "", "", "the write may or may not have been applied: the leader was lost while it was in flight").
		WithHint("check the current state, or retry with the same Idempotency-Key, which applies the write at most once")
}

func errQueueFull() error {
	return fsm.Errorf(fsm.Exhausted, "", "", "the node has too many pending writes").
		WithHint("retry later, or send fewer concurrent writes")
}

// isTold reports whether an error is one for users, as opposed to one of the network.
func isTold(err error) bool {
	_, is := errors.AsType[*fsm.Error](err)
	return is
}
