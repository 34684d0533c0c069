package cluster

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/internal/rpc"
)

// The calls of this package that use JSON. The others have binary formats.
var (
	// callStatus returns a node's progress. The request may name another node, to ask whether that can be reached.
	callStatus = rpc.Call[rpc.Text, progress]{Name: methodStatus}
	// callCompare asks the leader which of some entries it has.
	callCompare = rpc.Call[comparison, []finding]{Name: methodCompare, Malformed: func(error) error { return errMalformed }}
	// callAdmit asks the leader to admit a node without a log. The response is an encoded [notice].
	callAdmit = rpc.Call[peerInfo, []byte]{Name: methodAdmit}
	// callBye reports that a node's process stops.
	callBye = rpc.Call[peerInfo, rpc.None]{Name: methodBye}
	// callPrepare asks a founder for its promise, and callBootstrap tells it to begin.
	callPrepare   = rpc.Call[founders, rpc.None]{Name: methodPrepare}
	callBootstrap = rpc.Call[founders, rpc.None]{Name: methodBootstrap}
	// callGaveUp asks the node that has collected a promise whether its attempt has failed.
	callGaveUp = rpc.Call[rpc.None, bool]{Name: methodGaveUp}
)

// sendWithin returns the sender that gives each call a time limit; 0 leaves it to the context.
func sendWithin(peers caller, limit time.Duration) rpc.Sender {
	return func(ctx context.Context, node, method string, request []byte) ([]byte, error) {
		return peers.call(ctx, limit, node, method, request)
	}
}
