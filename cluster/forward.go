package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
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
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return id, nil, errMalformed
	}
	id.Node = string(b[n:][:size])
	if id.Boot, id.Seq, b, err = decodePair(b[n:][size:]); err != nil {
		return id, nil, err
	}
	envs, err = fsm.DecodeCommands(b)
	return id, envs, err
}

func (r batchReply) encode() ([]byte, error) {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, r.Index), r.Term)
	if !r.Duplicate && len(r.Errs) == 0 {
		return b, nil
	}
	tail, err := json.Marshal(r)
	return append(b, tail...), err
}

func decodeBatchReply(b []byte) (r batchReply, err error) {
	index, term, tail, err := decodePair(b)
	if len(tail) > 0 {
		err = json.Unmarshal(tail, &r)
	}
	r.Index, r.Term = index, term
	return r, err
}

// raftAppender is Raft as the forwarder needs it.
type raftAppender interface {
	raftView
	append(ctx context.Context, data []byte) (batchReply, error)
}

// forwarder takes batches to the leader, and there into the log.
type forwarder struct {
	*process
	raft  raftAppender
	peers caller
	// commands are the names of the commands that this version knows. dryRun
	// tries commands out and returns those that panic.
	commands []string
	dryRun   func(*fsm.State, []fsm.Envelope, time.Time) map[int]error
}

func newForwarder(p *process, r raftAppender, peers caller) *forwarder {
	return &forwarder{process: p, raft: r, peers: peers, commands: slices.Sorted(slices.Values(fsm.CommandNames())), dryRun: (*fsm.State).DryRun}
}

// commit implements [committer].
func (f *forwarder) commit(ctx context.Context, leader string, id fsm.BatchID, envs []fsm.Envelope) (batchReply, error) {
	if leader == f.cfg.Name {
		return f.commitHere(ctx, id, envs)
	}
	resp, err := f.peers.call(ctx, 0, leader, methodPropose, encodeBatch(id, envs))
	if err != nil {
		return batchReply{}, err
	}
	return decodeBatchReply(resp)
}

// servePropose commits a batch that another node has accepted.
func (f *forwarder) servePropose(ctx context.Context, req []byte) ([]byte, error) {
	if len(req) > maxForwardedBytes {
		return nil, fsm.Errorf(fsm.TooLarge, "", "", "the batch is %d bytes long; at most %d are allowed", len(req), maxForwardedBytes)
	}
	id, envs, err := decodeBatch(req)
	if err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "the batch is malformed: %v", err)
	}
	if from := peer.CallerFrom(ctx).From; from != id.Node { // the audit trail says who took a request
		return nil, fsm.Errorf(fsm.Forbidden, "", "", "the batch belongs to node %s but was sent by node %s", id.Node, from)
	}
	r, err := f.commitHere(ctx, id, envs)
	if err != nil {
		return nil, err
	}
	return r.encode()
}

// commitHere commits a batch, with this node as the leader. No batch goes before the leader's first entry: until then,
// the cluster's time may lack the length of an outage, and what the batch creates would age by that much at once.
func (f *forwarder) commitHere(ctx context.Context, id fsm.BatchID, envs []fsm.Envelope) (batchReply, error) {
	f.awaitFirstEntry(ctx, f.raft)
	if f.raft.leaderTerm() == 0 {
		return batchReply{}, peer.ErrNotLeader
	}

	now := f.replica.Now()
	entry := fsm.Entry{Time: now, Batch: id, Commands: f.screened(envs, now)}
	r, err := f.raft.append(ctx, entry.Encode())
	return f.replica.recent.answer(id, r), err
}

// replyOf returns the leader's reply for an applied entry.
func replyOf(a *applied) batchReply {
	r := batchReply{Index: a.index, Term: a.term, Duplicate: a.outcome.Duplicate}
	for k, err := range a.outcome.Errs {
		if err == nil {
			continue
		}
		if r.Errs == nil {
			r.Errs = map[int]*fsm.Error{}
		}
		r.Errs[k] = commandError(err)
	}
	return r
}

// rejectedName replaces a command that the leader's dry run refused, so that the
// other commands keep their places. No version knows the name, and the command is
// marked as ignorable, so it changes nothing. Its body is the error.
const rejectedName = "paceline.rejected"

var rejectedMark = []byte(rejectedName)

// screened returns the commands with the harmful ones replaced: unknown commands and levels,
// and commands that panic in a dry run. In the log they would stop every replica.
func (f *forwarder) screened(envs []fsm.Envelope, now time.Time) []fsm.Envelope {
	bad := f.dryRun(f.replica.State(), envs, now)
	for k, env := range envs {
		if err := f.known(env); err != nil {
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
			f.log.Error("cannot propose command", "command", envs[k].Name, "error", err)
			envs[k] = rejection(err)
		}
	}
	return envs
}

// known returns an error for a command or a feature level that this version does not know.
func (f *forwarder) known(env fsm.Envelope) error {
	if env.Name == (fsm.RaiseLevel{}).Name() {
		return checkRaise(env)
	}
	if _, is := slices.BinarySearch(f.commands, env.Name); is || env.Ignorable {
		return nil
	}
	return fsm.Errorf(fsm.Internal, "command", env.Name, "is not supported by the leader").
		WithHint("upgrade all nodes to the same version")
}

// checkRaise repeats the proposer's check of a RaiseLevel, because the proposer's version may know more levels.
func checkRaise(env fsm.Envelope) error {
	raise, err := env.Open()
	if err != nil {
		return err
	}
	_, err = fsm.Seal(raise, "", "")
	return err
}

// rejection returns the replacement for a refused command, with its error.
func rejection(err error) fsm.Envelope {
	body, _ := json.Marshal(commandError(err)) // without a body the command still changes nothing
	return fsm.Envelope{Name: rejectedName, Body: body, Ignorable: true}
}

// commandError returns the error of a command in the form in which it travels.
func commandError(err error) *fsm.Error {
	if e, is := errors.AsType[*fsm.Error](err); is {
		return e
	}
	return fsm.Errorf(fsm.Internal, "command", "", "%v", err)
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
		e := &fsm.Error{Kind: fsm.Internal, Noun: "command", Message: "was rejected by the leader"}
		if json.Unmarshal(env.Body, e) == nil {
			out[k] = e
		}
	}
	return out
}
