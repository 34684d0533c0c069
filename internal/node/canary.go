package node

import (
	"context"
	"encoding/json"

	"github.com/pacelinehq/paceline/scaling/canary"
)

// serveTallies answers the leader with what this node's proxy has measured of canaries.
func (n *Node) serveTallies(context.Context, []byte) ([]byte, error) {
	var tallies map[string]*canary.Tally
	if n.proxy != nil {
		tallies = n.proxy.Tallies()
	}
	return json.Marshal(tallies)
}

// Tallies implements [scaling.Proxies].
func (n *Node) Tallies(ctx context.Context, take func(node string, tallies map[string]*canary.Tally)) {
	_ = n.askAll(ctx, callTallies, nil, func(node string, answer []byte) error { // the caller sees who is missing
		var tallies map[string]*canary.Tally
		if err := json.Unmarshal(answer, &tallies); err != nil {
			return err
		}
		take(node, tallies)
		return nil
	})
}
