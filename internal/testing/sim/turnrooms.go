package sim

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

const (
	roomPrefix = "room-"
	roomCount  = 5
)

func isRoom(key string) bool { return strings.HasPrefix(key, roomPrefix) }

// roomProgram is the program of the keys that have listeners. Each run stores its own number, so a room's state names all
// runs that have taken effect, in their order.
type roomProgram struct {
	t *turnLoad

	mu   sync.Mutex
	runs []*roomRun
}

// roomRun is one run of that program: what it has got, and what it has replied.
type roomRun struct {
	number          int
	key, node, kind string
	at              time.Time
	// listener is "" for a request. frame is the number that a client has given its frame, and reason is that of a closing turn.
	listener string
	frame    int
	reason   durablekeys.Reason
	// saw is the run that has written the state; nil for an empty room.
	saw *roomRun

	status int
	// receivers has the listener of each frame that the run publishes, or "" for all.
	receivers []string
	// echoes says that the reply to a frame has a body, which follows those frames.
	echoes bool
	closes string
	// present has the listeners that have had an opening turn and no closing turn after this run, oldest first.
	present []string
}

// post names a frame by the run that has published it.
type post struct {
	Run   int `json:"run"`
	Index int `json:"index"`
}

// handle runs a turn of a room.
func (p *roomProgram) handle(node string, text []byte) (*turnRun, []byte, error) {
	var turn struct {
		Key, Kind, Method, Listener string
		Reason                      durablekeys.Reason
		Body                        int
		Values                      post
	}
	if err := json.Unmarshal(text, &turn); err != nil {
		return nil, nil, err
	}
	if turn.Method == http.MethodGet && turn.Kind != durablekeys.KindOpen {
		reply, err := json.Marshal(map[string]any{"body": turn.Values})
		return &turnRun{}, reply, err
	}

	r := &roomRun{
		key: turn.Key, node: node, kind: turn.Kind, at: time.Now(),
		listener: turn.Listener, frame: turn.Body, reason: turn.Reason, saw: p.run(turn.Values.Run),
	}
	p.drawReply(r)
	p.add(r)

	reply, err := json.Marshal(r.reply())
	return &turnRun{}, reply, err
}

func (p *roomProgram) add(r *roomRun) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.runs = append(p.runs, r)
	r.number = len(p.runs)
}

// run returns nil for an unknown number.
func (p *roomProgram) run(number int) *roomRun {
	p.mu.Lock()
	defer p.mu.Unlock()
	return numbered(p.runs, number)
}

// drawReply decides what a run replies. A refused opening publishes like any other turn, and a failure must publish nothing.
func (p *roomProgram) drawReply(r *roomRun) {
	r.status = http.StatusOK
	switch {
	case p.t.failsOneIn(40):
		r.status = http.StatusInternalServerError
	case r.kind == durablekeys.KindOpen && oneIn(12):
		r.status = http.StatusForbidden
	}

	var present []string
	if r.saw != nil {
		present = r.saw.present
	}
	for range rand.IntN(3) {
		to := ""
		if len(present) > 0 && oneIn(4) {
			to = present[rand.IntN(len(present))]
		}
		r.receivers = append(r.receivers, to)
	}
	r.echoes = r.kind == durablekeys.KindFrame && oneIn(3)
	if len(present) > 0 && oneIn(25) { // only the newest is closed, so that others can last
		r.closes = present[len(present)-1]
	}

	r.present = slices.Clone(present)
	switch {
	case r.accepts():
		r.present = append(r.present, r.listener)
	case r.kind == durablekeys.KindClose:
		r.present = slices.DeleteFunc(r.present, func(id string) bool { return id == r.listener })
	}
}

func (r *roomRun) accepts() bool { return r.kind == durablekeys.KindOpen && r.status == http.StatusOK }

// reply returns the JSON object of the run's reply.
func (r *roomRun) reply() map[string]any {
	var publish []map[string]any
	for index, to := range r.receivers {
		frame := map[string]any{"body": post{r.number, index}}
		if to != "" {
			frame["to"] = to
		}
		publish = append(publish, frame)
	}

	reply := map[string]any{"status": r.status, "values": map[string]int{"run": r.number}, "publish": publish}
	if r.echoes || r.kind == durablekeys.KindOpen {
		reply["body"] = post{r.number, len(r.receivers)}
	}
	if r.closes != "" {
		reply["close"] = []string{r.closes}
	}
	return reply
}

// lineage returns the runs that have led to the state after this one, oldest first. r may be nil, for an empty room.
func (r *roomRun) lineage() (runs []*roomRun) {
	for ; r != nil; r = r.saw {
		runs = append(runs, r)
	}
	slices.Reverse(runs)
	return runs
}

// postsAfter returns what a room's runs have published to the listener of an opening, and whether the last of them has closed it.
func postsAfter(opening *roomRun, runs []*roomRun) (posts []post, isClosed bool) {
	start := slices.Index(runs, opening)
	if start < 0 {
		return nil, false
	}

	for _, r := range runs[start+1:] {
		isOwn := r.listener == opening.listener
		if isOwn && r.kind == durablekeys.KindClose {
			break
		}

		for index, to := range r.receivers {
			if to == "" || to == opening.listener {
				posts = append(posts, post{r.number, index})
			}
		}
		if isOwn && r.echoes {
			posts = append(posts, post{r.number, len(r.receivers)})
		}
		if r.closes == opening.listener {
			return posts, true
		}
	}
	return posts, false
}

// String describes the run in one line.
func (r *roomRun) String() string {
	if r == nil {
		return "no run"
	}
	return fmt.Sprintf("%s run %d of %s on %s (%s, listener %.8s, frame %d, reason %q, status %d)",
		clockOf(r.at), r.number, r.key, r.node, r.kind, r.listener, r.frame, r.reason, r.status)
}
