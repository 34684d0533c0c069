package cli_test

import (
	"context"
	"net/http"
	"net/http/httptest"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// plainSecrets stores values as they are.
type plainSecrets struct{}

func (plainSecrets) OpenSecret(_ context.Context, s *fsm.Secret) ([]byte, error) {
	return s.Sealed, nil
}

// webhooks starts a receiver, and sets the secrets hook and beat to URLs that it accepts, gone to one
// that it does not, and password to no URL.
func webhooks(ts *testscript.TestScript, _ bool, _ []string) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /hook", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /beat", func(http.ResponseWriter, *http.Request) {})
	receiver := httptest.NewServer(mux)
	ts.Defer(receiver.Close)

	c := clusterOf(ts)
	c.Must(fsm.CloseCluster{Key: make([]byte, 32)}, fsm.PutSecret{Secret: "password", Sealed: []byte("hunter2")})
	for _, name := range []string{"hook", "beat", "gone"} {
		c.Must(fsm.PutSecret{Secret: name, Sealed: []byte(receiver.URL + "/" + name + "\n")})
	}
}

// undelivered NOTIFIER ERROR records a failed message, as the leader does.
func undelivered(ts *testscript.TestScript, _ bool, args []string) {
	c := clusterOf(ts)
	state, _ := c.State().NotifierStates.Get(args[0])
	c.Must(fsm.RecordDelivery{Term: fsmtest.Term, Notifier: args[0], Generation: state.Generation, Error: args[1]})
}
