package agent_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestAnInstanceGetsATokenOfItsOwn(t *testing.T) {
	inBubble(t, func(t *fsm.Template) { t.Environment = map[string]string{"A": "1"} }, func(w *world) {
		w.launchAndWait("i1", "i2")
		one, two := w.environment("i1"), w.environment("i2")
		token := one["PACELINE_TOKEN"]
		if !strings.HasPrefix(token, "pli_i1_") || len(token) != len("pli_i1_")+22 || one["A"] != "1" || token[7:] == two["PACELINE_TOKEN"][7:] {
			t.Fatalf("got %q and %q", one, two)
		}
		valid := func() bool {
			i, _ := w.State().InstanceByToken(token)
			return i != nil && i.ID == "i1"
		}
		if !valid() {
			t.Error("the state does not know the token")
		}
		// The next process of the node finds the instance running.
		w.stop()
		w.comeBack()
		w.pass(time.Minute)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		if !valid() {
			t.Error("the token ended with the node's process")
		}
		w.onceEach()
	})
}

func TestATemplatesTokenStays(t *testing.T) {
	for _, name := range []string{"PACELINE_TOKEN", "PACELINE_TOKEN_FILE"} {
		inBubble(t, func(t *fsm.Template) { t.Environment = map[string]string{name: "given"} }, func(w *world) {
			w.launchAndWait("i1")
			if env := w.environment("i1"); len(env) != 1 || env[name] != "given" {
				t.Errorf("%s: got %q", name, env)
			}
		})
	}
}
