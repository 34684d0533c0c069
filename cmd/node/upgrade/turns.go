package upgrade

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// turnCall is a call for the leader of a durable key. The key need not be UTF-8.
type turnCall struct {
	Group string `json:"group"`
	Key   []byte `json:"key"`
	Call  []byte `json:"call"`
}

// turnAnswer is the result of that call.
type turnAnswer struct {
	Answer []byte     `json:"answer"`
	Error  *fsm.Error `json:"error,omitempty"`
}

// CallLeader implements [keyservice.Relay].
func (r keysRelay) CallLeader(ctx context.Context, group, key string, call []byte) ([]byte, error) {
	var a turnAnswer
	if err := r.callOnce(ctx, pathTurn, turnCall{Group: group, Key: []byte(key), Call: call}, &a); err != nil {
		return nil, err
	}
	if a.Error != nil {
		return nil, a.Error
	}
	return a.Answer, nil
}

func (p *Process) serveTurn(w http.ResponseWriter, r *http.Request) {
	var c turnCall
	if !decode(w, r, &c) || p.ownKeys(w) == nil {
		return
	}

	answer, err := p.Node().DurableKeys().Caller().CallLeader(r.Context(), c.Group, string(c.Key), c.Call)
	a := turnAnswer{Answer: answer}
	if err != nil {
		a.Error = fsm.Errorf(fsm.KindOf(err), "", "", "%v", err)
	}
	respond(w, a)
}
