package cli_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestATemplateShowsThatItsCheckAcceptsRedirects(t *testing.T) {
	for _, k := range []struct {
		level int
		check string
		want  bool
	}{
		{fsm.LevelDefaults - 1, fsm.CheckHTTP, true},
		{fsm.LevelDefaults - 1, fsm.CheckTCP, false},
		{fsm.LevelDefaults, fsm.CheckHTTP, false},
	} {
		w := newKindWorld(t, "01PRODUCTION", k.level)
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, HealthCheck: &fsm.HealthCheck{Type: k.check}}})
		w.Must(fsm.RaiseLevel{To: fsm.NewestLevel})

		var out string
		if found := conforms(func() { out = w.paceline(0, "template", "get", "web", "-o", "wide") }); found != "" {
			t.Fatal(found)
		}
		if strings.Contains(out, "status 200-399") != k.want {
			t.Errorf("a %s check of level %d is shown as:\n%s", k.check, k.level, out)
		}
	}
}
