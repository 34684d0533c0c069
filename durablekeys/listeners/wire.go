package listeners

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// This file has the calls between nodes, which are JSON. Nodes of different releases exchange them, so only add fields.
// A key is a []byte, because it need not be UTF-8.

const (
	// pollWait is how long a poll waits for news.
	pollWait = time.Second
	// fullEvery is the interval of an entry's full polls and watches, and of a leader's walks.
	fullEvery = 5 * time.Second
	// maxOutage is after how long without a successful full poll or watch an entry closes its connections.
	maxOutage = 30 * time.Second
	// maxMissed is after how many walks in a row a leader ends a listener that no poll has named. They outlast maxOutage.
	maxMissed = 8
	// callTimeout bounds one call.
	callTimeout = 10 * time.Second
)

// maxPoll bounds the listeners of one poller by their weights, so that its full poll fits into a call.
const maxPoll = 6 << 20

// weightOf returns how many bytes one listener of a key can take in a poll.
func weightOf(key string) int { return 128 + base64.StdEncoding.EncodedLen(len(key)) }

// call has one of its fields.
type call struct {
	Poll  *poll  `json:"poll,omitempty"`
	Watch *watch `json:"watch,omitempty"`
	// Nudge names a poller whose poll is to return at once, because it has further changes.
	Nudge    string        `json:"nudge,omitempty"`
	End      *ending       `json:"end,omitempty"`
	Progress *progressCall `json:"progress,omitempty"`
}

// poll asks for what follows some cursors, whose keys are all in one stored shard.
type poll struct {
	Group    string `json:"group"`
	Keyspace uint64 `json:"keyspace"`
	// Shards is into how many the entry has divided the keys.
	Shards int `json:"shards"`
	// Poller is random, and Number counts its polls.
	Poller string `json:"poller"`
	Number uint64 `json:"number"`
	// A full poll has all keys and Listeners. Any other has the keys whose cursors have changed since the last.
	IsFull    bool         `json:"full,omitempty"`
	Keys      []keyCursors `json:"keys,omitempty"`
	Listeners []string     `json:"listeners,omitempty"`
}

// keyCursors has no cursors if the key has lost its last listener.
type keyCursors struct {
	Key     []byte               `json:"key"`
	Cursors []durablekeys.Cursor `json:"cursors,omitempty"`
}

// watch waits until one of some idle pollers has a reason to poll.
type watch struct {
	// Pollers has the number of each one's last poll, which was full.
	Pollers map[string]uint64 `json:"pollers"`
}

// news is the response to a poll or a watch. It has one of its fields, or none.
type news struct {
	Updates []update `json:"updates,omitempty"`
	// Shards is the number of the data's shards, if the poll has another.
	Shards int `json:"shards,omitempty"`
	// IsGone says that the data has been deleted or restored.
	IsGone bool `json:"gone,omitempty"`
	// Leader names the node that has found nothing for a full poll, and offers to serve a watch.
	Leader string `json:"leader,omitempty"`
	// Resume has the pollers of a watch that must poll again.
	Resume map[string]bool `json:"resume,omitempty"`
}

// update is for the listeners of a key that have one cursor.
type update struct {
	Key          []byte                    `json:"key"`
	From         durablekeys.Cursor        `json:"from"`
	Publications []durablekeys.Publication `json:"publications,omitempty"`
	Progress     []progress                `json:"progress,omitempty"`
	// Close, unless it is empty, closes them all.
	Close durablekeys.Reason `json:"close,omitempty"`
}

// progress has frames of a task for the listeners that are at a cursor.
type progress struct {
	At     durablekeys.Cursor `json:"at"`
	Frames [][]byte           `json:"frames"`
}

// ending is an entry's word that it has closed a connection.
type ending struct {
	Group    string             `json:"group"`
	Key      []byte             `json:"key"`
	Listener string             `json:"listener"`
	Reason   durablekeys.Reason `json:"reason"`
}

// progressCall brings frames from the node that runs a task.
type progressCall struct {
	Group    string      `json:"group"`
	Keyspace uint64      `json:"keyspace"`
	Key      []byte      `json:"key"`
	Task     string      `json:"task"`
	Run      entries.Run `json:"run"`
	Frames   [][]byte    `json:"frames"`
}

// send passes a call to the leader of a key's stored shard, once.
func (c call) send(ctx context.Context, caller turns.Caller, group, key string) (n news, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	text, _ := json.Marshal(c) // it has only texts and numbers
	response, err := caller.CallLeader(ctx, group, key, append([]byte{turns.CallsAudience}, text...))
	if err == nil {
		err = json.Unmarshal(response, &n)
	}
	return n, err
}
