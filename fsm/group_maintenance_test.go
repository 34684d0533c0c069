package fsm_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// goldenMaintenance is an entry with every command about maintenance.
func goldenMaintenance(t *testing.T, index uint64) fsm.LogEntry {
	g := fsm.Group{Name: "maintained", Template: "deployed", Service: &fsm.Service{PathPrefix: "/maintained", ErrorPage: "<p>Sorry"}}
	return entryOf(t, index, fsm.PutGroup{Group: g}, fsm.StartMaintenance{Group: g.Name}, fsm.EndMaintenance{Group: g.Name},
		fsm.StartMaintenance{Group: g.Name, Page: "<p>Back soon", RetryAfter: fsm.Duration(time.Hour)})
}

func TestMaintenanceRights(t *testing.T) {
	operator := token("operator", 2)
	operator.Token.Role = fsm.RoleOperator

	h := &holder{t: t, m: fsm.NewMachine()}
	h.must(fsm.CloseCluster{Key: public(100)}, token("shop", 1, "shop-*"), token("deployer", 3, "web"), operator,
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/bin/true"}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", Service: &fsm.Service{}}})

	for _, c := range []struct {
		token string
		cmd   fsm.Command
		want  fsm.Kind
	}{
		{"shop", fsm.StartMaintenance{Group: "web"}, fsm.Forbidden},
		{"shop", fsm.EndMaintenance{Group: "web"}, fsm.Forbidden},
		{"operator", fsm.StartMaintenance{Group: "web", Page: "<p>"}, fsm.Forbidden},
		{"operator", fsm.StartMaintenance{Group: "web"}, ""},
		{"deployer", fsm.StartMaintenance{Group: "web", Page: "<p>"}, ""},
		{"operator", fsm.EndMaintenance{Group: "web"}, ""},
	} {
		if err := h.ask(h.actor(c.token), c.cmd); fsm.KindOf(err) != c.want {
			t.Errorf("%s, %#v: %v, want %q", c.token, c.cmd, err, c.want)
		}
	}
}

func TestPageLimits(t *testing.T) {
	h := &holder{t: t, m: fsm.NewMachine()}
	h.must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/bin/true"}})

	for extra, want := range []fsm.Kind{"", fsm.Invalid} {
		g := fsm.Group{Name: "web", Template: "web", Service: &fsm.Service{ErrorPage: strings.Repeat("<", fsm.MaxErrorPage+extra)}}
		start := fsm.StartMaintenance{Group: "web", Page: strings.Repeat("<", fsm.MaxMaintenancePage+extra)}

		for _, cmd := range []fsm.Command{fsm.PutGroup{Group: g}, start} {
			if err := h.ask("admin", cmd); fsm.KindOf(err) != want {
				t.Errorf("%s with %d bytes above the limit: %v", cmd.Name(), extra, err)
			}
		}
	}
}
