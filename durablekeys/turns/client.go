package turns

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	mathrand "math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// maxLostRuns is after how many runs without a reply a request is given up. It may be what ends its owners.
	maxLostRuns = 3
	// answerSlack is how long after its deadline a request waits for the leader's refusal, which is a known outcome.
	answerSlack = 2 * time.Second
)

// repeats has the pauses between the calls for one request or batch.
var repeats = async.Backoff{First: 2 * time.Millisecond, Max: 100 * time.Millisecond}

// Client takes turns for the requests that enter through its node, and repeats them until their outcome is known.
type Client struct {
	cluster scheduler.Cluster
	caller  atomic.Pointer[Caller]

	// process begins the names of this client's receipts, and requests counts its requests.
	process  string
	requests atomic.Uint64

	mu sync.Mutex
	// slots has, for each key, which of those names belong to a request that is under way.
	slots map[keyID][]bool

	notices notices
}

// keyID is a key of a group.
type keyID struct{ group, key string }

// NewClient returns a client.
func NewClient(cluster scheduler.Cluster, caller Caller) *Client {
	c := &Client{cluster: cluster, process: "p" + randomID()[:16], slots: map[keyID][]bool{}}
	c.Redirect(caller)
	return c
}

// Redirect makes all further calls through another caller, as when the node's process is replaced.
func (c *Client) Redirect(caller Caller) { c.caller.Store(&caller) }

// CallLeader implements [Caller] with the client's present one.
func (c *Client) CallLeader(ctx context.Context, group, key string, call []byte) ([]byte, error) {
	return (*c.caller.Load()).CallLeader(ctx, group, key, call)
}

// TakeTurn implements [durablekeys.TurnTaker].
func (c *Client) TakeTurn(ctx context.Context, group, key string, head, body []byte, client durablekeys.Client) ([]byte, error) {
	parsed, err := turnjson.ParseRequest(head, body)
	if err != nil {
		return nil, err
	}
	r, err := c.newRequest(group, key)
	if err != nil {
		return nil, err
	}

	r.fields = parsed.Fields()
	r.trace, r.traceState = parsed.Trace()
	switch {
	case parsed.OnlyReads():
		r.id = randomID()
	case parsed.IdempotencyKey != "":
		r.id = derivedID(group, key, "request", parsed.IdempotencyKey)
		r.receipt = entries.Receipt{Name: entries.ClientReceipt + r.id, Keep: repeatWindow(r.service, r.wait)}
		r.receipt.Fingerprint, r.receipt.OtherFingerprint = fingerprints(parsed, r.service)
		// `durable send` takes a new Idempotency-Key after a refusal, so a receipt must stop the copies with the old one.
		r.mayOmitReceipt = !parsed.IsOperators()
	default:
		defer c.giveOwnReceipt(r)()
	}

	a := c.send(ctx, r, client)
	return a.response, a.err
}

// newRequest returns a request with its times, and without an ID, a receipt or fields.
func (c *Client) newRequest(group, key string) (*request, error) {
	st := c.cluster.State()
	service, err := serviceOf(st, group)
	if err != nil {
		return nil, err
	}

	wait, timeout := ownerWait(st, group), service.Timeouts.WithDefaults().Request.Std()
	return &request{
		group: group, key: key, ticket: mathrand.Uint64() | 1<<63, deadline: c.cluster.Now().Add(timeout),
		service: service, wait: wait, patience: wait + timeout,
	}, nil
}

// giveOwnReceipt gives a request a random ID, and one of the client's receipts until free is called.
func (c *Client) giveOwnReceipt(r *request) (free func()) {
	k := keyID{r.group, r.key}
	slot := c.takeSlot(k)
	r.id = randomID()
	r.receipt = entries.Receipt{Name: c.process + strconv.Itoa(slot), Number: c.requests.Add(1), Keep: r.patience}
	return func() { c.freeSlot(k, slot) }
}

// send repeats a request, and returns the last answer with the response or the error that its client gets.
func (c *Client) send(ctx context.Context, r *request, client durablekeys.Client) answer {
	if logged, is := client.(durablekeys.LoggedClient); is {
		logged.NoteTurn(r.id)
	}

	ctx, cancel := context.WithTimeout(ctx, r.patience+answerSlack)
	defer cancel()
	r.watch = c.watch(ctx, r, client)
	defer r.watch.stop()

	var h history
	a := c.repeat(ctx, r, &h)
	a.response, a.err = h.outcome(a, r.receipt.Name != "")
	c.noteEnd(r, h.isAccepted, a.response, a.err)
	return a
}

// fingerprints returns the hash that a request's receipt gets, and another that an earlier receipt may have. Release 0.7.0
// stored only the hash that includes a form's boundary.
func fingerprints(r *turnjson.Request, service *fsm.Service) (stored, other string) {
	plain, form := r.Fingerprint(), r.FormFingerprint()
	identity := r.IdentityFingerprint(service.IdentityCookies())
	if form != "" {
		return form + identity, plain
	}
	return plain + identity, ""
}

// ownerWait returns how long a request may wait for its key.
func ownerWait(st *fsm.State, group string) time.Duration {
	shardMap, _, isDurable := st.DurableKeyspaces(group)
	if !isDurable {
		return 0
	}
	return st.ShardWait(shardMap)
}

// repeat calls the key's leader until the outcome is known, and returns the last answer.
func (c *Client) repeat(ctx context.Context, r *request, h *history) answer {
	lastStart := r.deadline.Add(r.wait)
	for pause := repeats.First; ; pause = repeats.Next(pause) {
		began := c.cluster.Now()
		r.startBy, r.isSuspect = earlier(began.Add(r.wait), lastStart), h.lostRuns > 0
		a := answerOf(c.CallLeader(ctx, r.group, r.key, r.encode()))
		if isTransient(a.err) && r.watch.hasSeenItLeave() {
			a.err = errWithdrawn()
		}

		now := c.cluster.Now()
		goesOn, rest := h.allowsRepeat(a.err) && !now.After(lastStart), pause
		h.isAccepted = h.isAccepted || a.isAccepted
		if h.outlasts(a.err) {
			goesOn = now.UnixMilli() < r.deadline.UnixMilli() && !r.watch.hasSeenItLeave()
			if !isTransient(a.err) {
				rest = max(pause, rereadEvery-now.Sub(began))
			}
		}
		if !goesOn || !async.Sleep(ctx, rest) {
			return a
		}
	}
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// history is what the calls for one request have shown.
type history struct {
	// isUnknown says that one of them may have taken effect, or may still do so.
	isUnknown bool
	// isAccepted says that one of them has found the request deferred.
	isAccepted bool
	lostRuns   int
}

// allowsRepeat notes the error of a call, and reports whether another call may end differently.
func (h *history) allowsRepeat(err error) bool {
	switch fsm.KindOf(err) {
	case fsm.UnknownOutcome:
		h.isUnknown = true
		return true
	case durablekeys.OwnerLost:
		h.lostRuns++
		return h.lostRuns < maxLostRuns
	}
	return isTransient(err)
}

// outlasts reports whether a request goes on until its deadline after an error. None refuses a deferred request. A lost leader
// cannot say that it has deferred one, and the repeats of all that have waited there may fill the next leader's queue.
func (h *history) outlasts(err error) bool {
	return err != nil && (h.isAccepted || (h.isUnknown && fsm.KindOf(err) == fsm.Exhausted))
}

// isTransient reports whether an error says only that the store has no leader, or takes no writes, at the moment.
func isTransient(err error) bool {
	return fsm.KindOf(err) == durablekeys.NotLeader
}

// outcome returns what the client gets after the last call. Only a receipt settles an earlier call's unknown outcome.
func (h *history) outcome(last answer, writes bool) ([]byte, error) {
	lacksReceipt := last.err != nil || (turnjson.IsFailure(last.response) && !last.isAccepted) || last.omitsReceipt
	switch kind := fsm.KindOf(last.err); {
	case last.err != nil && h.isAccepted:
		return nil, errAccepted()
	case lacksReceipt && h.isUnknown && writes:
		return nil, fsm.Errorf(fsm.UnknownOutcome, "", "", "the request may or may not have taken effect; it is safe to repeat with the same Idempotency-Key")
	case kind == fsm.UnknownOutcome || kind == durablekeys.NotLeader:
		return nil, fsm.Errorf(fsm.Unavailable, "", "", "the storage of the key is not available") // the cause may name nodes
	}
	return last.response, last.err
}

// takeSlot returns the lowest number that no other request for the key has. So a key keeps few receipts of this client.
func (c *Client) takeSlot(k keyID) int {
	c.mu.Lock()
	defer c.mu.Unlock()

	slot := slices.Index(c.slots[k], false)
	if slot < 0 {
		c.slots[k] = append(c.slots[k], true)
		return len(c.slots[k]) - 1
	}
	c.slots[k][slot] = true
	return slot
}

func (c *Client) freeSlot(k keyID, slot int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.slots[k][slot] = false
	if !slices.Contains(c.slots[k], true) {
		delete(c.slots, k)
	}
}

func randomID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// derivedID returns the ID of a turn that several calls may ask for.
func derivedID(parts ...string) string {
	sum := sha256.Sum256(appendTexts(nil, parts...))
	return hex.EncodeToString(sum[:16])
}
