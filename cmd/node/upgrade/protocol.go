package upgrade

import (
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/routing/loss"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

// Different versions exchange everything in this file. Add to it, and never rename or remove.

// takeOverFlag is the last argument of a successor. Releases that cannot take over refuse it.
const takeOverFlag = "--take-over"

// socketFile is the control socket in the data directory. It speaks HTTP.
const socketFile = "upgrade.sock"

// The paths of the control socket. All requests are POST, with JSON.
const (
	pathUpgrade = "/upgrade" // Request; a stream of events
	pathReady   = "/ready"   // readiness
	pathReport  = "/report"  // report; reply
	pathPropose = "/propose" // proposal; proposed
	pathKeys    = "/keys"    // durablekeys.Request; durablekeys.Response
	pathGroupOf = "/groupof" // an instance's token; tokenGroup
	pathTurn    = "/turn"    // turnCall; turnAnswer
)

// Request asks a node to upgrade. It names no program, argument or variable.
type Request struct {
	// Version is that of the command. The installed binary must have the same.
	Version string `json:"version"`
	// Drain bounds the time in which the old process keeps its connections, and Timeout each wait for the cluster.
	Drain   time.Duration `json:"drain"`
	Timeout time.Duration `json:"timeout"`
	// Force skips the checks of runs, the quorum and Docker, and accepts a successor whose store does not open.
	Force bool `json:"force"`
	// DiscardMemory accepts that in-memory keyspaces lose the keys that only this node has.
	DiscardMemory bool `json:"discardMemory"`
	// Unsupervised confirms that nothing but systemd reacts to the exit of the old process.
	Unsupervised bool `json:"unsupervised"`
}

// Result is the outcome of a request that has succeeded.
type Result struct {
	Node string `json:"node"`
	// Upgraded is false if the node already ran the installed binary.
	Upgraded bool   `json:"upgraded"`
	Binary   string `json:"binary"`
	Version  string `json:"version"`
	PID      int    `json:"pid"`

	PreviousVersion string `json:"previousVersion,omitempty"`
	PreviousPID     int    `json:"previousPid,omitempty"`
	// Connections are those that the previous process keeps.
	Connections int `json:"connections"`
}

// event is one line of the response to a request. One with a result or an error is the last.
type event struct {
	Step   string     `json:"step,omitempty"`
	Result *Result    `json:"result,omitempty"`
	Error  *fsm.Error `json:"error,omitempty"`
}

// readiness has the reason why a node is not ready, or "".
type readiness struct {
	Reason string `json:"reason"`
}

// tokenGroup has the group of an instance's token, or why it has none.
type tokenGroup struct {
	Group string     `json:"group,omitempty"`
	Error *fsm.Error `json:"error,omitempty"`
}

// report is what a retiring proxy keeps telling the node.
type report struct {
	ID    string         `json:"id"`
	Usage oldproxy.Usage `json:"usage"`
	// Access is that of its frozen state, by group.
	Access map[string]oldproxy.Access `json:"access"`
	// RoutesThroughNodes is set if it reaches instances with turns through their nodes. A proxy of 0.8.0 dials them directly,
	// and can outlast two upgrades in a row.
	RoutesThroughNodes bool `json:"routesThroughNodes,omitempty"`
	// Seen is the digest of the last endpoints that it has got.
	Seen uint64 `json:"seen"`
	// IsLast says that it has shut down.
	IsLast bool `json:"last"`
}

// reply is the response to a report.
type reply struct {
	// Endpoints are left out while the digest, which covers them and Restricted, is the one seen.
	Endpoints *oldproxy.Endpoints `json:"endpoints,omitempty"`
	// Restricted are the groups that admit fewer clients than the report says.
	Restricted []string `json:"restricted,omitempty"`
	Digest     uint64   `json:"digest"`
	// Suspects are the instances of the report whose connections are in doubt, by ID. Each reply has all.
	Suspects map[string]loss.Suspicion `json:"suspects,omitempty"`
	// Stop says that the node is stopping.
	Stop bool `json:"stop"`
}

// proposal is a command of a retiring proxy, as the log has it.
type proposal struct {
	Name string          `json:"name"`
	Body json.RawMessage `json:"body"`
}

// proposed is the outcome of a proposal.
type proposed struct {
	Assignments []affinity.Assignment `json:"assignments,omitempty"`
	Error       *fsm.Error            `json:"error,omitempty"`
}

// The kinds of messages between a process and its successor, in their order.
const (
	kindHello  = "hello"  // new: the configuration is valid
	kindSocket = "socket" // old: one for each socket
	kindStart  = "start"  // old: the data directory is free
	kindReady  = "ready"  // new: it serves
	kindCommit = "commit" // old: it will not return
	kindDone   = "done"   // new
	kindOutput = "output" // new, at any time: a part of its error message
)

// message is one packet between a process and its successor.
type message struct {
	Kind string `json:"kind"`
	// Text is the name of a socket, or output.
	Text string `json:"text,omitempty"`
	// Level is the newest feature level of the sender.
	Level   int    `json:"level,omitempty"`
	Version string `json:"version,omitempty"`
	// Force is that of the request.
	Force    bool     `json:"force,omitempty"`
	Settings settings `json:"settings,omitzero"`
	// KeysAddr is where instances reach their durable keys.
	KeysAddr string `json:"keysAddr,omitempty"`
}

// settings are those that an upgrade must not change, because the old process could not return afterwards.
type settings struct {
	Name           string `json:"name"`
	DataDir        string `json:"dataDir"`
	LogStore       string `json:"logStore"`
	ClusterKeyFile string `json:"clusterKeyFile"`
}
