package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// echoesSecret replies with each secret that it has got.
func echoesSecret(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	_, _ = fmt.Fprint(w, "200 ", r.Header.Values(durablekeys.TurnSecretHeader))
}

// giveToNewOwner gives all keys to a new instance of the version with turns, which has a token. It returns its secret.
func (f *turnFleet) giveToNewOwner(id, address string) string {
	_, hash := fsm.NewInstanceToken(id, [16]byte{1})
	f.Must(
		fsm.LaunchInstances{Group: "web", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: id, Node: "n1"}}},
		fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{
			{ID: id, State: fsm.Starting, Address: address, Incarnation: 1, TokenSHA256: hash},
			{ID: id, State: fsm.Running, Health: fsm.Healthy},
		}},
	)
	f.giveTo(id)
	return fsm.TurnSecret(hash)
}

func TestOnlyATurnHasItsOwnersSecret(t *testing.T) {
	const forged = durablekeys.TurnSecretHeader + ": forged"
	for name, s := range map[string]fsm.Service{"HTTP/1.1": {}, "h2c": {InstanceProtocol: fsm.InstanceH2C}} {
		t.Run(name, func(t *testing.T) {
			f := newTurnFleet(t, s, echoesSecret)
			serve := f.server
			if s.InstanceProtocol == fsm.InstanceH2C {
				serve = f.h2cServer
			}

			for _, owner := range []string{"first", "second"} {
				want := "[" + f.giveToNewOwner(owner, serve(echoesSecret)) + "]"
				f.ask(getOf("/lots/a", forged)).want(t, 200, want)

				reply, err := f.run(t.Context(), "message", "a", "{}")
				if err != nil || reply != "200 "+want {
					t.Errorf("a message to %s has the secrets %q, want %s: %v", owner, reply, want, err)
				}
			}

			f.ask(getOf("/lots/a", "Accept: text/event-stream", forged)).want(t, 200, "200 []")

			f.takeWith(func(head, _ []byte) ([]byte, error) {
				if strings.Contains(string(head), durablekeys.TurnSecretHeader) {
					t.Errorf("the turn's JSON would have a secret: %s", head)
				}
				return turnResponse("200", "text/plain", "taken"), nil
			})
			f.ask(getOf("/lots/a", forged)).want(t, 200, "taken")
		})
	}
}

func TestARefusedTurnNamesItsRemedy(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, replies(http.StatusForbidden, ""))
	f.ask(postTo("/lots/a", "{}")).wantProblem(t, 502, durablekeys.TurnSecretVariable)
}
