package turns

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file has the formats of the calls between nodes. Nodes of different releases exchange them, so a change needs a feature level.

// The first byte of a call.
const (
	callsRequest    = 'r'
	callsBatch      = 'b'
	callsWithdrawal = 'w'
	// callsGroupBatch has a delivery's origin, and then a whole call of callsBatch.
	callsGroupBatch = 'g'
	callsNotices    = 'n'
	callsQuestion   = 'a'
)

// request is a client's request on its way to the leader.
type request struct {
	group, key string
	id         string
	// receipt has no name if the request only reads.
	receipt    entries.Receipt
	startBy    time.Time
	fields     []byte // see turnjson.Request.Fields
	trace      durablekeys.Trace
	traceState durablekeys.TraceState
	// isSuspect says that an earlier call has lost its owner.
	isSuspect bool
	// mayOmitReceipt allows no receipt for a reply that only asks for another request. Its sender reads answer.omitsReceipt.
	mayOmitReceipt bool
	// ticket is random but never 0, and names this copy in its key's queue. A client's repeat has the same id.
	ticket uint64
	// deadline ends the wait for a late response.
	deadline time.Time

	// listener is the ID of one that it opens, or whose frame of a number it brings. A frame names the ID of its data.
	listener        string
	frame, keyspace uint64

	// Only the entry has these. Each call may wait in the key's queue for wait, which is also how long after the deadline one may begin.
	watch          *clientWatch
	service        *fsm.Service
	wait, patience time.Duration
}

func appendTexts(b []byte, texts ...string) []byte {
	for _, text := range texts {
		b = replica.AppendText(b, text)
	}
	return b
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func numberOf(flag bool) uint64 {
	if flag {
		return 1
	}
	return 0
}

func readText(in *replica.Reader) string { return string(in.Bytes()) }

func readTrace(in *replica.Reader) durablekeys.Trace { return durablekeys.ParseTrace(readText(in)) }

func readTime(in *replica.Reader) time.Time { return time.UnixMilli(int64(in.Uint())) }

func (r *request) encode() []byte {
	b := append(make([]byte, 0, 192+len(r.key)+len(r.fields)+len(r.trace)+len(r.traceState)), callsRequest)
	b = appendTexts(b, r.group, r.key, r.id, r.receipt.Name, r.receipt.Fingerprint)
	b = appendNumbers(b, r.receipt.Number, uint64(r.receipt.Keep), uint64(r.startBy.UnixMilli()))
	b = replica.AppendText(b, r.fields)
	b = appendNumbers(appendTexts(b, r.receipt.OtherFingerprint), numberOf(r.mayOmitReceipt), r.ticket, uint64(r.deadline.UnixMilli()))
	b = appendNumbers(appendTexts(b, r.listener), r.frame, r.keyspace)
	return appendNumbers(appendTexts(b, string(r.trace), string(r.traceState)), numberOf(r.isSuspect))
}

func (r *request) encodeWithdrawal() []byte {
	return appendNumbers(appendTexts([]byte{callsWithdrawal}, r.group, r.key), r.ticket)
}

func readRequest(in *replica.Reader) *request {
	r := &request{group: readText(in), key: readText(in), id: readText(in)}
	r.receipt = entries.Receipt{Name: readText(in), Fingerprint: readText(in), Number: in.Uint(), Keep: time.Duration(in.Uint())}
	r.startBy, r.fields = readTime(in), in.Bytes()
	r.receipt.Request = r.id
	r.receipt.OtherFingerprint, r.mayOmitReceipt, r.ticket = readText(in), in.Uint() != 0, in.Uint()
	r.deadline = readTime(in)
	r.listener, r.frame, r.keyspace = readText(in), in.Uint(), in.Uint()
	r.trace, r.traceState = readTrace(in), durablekeys.ParseTraceState(readText(in))
	r.isSuspect = in.Uint() != 0
	return r
}

// delivery is a batch of messages on its way to the leader of their receiver.
type delivery struct {
	// group is the receiver's, and keyspace the ID of its data. origin is nil if they are the sender's too.
	group    string
	keyspace uint64
	origin   *origin
	// since and hasTimedOut are those of its [scheduler.Work].
	since       time.Time
	hasTimedOut bool
	*entries.Batch
}

func (d *delivery) encode() []byte {
	b := appendTexts(append(d.origin.encode(), callsBatch), d.group, d.From, d.To)
	b = appendNumbers(b, d.keyspace, uint64(d.StartBy.UnixMilli()), uint64(d.Failures), uint64(len(d.Messages)))
	for _, m := range d.Messages {
		b = appendNumbers(appendTexts(b, string(m.ID), m.JSON), uint64(m.Due.UnixMilli()))
	}

	b = appendNumbers(b, uint64(len(d.Release)))
	for _, id := range d.Release {
		b = appendTexts(b, string(id))
	}
	b = appendNumbers(b, uint64(d.Crashes.Count), uint64(d.since.UnixMilli()), numberOf(d.hasTimedOut), numberOf(d.WasPaused))

	for _, m := range d.Messages {
		b = appendTexts(b, string(m.Trace))
	}
	return b
}

func readDelivery(in *replica.Reader) *delivery {
	d := &delivery{group: readText(in), Batch: &entries.Batch{From: readText(in), To: readText(in)}}
	d.keyspace, d.StartBy, d.Failures = in.Uint(), readTime(in), int(in.Uint())
	for n := in.Uint(); n > 0 && !in.Bad; n-- {
		d.Messages = append(d.Messages, entries.Message{ID: entries.MessageID(in.Bytes()), JSON: readText(in), Due: readTime(in)})
	}
	for n := in.Uint(); n > 0 && !in.Bad; n-- {
		d.Release = append(d.Release, entries.MessageID(in.Bytes()))
	}
	d.Crashes.Count = int(in.Uint())

	d.since, d.hasTimedOut = readTime(in), in.Uint() != 0
	d.WasPaused = in.Uint() != 0
	for n := range d.Messages {
		d.Messages[n].Trace = readTrace(in)
	}
	return d
}

// question is a turn's question on its way to the leader of the asked key.
type question struct {
	group, key      string
	fromGroup, from string
	id              string
	body            []byte
	trace           durablekeys.Trace
	traceState      durablekeys.TraceState
	// depth counts the questions of its chain, including itself. budget is how many more its turn may cause.
	depth, budget int
	// timeout is what remains of the asker's time.
	timeout time.Duration
}

func (q *question) encode() []byte {
	b := append(make([]byte, 0, 256+len(q.key)+len(q.from)+len(q.body)), callsQuestion)
	b = appendTexts(b, q.group, q.key, q.fromGroup, q.from, q.id, string(q.trace), string(q.traceState))
	return appendNumbers(replica.AppendText(b, q.body), uint64(q.depth), uint64(q.budget), uint64(q.timeout))
}

func readQuestion(in *replica.Reader) *question {
	q := &question{group: readText(in), key: readText(in), fromGroup: readText(in), from: readText(in), id: readText(in)}
	q.trace, q.traceState, q.body = readTrace(in), durablekeys.ParseTraceState(readText(in)), in.Bytes()
	q.depth, q.budget, q.timeout = int(in.Uint()), int(in.Uint()), time.Duration(in.Uint())
	return q
}

// answer is what a leader returns for a call.
type answer struct {
	// response is that to a request, or the JSON of the answer to a question.
	response []byte
	// omitsReceipt says that the response only asks for another request, and has left no receipt.
	omitsReceipt bool
	// isAccepted says that the request's deferral is committed. A response beside it is final, whatever its status.
	isAccepted bool
	// opened and keyspace are those of an [Opening].
	opened   durablekeys.Cursor
	keyspace uint64
	// isReleased, delivered and crashed are those of an [entries.BatchOutcome]. They count beside an error too.
	// For a question, delivered is the number of questions that its turn has caused.
	isReleased bool
	delivered  int
	crashed    durablekeys.ReleaseID
	err        error
}

func (a *answer) encode() []byte {
	var failure []byte
	if a.err != nil {
		e := &fsm.Error{Kind: fsm.Internal, Message: a.err.Error()}
		_ = errors.As(a.err, &e)
		failure, _ = json.Marshal(e) // it has only texts
	}

	b := appendNumbers(make([]byte, 0, 16+len(failure)+len(a.response)), numberOf(a.isReleased), uint64(a.delivered))
	b = appendNumbers(replica.AppendText(replica.AppendText(b, failure), a.response), uint64(a.crashed), numberOf(a.omitsReceipt), numberOf(a.isAccepted))
	return appendNumbers(b, a.opened.Number, a.opened.ID, a.keyspace)
}

// answerOf decodes the result of a call.
func answerOf(raw []byte, err error) answer {
	if err != nil {
		return answer{err: err}
	}

	in := replica.Reader{B: raw}
	a := answer{isReleased: in.Uint() != 0, delivered: int(in.Uint())}
	if failure := in.Bytes(); len(failure) > 0 {
		e := &fsm.Error{}
		in.Bad = in.Bad || json.Unmarshal(failure, e) != nil
		a.err = e
	}
	a.response, a.crashed = in.Bytes(), durablekeys.ReleaseID(in.Uint())
	a.omitsReceipt = in.Uint() != 0
	a.isAccepted = in.Uint() != 0
	a.opened, a.keyspace = durablekeys.Cursor{Number: in.Uint(), ID: in.Uint()}, in.Uint()

	if in.Bad {
		return answer{err: fsm.Errorf(fsm.UnknownOutcome, "", "", "cannot decode the response of the key's leader")}
	}
	return a
}
