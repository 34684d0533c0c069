//go:build linux

package e2e_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// alarmFleet runs the programs of testdata/alarms, each as the group "app".
type alarmFleet struct {
	*installation
	web *http.Client
}

func startAlarmFleet(t *testing.T, nodes int, pythonModules ...string) *alarmFleet {
	tier.RequireProgram(t, python)
	for _, module := range pythonModules {
		if exec.Command(python, "-c", "import "+module).Run() != nil {
			t.Skipf("needs Debian's Python module %s, which e2e/apps/install.sh installs", module)
		}
	}

	transport := &http.Transport{MaxIdleConnsPerHost: 16, TLSClientConfig: &tls.Config{ServerName: "shop.test", InsecureSkipVerify: true}}
	t.Cleanup(transport.CloseIdleConnections)
	f := &alarmFleet{installation: install(t, nodes), web: &http.Client{Transport: transport}}
	f.reachesNewestLevel()
	for _, name := range []string{"storage.py", "tasks.py", "guarded.py", "calls.py"} {
		f.copyFile("programs/"+name, "testdata/alarms/"+name)
	}
	return f
}

// serve deploys a program for the first time.
func (f *alarmFleet) serve(program, flags string) {
	f.t.Helper()
	f.cli(append([]string{"deploy", "app", "--command", f.files + "/programs/" + program},
		strings.Fields("--cpu 0.1 --durable --check tcp --check-timeout 10s --check-grace 5m "+flags)...)...)
	f.settled("app-data", len(f.nodes))
}

// await polls slowly, because most checks start a process.
func (f *alarmFleet) await(within time.Duration, what string, check func() error) {
	f.t.Helper()
	if err := harness.Poll(f.t.Context(), within, 300*time.Millisecond, check); err != nil {
		f.t.Fatalf("not within %s: %s: %v", within, what, err)
	}
}

func (f *alarmFleet) send(method, url string) (status int, err error) {
	req, err := http.NewRequestWithContext(f.t.Context(), method, url, nil)
	if err != nil {
		return 0, err
	}
	req.Host = "shop.test"

	resp, err := f.web.Do(req)
	if err != nil {
		return 0, err
	}
	_, err = readAll(resp.Body, nil)
	return resp.StatusCode, err
}

// setAlarms gives the keys KIND-0, KIND-1 and so on an alarm after a delay.
func (f *alarmFleet) setAlarms(kind string, keys int, seconds float64) {
	const clients = 4
	var wg sync.WaitGroup
	for first := range clients {
		wg.Go(func() {
			for n := first; n < keys; n += clients {
				status, err := f.send("POST", fmt.Sprintf("http://%s/k/%s-%d?alarm=%g", f.nodes[n%len(f.nodes)].traffic(), kind, n, seconds))
				if status != http.StatusOK {
					f.t.Errorf("key %s-%d: status %d: %v", kind, n, status, err)
				}
			}
		})
	}
	if wg.Wait(); f.t.Failed() {
		f.t.FailNow()
	}
}

// ringAtOnce has the alarms that a function sets fall due together.
func (f *alarmFleet) ringAtOnce(set func()) {
	f.cli("keyspace", "update", "app-data", "--alarms-paused")
	set()
	f.cli("keyspace", "update", "app-data", "--alarms-paused=false")
}

// counted returns a value that the programs count.
func (f *alarmFleet) counted(key, name string) int {
	f.t.Helper()
	var state client.DurableState
	must(f.t, json.Unmarshal([]byte(f.cli("durable", "get", "app", key, "-o", "json")), &state))
	for _, v := range state.Values {
		if v.Name == name {
			n, err := strconv.Atoi(v.JSON)
			must(f.t, err)
			return n
		}
	}
	return 0
}

// awaitHandled waits until a key's alarm has been handled once, and cleared.
func (f *alarmFleet) awaitHandled(key string) {
	f.t.Helper()
	f.await(12*settleDeadline, "the alarm of "+key, func() error {
		if out := f.cli("durable", "get", "app", key, "-o", "json"); strings.Contains(out, `"alarm"`) || f.counted(key, "alarms") != 1 {
			return fmt.Errorf("the key is %s", out)
		}
		return nil
	})
}

func (f *alarmFleet) awaitFailure(key, reason string) {
	f.t.Helper()
	f.await(4*settleDeadline, "the failure of the alarm of "+key, func() error {
		if out := f.cli("durable", "get", "app", key); !strings.Contains(out, reason) {
			return fmt.Errorf("the key is %s", out)
		}
		return nil
	})
}
