package remote_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

type clusterAtNoon struct{ *wire }

func (clusterAtNoon) Now() time.Time { return noon }

func historyWithAFailure() *turnhistory.History {
	h := turnhistory.New(clusterAtNoon{})
	h.Add(&turns.Outcome{
		Key: "a", Keyspace: 7, ID: "m1", Kind: "message", Cause: turnjson.Cause{Kind: "message", From: "b"}, JSON: []byte("{}"), Version: 2,
		Arrived: noon, Time: noon, InQueue: 3, InProgram: 4, InCommit: 5, Result: durablekeys.TurnFailed, Status: 500,
	})
	return h
}

func TestTurnHistoriesNameTheNodesThatDoNotRespond(t *testing.T) {
	q, serving, older := durablekeys.TurnQuery{Keyspace: 7, Key: []byte("a"), ID: "m1"}, newLaterWire(), newWire()
	nodes := serving.state.Nodes.Len()
	older.handlers["turn-history"] = func(context.Context, []byte) ([]byte, error) { return nil, errors.New("unknown call") }

	if list, missing := remote.NewTurnHistories(serving).Turns(t.Context(), q); len(list.Records) != nodes || list.Records[0].Node == "" || len(missing) > 0 {
		t.Errorf("the turns are %+v, and %q are missing", list, missing)
	}
	if list, missing := remote.NewTurnHistories(older).Turns(t.Context(), q); len(list.Records) > 0 || len(missing) != nodes {
		t.Errorf("nodes without the call have the turns %+v, and %q are missing", list, missing)
	}
}
