package agent_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestAnHTTPProxyGetsNoCallsForDurableKeys(t *testing.T) {
	type env = map[string]string
	const host, proxy = "127.0.0.9", "http://proxy.test:3128"

	for name, c := range map[string]struct {
		given        env
		secret       string // the variable that has the secret "s.test"
		expand       []string
		isOrdinary   bool
		upper, lower string
	}{
		"no proxy":        {given: env{"NO_PROXY": "a.test", "HTTP_PROXY": ""}, upper: "a.test"},
		"no durable keys": {given: env{"HTTP_PROXY": proxy}, isOrdinary: true},
		"upper case":      {given: env{"HTTP_PROXY": proxy}, upper: host, lower: host},
		"all protocols":   {given: env{"all_proxy": proxy}, upper: host, lower: host},
		"one list":        {given: env{"http_proxy": proxy, "NO_PROXY": "a.test"}, upper: "a.test," + host, lower: "a.test," + host},
		"two lists":       {given: env{"ALL_PROXY": proxy, "NO_PROXY": "a.test", "no_proxy": "b.test"}, upper: "a.test," + host, lower: "b.test," + host},
		"a wildcard":      {given: env{"HTTP_PROXY": proxy, "no_proxy": "*"}, upper: "*", lower: "*"},
		"a secret proxy":  {secret: "HTTP_PROXY", upper: host, lower: host},
		"a secret list":   {given: env{"HTTP_PROXY": proxy}, secret: "no_proxy", upper: "s.test," + host, lower: "s.test," + host},
		"a reference": {
			given: env{"HTTP_PROXY": proxy, "A": "a.test", "NO_PROXY": "$A"}, expand: []string{"NO_PROXY"}, upper: "a.test," + host, lower: "a.test," + host,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLinks(t, &internalPorts{}, func(w *world) {
				check := &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/check"}} // a service's default would dial a real port
				template := fsm.Template{Name: "shop", Driver: "process", Command: "/shop", HealthCheck: check, Environment: c.given, Expand: c.expand}
				if c.secret != "" {
					w.giveSecret("s.test")
					template.Secrets = map[string]fsm.SecretUse{c.secret: {Secret: "pw"}}
				}
				group := fsm.Group{Name: "shop", Template: "shop", MaxSize: 1}
				if !c.isOrdinary {
					group.Service = &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
				}
				w.Must(fsm.PutTemplate{Template: template}, fsm.PutGroup{Group: group})
				w.Must(fsm.LaunchInstances{Group: "shop", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
				w.pass(5 * time.Second)
				w.want(w.t, "i1", fsm.Running, fsm.Healthy)

				w.mu.Lock()
				spec := w.started["i1"]
				w.mu.Unlock()
				got := maps.Clone(spec.Environment)
				if err := fsm.ExpandVariables(got, spec.Expand); err != nil || got["NO_PROXY"] != c.upper || got["no_proxy"] != c.lower {
					w.t.Errorf("NO_PROXY is %q, and no_proxy %q: %v", got["NO_PROXY"], got["no_proxy"], err)
				}

				stored, _ := w.State().Templates.Get("shop")
				if stored.Environment["no_proxy"] != c.given["no_proxy"] || !slices.Equal(stored.Expand, c.expand) {
					w.t.Errorf("the template has changed: %+v", stored)
				}
			})
		})
	}
}
