package agent_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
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

func TestWhoGetsATurnSecretAndLoopback(t *testing.T) {
	for name, c := range map[string]struct {
		hasTurns, getsOne bool
		environment       map[string]string
	}{
		"turns":                    {hasTurns: true, getsOne: true},
		"a template that sets one": {hasTurns: true, getsOne: true, environment: map[string]string{durablekeys.TurnSecretVariable: "mine"}},
		"no turns":                 {},
	} {
		t.Run(name, func(t *testing.T) {
			inBubbleAt(t, fsm.OldestLevel, nil, func(w *world) {
				w.stop()
				w.internalPorts = &internalPorts{}
				w.start()

				check := &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/check"}} // a service's default would dial a real port
				durable := &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
				w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "fake", HealthCheck: check, Turns: c.hasTurns, Environment: c.environment}})
				w.Must(fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "shop", MaxSize: 20, Service: durable}})
				w.Must(fsm.LaunchInstances{Group: "shop", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}, {ID: "i2", Node: node}}})
				w.pass(5 * time.Second)

				w.want(w.t, "i1", fsm.Running, fsm.Healthy)
				row, _ := w.State().Instances.Get("i1")
				got, isSet := w.environment("i1")[durablekeys.TurnSecretVariable]
				if isSet != c.getsOne {
					w.t.Fatalf("the variable is %q", got)
				}

				if isLoopback := w.started["i1"].Loopback; isLoopback != c.getsOne {
					w.t.Errorf("starts on loopback: %t", isLoopback)
				}

				isTheProxies := got != "" && got == w.State().TurnSecretOf(row)
				isShared := got == w.environment("i2")[durablekeys.TurnSecretVariable]
				if isSet && (!isTheProxies || isShared) {
					w.t.Errorf("the secret %q is not the one that proxies send to this instance alone", got)
				}
			})
		})
	}
}
