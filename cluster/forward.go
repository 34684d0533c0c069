package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// The methods of the peer port that this package answers itself.
const (
	methodPropose   = "raft.propose"
	methodReadIndex = "raft.readIndex"
	methodCommitted = "raft.committed"
	methodApplied   = "raft.applied"
	methodTerm      = "raft.term"
	methodStatus    = "raft.status"
	methodDigest    = "raft.digest"
	methodAdmit     = "raft.admit"
	methodLeave     = "raft.leave"
	methodRemove    = "raft.remove"
	methodRenew     = "raft.renew"
	methodReset     = "raft.reset"
	methodTransfer  = "raft.transfer"
	methodRemoved   = "raft.removed"
	methodBye       = "gossip.bye"
	methodPrepare   = "boot.prepare"
	methodBootstrap = "boot.found"
)

// batchReply is the leader's reply to a batch that it has committed. The
// accepting node takes the results from its own Apply. It uses Errs only when a
// snapshot covers the entry, so that it never applies it.
type batchReply struct {
	Index     uint64
	Term      uint64
	Duplicate bool
	Errs      map[int]*fsm.Error
}

// encodeBatch encodes a batch for the leader: its id, and then its commands as in
// [fsm.EncodeCommands].
func encodeBatch(id fsm.BatchID, envs []fsm.Envelope) []byte {
	b := binary.AppendUvarint(nil, uint64(len(id.Node)))
	b = append(b, id.Node...)
	b = binary.AppendUvarint(b, id.Boot)
	b = binary.AppendUvarint(b, id.Seq)
	return append(b, fsm.EncodeCommands(envs)...)
}

// decodeBatch reverses encodeBatch.
func decodeBatch(b []byte) (id fsm.BatchID, envs []fsm.Envelope, err error) {
	var numbers [3]uint64
	for i := range numbers {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			return id, nil, errMalformed
		}
		numbers[i], b = v, b[n:]
		if i == 0 {
			if v > uint64(len(b)) {
				return id, nil, errMalformed
			}
			id.Node, b = string(b[:v]), b[v:]
		}
	}
	id.Boot, id.Seq = numbers[1], numbers[2]
	envs, err = fsm.DecodeCommands(b)
	return id, envs, err
}

func (r batchReply) encode() ([]byte, error) {
	b := binary.AppendUvarint(nil, r.Index)
	b = binary.AppendUvarint(b, r.Term)
	if !r.Duplicate && len(r.Errs) == 0 {
		return b, nil
	}
	tail, err := json.Marshal(r)
	return append(b, tail...), err
}

func decodeBatchReply(b []byte) (r batchReply, err error) {
	index, n := binary.Uvarint(b)
	if n <= 0 {
		return r, errMalformed
	}
	term, m := binary.Uvarint(b[n:])
	if m <= 0 {
		return r, errMalformed
	}
	if tail := b[n+m:]; len(tail) > 0 {
		err = json.Unmarshal(tail, &r)
	}
	r.Index, r.Term = index, term
	return r, err
}

// sendBatch sends a batch to the leader once and returns the reply.
func (c *Cluster) sendBatch(ctx context.Context, leader string, b *batch) (batchReply, error) {
	if leader == c.cfg.Name {
		return c.commitHere(ctx, b.id, b.envs)
	}
	if b.encoded == nil {
		b.encoded = encodeBatch(b.id, b.envs)
	}
	resp, err := c.port.Call(ctx, leader, peer.Core, methodPropose, b.encoded)
	if err != nil {
		return batchReply{}, err
	}
	return decodeBatchReply(resp)
}

// handlePropose commits a batch that another node has accepted.
func (c *Cluster) handlePropose(ctx context.Context, req []byte) ([]byte, error) {
	if len(req) > maxForwardedBytes {
		return nil, fsm.Errorf(fsm.TooLarge, "batch", "", "has %d bytes, at most %d are allowed", len(req), maxForwardedBytes)
	}
	id, envs, err := decodeBatch(req)
	if err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "batch", "", "does not decode: %v", err)
	}
	if from := peer.CallerFrom(ctx); from != id.Node { // the audit trail says who took a request
		return nil, fsm.Errorf(fsm.Forbidden, "batch", "", "of node %s was sent by node %s", id.Node, from)
	}
	r, err := c.commitHere(ctx, id, envs)
	if err != nil {
		return nil, err
	}
	return r.encode()
}

// commitHere commits a batch, with this node as the leader.
func (c *Cluster) commitHere(ctx context.Context, id fsm.BatchID, envs []fsm.Envelope) (batchReply, error) {
	now, known := c.clock.now()
	if !known || !c.actsAsLeader() {
		return batchReply{}, peer.ErrNotLeader
	}
	entry := fsm.Entry{Time: now, Batch: id, Commands: c.screened(envs, now)}
	r, err := c.append(ctx, entry.Encode())
	return c.apply.recent.answer(id, r), err
}

// append has an encoded entry committed and applied. When ctx ends, only the wait
// ends: the entry may still be committed later.
func (c *Cluster) append(ctx context.Context, data []byte) (batchReply, error) {
	start := time.Now()
	var f raft.ApplyFuture
	done := make(chan error, 1)
	if !c.raftWG.Go(func() {
		f = c.raft.Apply(data, 0)
		done <- awaitFuture(f, c.raftDown)
	}) {
		return batchReply{}, peer.ErrNotLeader
	}
	select {
	case err := <-done:
		if err != nil {
			return batchReply{}, appendError(err)
		}
		c.met.commit.Observe(time.Since(start).Seconds())
		a, ok := f.Response().(*applied)
		if !ok {
			return batchReply{}, errUnknownOutcome()
		}
		if a.err != nil {
			return batchReply{}, notServing(a.err)
		}
		return replyOf(a), nil
	case <-ctx.Done():
		return batchReply{}, ctx.Err()
	}
}

// appendError converts an error of Raft. Only a peer.ErrNotLeader guarantees that
// nothing was appended.
func appendError(err error) error {
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		return peer.ErrNotLeader
	}
	return errors.Join(errUnknownOutcome(), err)
}

// replyOf returns the leader's reply for an applied entry.
func replyOf(a *applied) batchReply {
	r := batchReply{Index: a.index, Term: a.term, Duplicate: a.outcome.Duplicate}
	for k, err := range a.outcome.Errs {
		if err == nil {
			continue
		}
		var e *fsm.Error
		if !errors.As(err, &e) {
			e = fsm.Errorf(fsm.Internal, "command", "", "%v", err)
		}
		if r.Errs == nil {
			r.Errs = map[int]*fsm.Error{}
		}
		r.Errs[k] = e
	}
	return r
}

// rejectedName replaces a command that the leader's dry run refused, so that the
// other commands keep their places. No version knows the name, and the command is
// marked as ignorable, so it changes nothing. Its body is the error.
const rejectedName = "paceline.rejected"

var rejectedMark = []byte(rejectedName)

// screened returns the commands with the harmful ones replaced: unknown commands,
// and those that panic in a dry run. In the log they would stop every replica.
func (c *Cluster) screened(envs []fsm.Envelope, now time.Time) []fsm.Envelope {
	bad := c.dryRun(c.apply.machine.State(), envs, now)
	for k, env := range envs {
		if err := c.known(env); err != nil {
			if bad == nil {
				bad = map[int]error{}
			}
			bad[k] = err
		}
	}
	if bad == nil {
		return envs
	}
	envs = append([]fsm.Envelope(nil), envs...)
	for k := range envs {
		if err := bad[k]; err != nil {
			c.log.Error("a command was not proposed", "command", envs[k].Name, "error", err)
			envs[k] = rejection(err)
		}
	}
	return envs
}

// known returns an error for a command that this version does not know.
func (c *Cluster) known(env fsm.Envelope) error {
	if c.commands[env.Name] || env.Ignorable {
		return nil
	}
	return fsm.Errorf(fsm.Internal, "command", env.Name, "is not known to the leader").
		WithHint("bring all nodes to the same version")
}

// rejection returns the replacement for a refused command, with its error.
func rejection(err error) fsm.Envelope {
	var e *fsm.Error
	if !errors.As(err, &e) {
		e = fsm.Errorf(fsm.Internal, "command", "", "%v", err)
	}
	body, merr := json.Marshal(e)
	if merr != nil {
		body = nil
	}
	return fsm.Envelope{Name: rejectedName, Body: body, Ignorable: true}
}

// withRejections adds to the errors of a batch those of the commands that the leader
// refused. It finds them in the log entry, where they stand in the commands' places.
func withRejections(errs []error, data []byte) []error {
	if !bytes.Contains(data, rejectedMark) {
		return errs
	}
	entry, err := fsm.DecodeEntry(data)
	if err != nil || len(entry.Commands) != len(errs) {
		return errs
	}
	out := append([]error(nil), errs...)
	for k, env := range entry.Commands {
		if env.Name != rejectedName || !env.Ignorable {
			continue
		}
		e := &fsm.Error{Kind: fsm.Internal, Noun: "command", Message: "was refused by the leader"}
		if json.Unmarshal(env.Body, e) == nil {
			out[k] = e
		}
	}
	return out
}
