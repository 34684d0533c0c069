package machines_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/machines"
	"github.com/pacelinehq/paceline/fsm"
)

// The machines of most tests.
const a, b, c, d = "203.0.113.1", "203.0.113.2", "203.0.113.3", "203.0.113.4"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v (hint: %s)", err, exit.ProblemOf(err).Hint)
	}
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error; want one with %q", parts)
	}

	p := exit.ProblemOf(err)
	for _, part := range parts {
		if !strings.Contains(p.Detail+"\n"+p.Hint, part) {
			t.Errorf("the error lacks %q: %s\nhint: %s", part, p.Detail, p.Hint)
		}
	}
}

// story runs a test in virtual time, with the empty machines a to d.
func story(t *testing.T, name string, test func(*testing.T, *world)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) { test(t, newWorld(t, a, b, c, d)) })
	})
}

// wantCluster checks that exactly one cluster was founded, that it has exactly these machines, and that this computer has its keys.
func (w *world) wantCluster(version string, addresses ...string) {
	t := w.t
	t.Helper()
	if len(w.clusters) != 1 {
		t.Fatalf("%d clusters were founded", len(w.clusters))
	}
	cluster, login := w.clusters[0], w.login()
	if cluster.Name != "production" || len(cluster.Nodes) != len(addresses) || len(login.Machines) != len(addresses) || login.Cluster != cluster.ID {
		t.Fatalf("the cluster is %+v, and the login %+v", cluster, login)
	}

	for _, address := range addresses {
		h := w.hosts[address]
		isComplete := w.isAlive(h) && versionOf(h.Running) == version && h.Installed == h.Running && h.Staged == ""
		if !isComplete || len(h.Network.Machines) != len(addresses) || strings.Count(h.setting("JOIN"), ":7701") != len(addresses) || strings.Contains(h.Settings, "plj1") {
			t.Fatalf("%s is not complete: %s", address, encode(h))
		}
		for _, other := range addresses {
			if !h.trusts(w.hosts[other]) {
				t.Fatalf("%s does not admit %s", address, other)
			}
		}
	}

	files, _ := filepath.Glob(filepath.Join(w.logins.Dir(), "*.recovery-key"))
	if len(files) != 1 || !opens(files[0], cluster.RecoveryKey) {
		t.Fatalf("%q is not the cluster's recovery key", files)
	}
}

func opens(file string, public []byte) bool {
	text, _ := os.ReadFile(file)
	key, err := peer.ParseRecoveryKey(strings.TrimSpace(string(text)))
	return err == nil && bytes.Equal(key.SealKey(), public)
}

func TestRenamedClusterKeepsItsMachines(t *testing.T) {
	story(t, "live", func(t *testing.T, w *world) {
		must(t, w.create("production", a, b, c))
		renamed := w.login()
		renamed.Name, w.loginName = "live", "live"
		must(t, w.logins.Save(renamed))
		must(t, w.logins.Remove("production"))

		must(t, w.add("v1", d))
		must(t, w.remove(a))
		must(t, w.upgrade("v2", machines.UpgradeRequest{}))
		w.wantCluster("v2", b, c, d)

		// Without a login, only the founding name fits, also on the machine that came later.
		must(t, w.logins.Remove("live"))
		wantError(t, w.create("staging", b, c, d), "belongs to another cluster, production")
		must(t, w.create("production", b, c, d))
	})
}

func TestCreate(t *testing.T) {
	for name, addresses := range map[string][]string{"one": {a}, "public": {a, b, c}, "private": {"10.0.0.1", "10.0.0.2", "10.0.0.3"}} {
		story(t, name, func(t *testing.T, _ *world) {
			w := newWorld(t, addresses...)
			must(t, w.create("production", addresses...))
			w.wantCluster("v1", addresses...)

			first := w.hosts[addresses[0]]
			if first.Network.HasWireGuard() == (name == "private") || first.Node != "debian" {
				t.Errorf("the first machine is %s", encode(first))
			}
			for variable, want := range map[string]string{"DOCKER": "true", "TRUST_DEPLOYERS": "true", "HTTP_ADDR": ":80", "HTTPS_ADDR": ":443", "ADVERTISE": "auto"} {
				if got := first.setting(variable); got != want {
					t.Errorf("%s is %q, want %q", variable, got, want)
				}
			}

			before := w.state()
			must(t, w.create("production", addresses...))
			if w.state() != before {
				t.Error("a second run has changed something")
			}
		})
	}
}

// TestSecondRunFinishes kills each command before and after each of its calls.
func TestSecondRunFinishes(t *testing.T) {
	createTwo := func(w *world) error { return w.create("production", a, b) }
	for name, test := range map[string]struct {
		prepare, first, second func(*world) error
		version                string
		want                   []string
	}{
		"create":  {first: createTwo, second: func(w *world) error { return w.create("production", b, a) }, version: "v1", want: []string{a, b}},
		"add":     {prepare: createTwo, first: func(w *world) error { return w.add("v1", c) }, version: "v1", want: []string{a, b, c}},
		"remove":  {prepare: createTwo, first: func(w *world) error { return w.remove(a) }, version: "v1", want: []string{b}},
		"upgrade": {prepare: createTwo, first: func(w *world) error { return w.upgrade("v2", machines.UpgradeRequest{}) }, version: "v2", want: []string{a, b}},
	} {
		story(t, name, func(t *testing.T, _ *world) {
			if test.second == nil {
				test.second = test.first
			}

			for killAt := 1; killAt < 1000; killAt++ {
				w := newWorld(t, a, b, c)
				if test.prepare != nil {
					must(t, test.prepare(w))
				}

				w.killAt = killAt
				if test.first(w) == nil {
					t.Logf("killed at %d moments", killAt-1)
					return
				}
				w.wantNoLostKey()

				if err := test.second(w); err != nil {
					t.Fatalf("after a kill at moment %d: %v", killAt, err)
				}
				w.wantCluster(test.version, test.want...)
				if name == "remove" && w.hosts[a].Network != nil {
					t.Fatalf("after a kill at moment %d, the removed machine keeps its private network", killAt)
				}
				if previous := versionOf(w.hosts[a].Previous); name == "upgrade" && previous != "v1" {
					t.Fatalf("after a kill at moment %d, a rollback would install %q", killAt, previous)
				}
			}
			t.Fatal("the command never ends")
		})
	}
}

// wantNoLostKey checks that the cluster has no recovery key that this computer lacks.
func (w *world) wantNoLostKey() {
	files, _ := filepath.Glob(filepath.Join(w.logins.Dir(), "*.recovery-key*"))
	for _, cluster := range w.clusters {
		if cluster.RecoveryKey != nil && !slices.ContainsFunc(files, func(file string) bool { return opens(file, cluster.RecoveryKey) }) {
			w.t.Fatal("the cluster has a recovery key that is not saved")
		}
	}
}

// TestUnfitMachineChangesNothing spoils the machine d, and names it in `create` and in `add`.
func TestUnfitMachineChangesNothing(t *testing.T) {
	other := func(name string) func(*world, *host) {
		return func(w *world, _ *host) {
			own := w.logins
			w.logins = storeIn(w.t.TempDir())
			must(w.t, w.create(name, d))
			w.logins = own
		}
	}

	for _, test := range []struct {
		name  string
		spoil func(*world, *host)
		want  string
	}{
		{"host key", func(_ *world, h *host) { h.sshError = "the host key has changed" }, "the host key has changed"},
		{"system", func(_ *world, h *host) { h.platform = "FreeBSD amd64" }, "is a freebsd/amd64 machine"},
		{"no binary", func(_ *world, h *host) { h.platform = "Linux aarch64" }, "make dist PLATFORMS=linux/arm64"},
		{"kernel", func(_ *world, h *host) { h.kernel = "5.4.0-200-generic" }, "runs Linux 5.4.0"},
		{"systemd", func(_ *world, h *host) { h.lacksSystemd = true }, "does not run systemd"},
		{"no apt", func(_ *world, h *host) { h.Programs = h.Programs[1:] }, "has no apt-get"},
		{"disk", func(_ *world, h *host) { h.freeKiB = 100 << 10 }, "has 100 MiB free"},
		{"clock", func(_ *world, h *host) { h.clockOffset = time.Minute }, "is 1m0s ahead"},
		{"taken port", func(_ *world, h *host) { h.listeners = `tcp LISTEN 0 511 [::]:80 [::]:* users:(("nginx",pid=7,fd=6))` }, `"nginx" listens on port tcp/80`},
		{"closed port", func(_ *world, h *host) { h.isPortClosed = true }, "cannot reach root@" + d + " at " + d + ", UDP port 51820"},
		{"data", func(_ *world, h *host) { h.HasData = true }, "has the data of a node"},
		{"package", func(_ *world, h *host) { h.HasUnit = true }, "installed in another way"},
		{"damaged claim", func(_ *world, h *host) { h.Claim = "{" }, "its claim is damaged"},
		{"other cluster", other("staging"), "belongs to another cluster, staging"},
		{"namesake", other("production"), "named production"},
	} {
		for _, verb := range []string{"create", "add"} {
			story(t, verb+"/"+test.name, func(t *testing.T, w *world) {
				command := func() error { return w.create("production", a, b, d) }
				if verb == "add" {
					must(t, w.create("production", a, b))
					command = func() error { return w.add("v1", c, d) }
				}
				test.spoil(w, w.hosts[d])

				before := w.state()
				wantError(t, command(), test.want, "nothing was changed")
				if w.state() != before {
					t.Errorf("the state was %s\nand is %s", before, w.state())
				}
			})
		}
	}
}

// TestRefusals begins with a cluster on a, b and c.
func TestRefusals(t *testing.T) {
	lose := func(w *world, address string) { w.hosts[address].Running, w.hosts[address].sshError = "", "timed out" }
	logOut := func(w *world) { must(w.t, w.logins.Remove("production")) }
	upgrade := func(w *world) error { return w.upgrade("v2", machines.UpgradeRequest{}) }
	rollBack := func(w *world) error { return w.upgrade("v2", machines.UpgradeRequest{RollBack: true}) }
	forgetLast := func(w *world) {
		login := w.login()
		login.Machines = login.Machines[:2]
		must(w.t, w.logins.Save(login))
	}

	for _, test := range []struct {
		name    string
		prepare func(*world)
		command func(*world) error
		want    string
	}{
		{"name is taken", nil, func(w *world) error { return w.create("production", d) }, "was created with other machines"},
		{"name of a lost cluster", func(w *world) { lose(w, a); lose(w, b); lose(w, c) }, func(w *world) error { return w.create("production", d) }, "paceline logout"},
		{"all data is gone", func(w *world) {
			logOut(w)
			for _, h := range w.hosts {
				h.HasData, h.ClusterID, h.Running = false, "", ""
			}
		}, func(w *world) error { return w.create("production", a, b, c) }, "none of these machines has its data"},
		{"login with some machines", logOut, func(w *world) error { return w.create("production", a, b) }, "has the machine " + c},
		{"same machine twice", func(w *world) { w.hosts["alias"] = w.hosts[d] }, func(w *world) error { return w.add("v1", d, "alias") }, "have the same address"},
		{"add another version", nil, func(w *world) error { return w.add("v2", d) }, "runs version v1, but the new machines would get v2"},
		{"add a reinstalled machine", func(w *world) { w.hosts[c] = newHost(c) }, func(w *world) error { return w.add("v1", c) }, "first remove its former node"},
		{"add without a live member", func(w *world) { w.hosts[c].sshError = "refused" }, func(w *world) error { return w.add("v1", d) }, "refused"},
		{"add with an old login", forgetLast, func(w *world) error { return w.add("v1", d) }, "has the machine " + c},
		{"add beside the tunnel's subnet", func(w *world) { w.hosts[d].routes = `[{"dst":"10.0.0.0/8"}]` }, func(w *world) error { return w.add("v1", d) }, "overlaps"},
		{"add a copy of a lost machine", func(w *world) { w.hosts["copy"] = new(*w.hosts[c]); w.hosts["copy"].Running = ""; lose(w, c) }, func(w *world) error { return w.add("v1", "copy") }, "knows on another machine"},
		{"remove with an old login", forgetLast, func(w *world) error { return w.remove(a) }, "has the machine " + c},
		{"upgrade to an older version", func(w *world) { must(w.t, w.upgrade("0.10.0", machines.UpgradeRequest{})) }, func(w *world) error { return w.upgrade("0.10.0-dev.7.gabc", machines.UpgradeRequest{}) }, "has the older version"},
		{"remove an unknown machine", nil, func(w *world) error { return w.remove(d) }, "has no machine"},
		{"remove a live node without ssh", func(w *world) { w.hosts[a].sshError = "refused" }, func(w *world) error { return w.remove(a) }, "counts as alive"},
		{"remove through a wrong target", func(w *world) { w.hosts["old"], w.hosts[a] = w.hosts[a], w.hosts[b] }, func(w *world) error { return w.remove(a) }, "does not run node debian"},
		{"remove needed data", func(w *world) { w.clusters[0].leaveError = &client.Problem{Code: fsm.Conflict, Detail: "has a volume"} }, func(w *world) error { return w.remove(a) }, "has a volume"},
		{"remove the last", func(w *world) { must(w.t, w.remove(a)); must(w.t, w.remove(b)) }, func(w *world) error { return w.remove(c) }, "is the last machine"},
		{"upgrade without a machine", func(w *world) { lose(w, c) }, upgrade, "timed out"},
		{"upgrade with a stopped node", func(w *world) { w.hosts[c].Running = "" }, upgrade, "node debian-3 on root@" + c + " is down"},
		{"upgrade with an old login", forgetLast, upgrade, "has no machine for node debian-3"},
		{"upgrade without a stopped node's machine", func(w *world) { forgetLast(w); w.hosts[c].Running = "" }, upgrade, "has no machine for node debian-3"},
		{"roll back without an upgrade", nil, rollBack, "has no earlier binary"},
		{"roll back a risen level", func(w *world) { must(w.t, w.upgrade("v2+", machines.UpgradeRequest{})) }, rollBack, "has risen from 17 to 18"},
	} {
		story(t, test.name, func(t *testing.T, w *world) {
			must(t, w.create("production", a, b, c))
			if test.prepare != nil {
				test.prepare(w)
			}

			before := w.state()
			wantError(t, test.command(w), test.want)
			if w.state() != before {
				t.Errorf("the state was %s\nand is %s", before, w.state())
			}
		})
	}
}

func TestStories(t *testing.T) {
	story(t, "a lost machine is replaced", func(t *testing.T, w *world) {
		must(t, w.create("production", a, b, c))
		w.hosts[a].Running, w.hosts[a].sshError = "", "timed out"

		must(t, w.add("v1", d))
		if join := w.hosts[d].setting("JOIN"); strings.Count(join, ",") != 3 {
			t.Errorf("the join list %s lacks the machine that is down", join)
		}
		must(t, w.remove("debian"))
		w.wantCluster("v1", b, c, d)
	})

	story(t, "a removed machine keeps its data", func(t *testing.T, w *world) {
		must(t, w.create("production", a, b, c))
		must(t, w.remove("root@"+a))
		w.wantCluster("v1", b, c)
		wantError(t, w.add("v1", a), "has the data of a node")
	})

	story(t, "a stopped node's instances keep their firewall", func(t *testing.T, w *world) {
		must(t, w.create("production", a, b, c))
		w.hosts[a].Running = ""

		must(t, w.remove(a))
		w.wantCluster("v1", b, c)
		if w.hosts[a].Network == nil {
			t.Error("the private network was removed")
		}
	})

	story(t, "create does not restore a revoked recovery key", func(t *testing.T, w *world) {
		create := func() (file string) {
			result, err := w.run("v1", func(ctx context.Context, o *machines.Operator) (*machines.Result, error) {
				return o.Create(ctx, "production", request([]string{a}))
			})
			must(t, err)
			return result.RecoveryKeyFile
		}
		old := create()
		cluster := w.clusters[0]
		revoked := cluster.RecoveryKey
		cluster.Tokens, cluster.RecoveryKey = nil, nil // as reset-access does

		current := create()
		if bytes.Equal(cluster.RecoveryKey, revoked) || !opens(current, cluster.RecoveryKey) || !opens(old, revoked) {
			t.Errorf("the old key is in %q, and the current one in %q", old, current)
		}
		if again := create(); again != current {
			t.Errorf("a further run names %q, want %q", again, current)
		}
	})

	story(t, "a rollback begins with the node that has failed", func(t *testing.T, w *world) {
		must(t, w.create("production", a, b, c))
		w.hosts[b].breaks = "v2"
		wantError(t, w.upgrade("v2", machines.UpgradeRequest{}), "node debian-2 has not come back healthy")

		must(t, w.upgrade("v2", machines.UpgradeRequest{RollBack: true}))
		w.wantCluster("v1", a, b, c)
	})

	story(t, "a founder without data is removed and joins again", func(t *testing.T, w *world) {
		must(t, w.create("production", a, b, c))
		w.hosts[a].HasData, w.hosts[a].ClusterID, w.hosts[a].Running = false, "", ""
		wantError(t, w.create("production", a, b, c), "has been node debian, but lacks its data", "nothing was changed")

		must(t, w.remove(a))
		must(t, w.add("v1", a))
		w.wantCluster("v1", a, b, c)
	})

	story(t, "create replaces a revoked token", func(t *testing.T, w *world) {
		must(t, w.create("production", a))
		w.clusters[0].Tokens = nil
		must(t, w.create("production", a))
		must(t, w.add("v1", b))
	})

	story(t, "a second computer gets a login, and keeps the recovery key", func(t *testing.T, w *world) {
		must(t, w.create("production", a, b, c))
		first := w.logins
		w.logins = storeIn(t.TempDir())

		must(t, w.create("production", c, b, a))
		if files, _ := os.ReadDir(w.logins.Dir()); len(files) != 1 || len(w.login().Machines) != 3 {
			t.Errorf("it has the files %v", files)
		}
		w.logins = first
		w.wantCluster("v1", a, b, c)
	})

	story(t, "a new machine inherits the settings but not the zone", func(t *testing.T, w *world) {
		r := request([]string{a})
		r.Settings = []machines.Setting{{Flag: "zone", Value: "a"}, {Flag: "docker", Value: "false"}, {Flag: "allow", Value: `/opt/my "app"`}}
		_, err := w.run("v1", func(ctx context.Context, o *machines.Operator) (*machines.Result, error) {
			return o.Create(ctx, "production", r)
		})
		must(t, err)
		must(t, w.add("v1", b))

		h := w.hosts[b]
		if w.hosts[a].setting("ZONE") != "a" || h.setting("ZONE") != "" || h.setting("ALLOW") != `"/opt/my \"app\""` || slices.Contains(h.Programs, "dockerd") {
			t.Errorf("the new machine is %s", encode(h))
		}
	})

	story(t, "ufw gets rules, and the tunnel avoids a route", func(t *testing.T, w *world) {
		h := w.hosts[b]
		h.Programs, h.routes = append(h.Programs, "active-ufw"), `[{"dst":"10.0.0.0/8"}]`
		must(t, w.create("production", a, b))

		want := []string{"allow from " + a + " to any port 51820 proto udp", "allow in on paceline0", "allow in on docker0", "allow 80/tcp", "allow 443/tcp"}
		if !slices.Equal(h.UFWRules, want) || w.hosts[a].UFWRules != nil || w.hosts[a].Network.Subnet.String() != "172.29.0.0/16" {
			t.Errorf("the state is %s", w.state())
		}
	})

	for name, spoil := range map[string]func(*host){"refuses the binary": func(h *host) { h.refuses = "v2" }, "is never ready": func(h *host) { h.breaks = "v2" }} {
		story(t, "an upgrade stops at a node that "+name, func(t *testing.T, w *world) {
			must(t, w.create("production", a, b, c))
			spoil(w.hosts[b])

			wantError(t, w.upgrade("v2", machines.UpgradeRequest{}), "paceline cluster upgrade --roll-back")
			if slices.Contains(w.switches, "debian-3") {
				t.Errorf("it has upgraded %v", w.switches)
			}

			w.hosts[a].Running = "" // a node that has crashed meanwhile is started
			must(t, w.upgrade("v2", machines.UpgradeRequest{RollBack: true}))
			w.wantCluster("v1", a, b, c)
		})
	}

	story(t, "no rollback is offered once the level has risen", func(t *testing.T, w *world) {
		must(t, w.create("production", a, b))
		w.hosts[b].breaks = "v2+"
		wantError(t, w.upgrade("v2+", machines.UpgradeRequest{}), "node debian-2 has not come back healthy", "cannot be rolled back")
	})
}
