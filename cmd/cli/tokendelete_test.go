package cli_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestDeletingATokenNamesWhatItLeaves(t *testing.T) {
	for _, k := range []struct {
		name   string
		level  int
		groups []string
		says   string
	}{
		{"limited", fsm.LevelOperations, []string{"web"}, "crons written with this token remain: web/nightly;"},
		{"unlimited", fsm.NewestLevel, nil, "crons written with this token remain: web/nightly;"},
		{"unlimited, written at level 11", fsm.LevelOperations, nil, "no recorded author may also be its own: web/nightly;"},
	} {
		t.Run(k.name, func(t *testing.T) {
			w := newKindWorld(t, "01PRODUCTION", k.level).withBasics()
			write := func(token fsm.Token, commands ...fsm.Command) {
				token.Role, token.Hash = fsm.RoleDeployer, []byte(strings.Repeat(token.Name[:1], 32))
				w.Must(fsm.CreateToken{Token: token})
				for _, command := range commands {
					if _, err := w.Propose(fsm.WithActor(context.Background(), token.Actor()), command); err != nil {
						t.Fatal(err)
					}
				}
			}
			cron := func(name string) fsm.Command {
				return fsm.PutCron{Cron: fsm.Cron{Group: "web", Name: name, At: "0 3 * * *", Command: []string{"/bin/true"}}}
			}
			run := fsm.StartRun{Group: "web", Command: []string{"/bin/true"}}

			write(fsm.Token{Name: "ci", Groups: k.groups}, cron("nightly"), run, run, fsm.StopRun{Group: "web", Run: 1})
			write(fsm.Token{Name: "other", Groups: []string{"web"}}, cron("others"), run)
			w.Must(fsm.RaiseLevel{To: fsm.NewestLevel})

			var out string
			if found := conforms(func() { out = w.paceline(0, "token", "delete", "ci") }); found != "" {
				t.Fatal(found)
			}
			if !strings.Contains(out, k.says) || !strings.Contains(out, "continue: web/2;") || strings.Contains(out, "others") {
				t.Errorf("got:\n%s", out)
			}
		})
	}
}
