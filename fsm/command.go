package fsm

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// Command is one change of the state. Apply must be a pure function of the
// transaction: no clock, no random numbers, no I/O. A command that returns an
// error leaves no trace.
type Command interface {
	// Name is the command's name in the log; it never changes.
	Name() string
	// Apply changes tx and returns the command's value.
	Apply(tx *Tx) (any, error)
}

// Result is what a command that was applied gives to its proposer.
type Result struct {
	// Index is the log index that the command was applied at: a reader whose
	// state has this index sees the command's effects.
	Index uint64
	// Value is what the command's Apply returned. It is nil for a command
	// that was answered from the remembered requests.
	Value any
	// Created says that the command has made the row that is its Value.
	Created bool
	// Replayed says that the RequestID had been answered before: the first
	// answer is in [State.Requests].
	Replayed bool
}

// decoder makes a command from its body. It may overwrite spare, which is nil or an earlier result of any decoder.
type decoder func(body []byte, spare Command) (Command, error)

// decodeJSON reads what json.Marshal of this package wrote. Unlike json.Unmarshal,
// it reads its input only once; every replica decodes every command and many rows.
func decodeJSON(raw []byte, v any) error { return jsonv2.Unmarshal(raw, v) }

// as is the decoder of one command type. It returns a *C, and reuses a spare of that type. That is safe
// because the methods of C get a copy of the value, so no row or result can point into it.
func as[C Command](body []byte, spare Command) (Command, error) {
	c, isReusable := any(spare).(*C)
	if !isReusable {
		c = new(C)
	}

	var empty C
	*c = empty // the decoder would keep absent fields, and add to maps that rows still hold
	return any(c).(Command), decodeJSON(body, c)
}

// CommandNames lists every command, in the order of the table.
func CommandNames() []string {
	names := make([]string, len(commands))
	for i, c := range commands {
		names[i] = c.name
	}
	return names
}

// Envelope is one command on its way into the log, encoded.
type Envelope struct {
	// Name and Body are the command; Body is JSON.
	Name string
	Body []byte
	// Actor and RequestID become the command's [Meta].
	Actor     string
	RequestID string
	// Fingerprint is a hash of the request that a client has sent, 0 for none. It
	// is the same on every node, also where the command depends on the node.
	Fingerprint uint64
	// Ignorable lets a reader that does not know the command skip it.
	Ignorable bool
	// Client is where the request came from that the command is for, if a client sent one.
	Client Client
	// Precondition must hold for the command to be applied; zero for none.
	Precondition Precondition
}

// Client says where a request came from. Commands carry it from [LevelAudit] on.
type Client struct {
	// Address is the client's IP address.
	Address string `json:"address,omitempty"`
	// Route is the API operation, such as "put-group".
	Route string `json:"route,omitempty"`
	// Request is the X-Request-Id of the response.
	Request string `json:"request,omitempty"`
	// Name is the name of the resource in the request path.
	Name string `json:"name,omitempty"`
}

// Seal encodes a command for the log.
func Seal(c Command, actor, requestID string) (Envelope, error) {
	if len(requestID) > maxRequestID {
		return Envelope{}, Errorf(Invalid, "request", "", "has an id of %d bytes, at most %d are allowed", len(requestID), maxRequestID)
	}
	var precondition Precondition
	if g, is := c.(guarded); is {
		c, precondition = g.Command, g.precondition
	}
	if raise, is := c.(RaiseLevel); is && raise.To > NewestLevel { // it would stop every node
		return Envelope{}, raise.errUnknown()
	}
	body, err := json.Marshal(bodyOf(c))
	if err != nil {
		return Envelope{}, Errorf(Invalid, "command", c.Name(), "cannot be encoded: %v", err)
	}
	if len(body) > MaxCommandBytes {
		return Envelope{}, Errorf(TooLarge, "command", c.Name(), "has %d bytes, at most %d are allowed", len(body), MaxCommandBytes)
	}
	return Envelope{Name: c.Name(), Body: body, Actor: actor, RequestID: requestID, Precondition: precondition}, nil
}

// bodyOf returns the value that the log has of a command.
func bodyOf(c Command) any {
	if s, is := c.(SessionCommand); is {
		return s.Command
	}
	return c
}

// Open decodes the command of an envelope.
func (e Envelope) Open() (Command, error) {
	c, err := e.decode(nil)
	if err != nil {
		return nil, err
	}
	return reflect.Indirect(reflect.ValueOf(c)).Interface().(Command), nil
}

// decode is Open without a copy: the command may be a pointer, and may overwrite spare.
func (e Envelope) decode(spare Command) (Command, error) {
	known, ok := commandsByName[e.Name]
	if !ok {
		return nil, &UnknownCommandError{Name: e.Name}
	}
	c, err := known.decode(e.Body, spare)
	if err != nil {
		// Not the decoder's own words: the answer may become a row, and those
		// differ between its versions.
		return nil, Errorf(Invalid, "command", e.Name, "does not decode").
			WithHint("its proposer may run another version")
	}
	return c, nil
}

// UnknownCommandError is a command that this binary does not know: the log was
// written by a newer version.
type UnknownCommandError struct{ Name string }

// Error names the command and what to do.
func (e *UnknownCommandError) Error() string {
	return frozen.Sprintf("the log holds the command %q, which this version does not know; start a newer paceline on this node", e.Name)
}

// commandsByName indexes the table.
var commandsByName = indexCommands()

func indexCommands() map[string]commandEntry {
	m := make(map[string]commandEntry, len(commands))
	for _, c := range commands {
		if _, twice := m[c.name]; twice {
			panic("fsm: command " + c.name + " stands in the table twice")
		}
		m[c.name] = c
	}
	return m
}

// entry makes a row of the command table.
func entry[C Command]() commandEntry {
	var c C
	return commandEntry{name: c.Name(), decode: as[C]}
}

type commandEntry struct {
	name   string
	decode decoder
	audit  auditRule
}

// audited returns the row with a rule for the audit trail.
func (e commandEntry) audited(rule auditRule) commandEntry {
	e.audit = rule
	return e
}
