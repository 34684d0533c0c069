package compose_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

var shop = files{"a.conf": "x", "compose.yaml": `
name: shop
services:
  db: {image: db, volumes: [data:/data]}
  migrate: {image: app, depends_on: [db]}
  web:
    image: app
    depends_on: {migrate: {condition: service_completed_successfully}}
    volumes: [./a.conf:/a.conf]
    secrets: [key]
    x-paceline: {minSize: 2, maxSize: 5}
  dump: {image: db, profiles: [tools], volumes: [data:/data]}
volumes: {data: }
secrets: {key: {environment: KEY}}
`}

func (f files) selecting(t *testing.T, s compose.Selection, facts compose.Facts) outcome {
	t.Helper()
	return translateIn(t, f.write(t), compose.Options{Selection: &s}, facts)
}

func only(services ...string) compose.Selection { return compose.Selection{Services: services} }

func (o outcome) wantGroups(t *testing.T, want string) {
	t.Helper()
	if o.Result == nil {
		t.Fatalf("refused: %s", o.refusal)
	}

	var groups []string
	for _, r := range o.Resources {
		if r.Kind == fsm.KindGroup {
			groups = append(groups, strings.TrimPrefix(r.Name, "shop-"))
		}
	}
	if got := strings.Join(groups, " "); got != want {
		t.Errorf("the groups are %q, want %q", got, want)
	}
}

func TestASelectionHasItsDependenciesAndNothingElse(t *testing.T) {
	o := shop.selecting(t, only("migrate"), compose.Facts{})
	o.wantGroups(t, "db migrate")
	o.expect(t, want{fields: is("template/shop-migrate runFirst", `{"ownCommand":true}`)}) // although the service that awaits it is left out
	if len(o.Uploads)+len(o.Secrets) > 0 {
		t.Errorf("it needs %v and %v", o.Uploads, o.Secrets)
	}

	o = shop.selecting(t, compose.Selection{Services: []string{"web"}, NoDeps: true}, compose.Facts{})
	o.wantGroups(t, "web")
	o.expect(t, want{fields: is("group/shop-web startAfter", "[]")})
	if len(o.Uploads) != 1 || len(o.Secrets) != 1 {
		t.Errorf("it needs %v and %v", o.Uploads, o.Secrets)
	}
}

func TestASelectionChangesNoOwner(t *testing.T) {
	first := shop.selecting(t, only("dump"), compose.Facts{})
	first.wantGroups(t, "db dump")
	first.expect(t, want{fields: is("template/shop-dump volumes", `[{"name":"data","owner":"shop-db","path":"/data"}]`), note: "db is applied too"})

	shop.selecting(t, only("dump"), first.applied(t)).wantGroups(t, "dump")
}

func TestASelectionNamesTheBackupsThatItLeavesOut(t *testing.T) {
	project := web(`tty: true`, "x-paceline: {backups: {all: {at: '@daily', dir: x}}}")
	if notes := project.selecting(t, only("web"), compose.Facts{}).notes; !strings.Contains(notes, "backup schedule shop-all is NOT created") {
		t.Errorf("the notes are:\n%s", notes)
	}
}

func TestOnlyWholeServicesAreOrphans(t *testing.T) {
	facts := shop.translate(t, compose.Facts{}).applied(t)
	facts.Groups["shop-old"] = &fsm.Group{Name: "shop-old", Project: "shop"}
	orphan := fsm.Ref{Kind: fsm.KindGroup, Name: "shop-old"}
	facts.Resources = append(facts.Resources, orphan, fsm.Ref{Kind: fsm.KindCron, Name: "shop-web/by-hand"})

	if got := shop.selecting(t, only(), facts).Leftovers; !slices.Equal(got, []fsm.Ref{orphan}) {
		t.Errorf("the whole project would delete %v", got)
	}
	if got := shop.selecting(t, only("db"), facts).Leftovers; len(got) > 0 {
		t.Errorf("one service would delete %v", got)
	}
}

func TestAnUnusedServiceDoesNotRefuseASelection(t *testing.T) {
	project := web(`ports: ["81:80"]`, `  demo: {image: app, ports: ["81:80"], privileged: true}`)
	project.selecting(t, only(), compose.Facts{}).expect(t, want{refusal: "privileged"})
	project.selecting(t, only("demo"), compose.Facts{}).expect(t, want{refusal: "privileged"})
	project.selecting(t, only("web"), compose.Facts{}).wantGroups(t, "web")
}

func TestARunNeitherStartsNorChangesItsService(t *testing.T) {
	forRun := func(service string) compose.Selection {
		return compose.Selection{Services: []string{service}, IsForRun: true}
	}

	shop.selecting(t, forRun("web"), compose.Facts{}).expect(t, want{fields: is("group/shop-web maxSize", "0", "group/shop-db maxSize", "1")})
	shop.selecting(t, forRun("migrate"), compose.Facts{}).expect(t, want{fields: is("template/shop-migrate runFirst", "null")})

	running := shop.translate(t, compose.Facts{}).applied(t)
	shop.selecting(t, forRun("web"), running).wantGroups(t, "db migrate")
	shop.selecting(t, forRun("migrate"), running).wantGroups(t, "db")
}

func TestStoppedServicesAreHeldUnlessATaskNeedsThem(t *testing.T) {
	facts := shop.translate(t, compose.Facts{}).applied(t)
	mounts := `"compose.mounts":"` + facts.Groups["shop-web"].Labels["compose.mounts"] + `"`
	held := "{" + mounts + `,"compose.stopped":"min-2.desired-4.max-5"}`
	for name, size := range map[string]string{"shop-db": "min-1.desired-1.max-1", "shop-web": "min-1.desired-4.max-9"} {
		g := facts.Groups[name]
		g.MinSize, g.MaxSize, g.Labels = 0, 0, map[string]string{"compose.stopped": size}
	}

	o := shop.selecting(t, only(), facts)
	o.expect(t, want{fields: is("group/shop-db maxSize", "1", "group/shop-web maxSize", "0", "group/shop-web labels", held)})
	if !slices.Equal(o.Held, []string{"shop-web"}) {
		t.Errorf("%v are held", o.Held)
	}

	shop.translate(t, facts).expect(t, want{fields: is("group/shop-web maxSize", "5", "group/shop-web labels", "{"+mounts+"}")})
}

func TestDownKeepsWhatDockerComposeKeeps(t *testing.T) {
	dir := web(`volumes: [./pg:/pg, a_b:/a, ext:/e, dir-x:/x, /anonymous]`, "volumes: {a_b: , dir-x: , ext: {external: true}}").write(t)
	project, err := compose.Load(t.Context(), compose.Options{Files: []string{filepath.Join(dir, "compose.yaml")}})
	must(t, err)

	for volume, stays := range map[string]bool{
		"dir-pg": true, "ext": true, "a-b": false, "dir-x": false, "web-at-anonymous": false,
		"left-the-files": true, "orphan-at-data": true,
	} {
		if project.OutlivesDown(volume) != stays {
			t.Errorf("volume %s stays: %t", volume, !stays)
		}
	}
}
