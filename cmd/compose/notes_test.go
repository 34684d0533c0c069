package compose_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/compose"
)

// kindOf returns the kind of the note that contains a text.
func (o outcome) kindOf(t *testing.T, text string) compose.NoteKind {
	t.Helper()
	if o.Result == nil {
		t.Fatalf("refused: %s", o.refusal)
	}

	for _, note := range o.Notes {
		if strings.Contains(note.Text, text) {
			return note.Kind
		}
	}
	t.Fatalf("the notes lack %q:\n%s", text, o.notes)
	return 0
}

func TestADifferenceIsNewsWhenAServiceGainsItsKey(t *testing.T) {
	before := web(`restart: always`).translate(t, compose.Facts{}).applied(t)
	for note, project := range map[string]files{
		"fails its healthcheck is replaced": web(`healthcheck: {test: ok}`),
		"a volume is on one node":           web(`volumes: [data:/data]`, "volumes: {data: }"),
		"outlasts compose down":             web(`volumes: [/data]`),
		"lose their owners":                 web(`volumes: ["./a:/a:ro"]`).with("a", "x"),
		"can read its secrets":              web(`secrets: [pw]`, "secrets: {pw: {file: pw}}"),
		"also reserves":                     web(`cpus: 1`),
		"gets no swap":                      web(`mem_limit: 64m`),
		"with replicas has one address":     web(`scale: 2`),
		"without the client's address":      web(`ports: ["81:80"]`),
		"is one-off":                        web(`x-paceline: {once: true}`),
		"must announce names":               web(`restart: always`, "  db: {image: db, environment: [CASSANDRA_SEEDS=db]}"),
		"only exit status 0 is final":       web(`restart: always`, "  job: {image: job}"),
	} {
		first := project.translate(t, before)
		if kind := first.kindOf(t, note); kind != compose.SpecificNote {
			t.Errorf("%q is of kind %d when its key is added", note, kind)
		}
		if kind := project.translate(t, first.applied(t)).kindOf(t, note); kind != compose.GeneralNote {
			t.Errorf("%q is of kind %d when the cluster has its key", note, kind)
		}
	}
}

func TestANoteIsOnlyWhereItCanConcernTheFile(t *testing.T) {
	const database = "services: {db: {image: postgres, restart: always, volumes: ['rows:/var/lib/postgresql']}}\nvolumes: {rows: }\n"
	site := web(`ports: ["81:80"]`)

	for note, c := range map[string]struct{ with, without files }{
		"must announce names":             {web(`command: --seeds=web`), site},
		"only over TCP":                   {web(`tty: true`, "  db: {image: db}"), site},
		"open to other projects":          {site, web(`x-paceline: {once: true}`)}, // its image may listen on further ports
		"status 0":                        {web(`tty: true`), site},                // a server that exits so stays down under Docker too
		"belongs to the container's user": {web(`volumes: [/data]`, "    user: app"), web(`volumes: [/data]`)},
		"the image's HEALTHCHECK":         {site, files{"compose.yaml": database}},
		"must become healthy":             {site, web(`x-paceline: {once: true}`)},
	} {
		if notes := c.with.translate(t, compose.Facts{}).notes; strings.Count(notes, note) != 1 {
			t.Errorf("want %q once in:\n%s", note, notes)
		}
		if out := c.without.translate(t, compose.Facts{}); out.refusal != "" || strings.Contains(out.notes, note) {
			t.Errorf("%q does not concern this file:\n%s%s", note, out.refusal, out.notes)
		}
	}
}

func TestReplicasOfASingleServiceAreToldOfTheRelay(t *testing.T) {
	web(`scale: 2`).translate(t, compose.Facts{}).expect(t, want{note: "only over TCP"})
}

func TestAPublicDatabaseGetsARemedyThatWorks(t *testing.T) {
	for service, remedy := range map[string]string{
		`image: redis, ports: ["6379:6379"]`:          "127.0.0.1:6379:6379",
		`image: team/store, ports: ["27018:27017"]`:   "127.0.0.1:27018:27017",
		`image: postgres, ports: ["0.0.0.0:81:6000"]`: "127.0.0.1:81:6000",
		`image: nginx, ports: ["5432:80"]`:            "",
	} {
		out := files{"compose.yaml": "services: {db: {" + service + "}}\n"}.translate(t, compose.Facts{})
		if out.kindOf(t, "is PUBLIC") != compose.AccessWarning || strings.Contains(out.notes, "seems to be a database") != (remedy != "") {
			t.Errorf("%s has the notes:\n%s", service, out.notes)
		}
		if remedy == "" {
			continue
		}

		out.expect(t, want{note: `write "` + remedy + `"`})
		image, _, _ := strings.Cut(service, ",")
		fixed := files{"compose.yaml": "services: {db: {" + image + `, ports: ["` + remedy + "\"]}}\n"}.translate(t, compose.Facts{})
		fixed.expect(t, want{note: "stays private"})
	}
}

func TestANewPortOfARunningServiceGetsTheWarning(t *testing.T) {
	const note = "to other projects"
	before := web(`expose: [80]`).translate(t, compose.Facts{}).applied(t)
	for keys, want := range map[string]compose.NoteKind{"expose: [80]": compose.GeneralNote, "expose: [80, 5432]": compose.AccessWarning} {
		if kind := web(keys).translate(t, before).kindOf(t, note); kind != want {
			t.Errorf("with %s, the note is of kind %d", keys, kind)
		}
	}
}

func TestWarningsAboutAccess(t *testing.T) {
	for note, project := range map[string]files{
		"is PUBLIC":                web(`ports: ["81:80"]`),
		"the nodes reach it":       web(`ports: ["127.0.0.1:81:80"]`),
		"to other projects":        web(`restart: always`),
		"is NOT isolated":          web(`tty: true`, "networks: {default: {internal: true}}"),
		"networks do not separate": web(`networks: [a, b]`, "networks: {a: , b: }"),
		"ANYONE":                   web(`environment: {POSTGRES_HOST_AUTH_METHOD: trust}`),
		"is in a command":          web(`command: [--pass, "${DB_PASSWORD}"]`).with(".env", "DB_PASSWORD=hunter22"),
	} {
		if kind := project.translate(t, compose.Facts{}).kindOf(t, note); kind != compose.AccessWarning {
			t.Errorf("%q is of kind %d", note, kind)
		}
	}
}

func TestScaleReplacesTheSizeOfTheFile(t *testing.T) {
	for name, c := range map[string]struct {
		files files
		want  want
	}{
		"replicas":    {web(`scale: 2`), want{fields: is("group/shop-web minSize", "3", "group/shop-web maxSize", "3")}},
		"autoscaled":  {web(`x-paceline: {maxSize: 5}`), want{refusal: "paceline group scale shop-web 3"}},
		"global":      {web(`deploy: {mode: global}`), want{refusal: "runs on every node"}},
		"a task":      {web(`x-paceline: {once: true}`), want{refusal: "must have one replica"}},
		"a volume":    {web(`volumes: [/data]`), want{refusal: "several replicas"}},
		"not enabled": {web(`profiles: [off]`, "  db: {image: db}"), want{refusal: "which is not active"}},
	} {
		t.Run(name, func(t *testing.T) {
			o := compose.Options{Selection: &compose.Selection{Scale: map[string]int{"web": 3}}}
			translateIn(t, c.files.write(t), o, compose.Facts{}).expect(t, c.want)
		})
	}
}

func TestScaleKeepsTheRunningContainers(t *testing.T) {
	for _, c := range []struct {
		replicas string
		scale    int
	}{{"1", 3}, {"3", 1}} {
		project := web("scale: " + c.replicas)
		before := project.translate(t, compose.Facts{}).applied(t)

		o := compose.Options{Selection: &compose.Selection{Scale: map[string]int{"web": c.scale}}}
		after := translateIn(t, project.write(t), o, before).applied(t)
		if got, want := after.Templates["shop-web"].Container, before.Templates["shop-web"].Container; !reflect.DeepEqual(got, want) {
			t.Errorf("from %s to %d containers: got %+v, want %+v", c.replicas, c.scale, got, want)
		}
	}
}

func TestScaleKeepsTheContainersOfABuild(t *testing.T) {
	project := web(`restart: always`, "  app: {build: {dockerfile_inline: FROM scratch}}")
	running := project.translate(t, compose.Facts{}).applied(t)
	running.Templates["shop-app"].Artifact = "sha256:" + strings.Repeat("a", 64)

	o := compose.Options{Selection: &compose.Selection{Scale: map[string]int{"app": 3}}}
	after := translateIn(t, project.write(t), o, running).applied(t)
	if got, want := after.Templates["shop-app"].Container, running.Templates["shop-app"].Container; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestScaleToOneGivesABuildItsVolumes(t *testing.T) {
	dir := web(`restart: always`, "  app: {build: {dockerfile_inline: FROM scratch}, scale: 3}").write(t)
	running := translateIn(t, dir, compose.Options{}, compose.Facts{}).applied(t)
	running.ImageVolumes = map[string][]string{running.Templates["shop-app"].Artifact: {"/data"}}

	o := compose.Options{Selection: &compose.Selection{Scale: map[string]int{"app": 1}}}
	after := translateIn(t, dir, o, running).applied(t)
	if volumes := after.Templates["shop-app"].Volumes; len(volumes) != 1 {
		t.Errorf("the only container has the volumes %v", volumes)
	}
}

func TestScaleWithANewImageChecksItsVolumes(t *testing.T) {
	running := web("scale: 3").translate(t, compose.Facts{}).applied(t)
	running.Templates["shop-web"].Image = "older"

	o := compose.Options{Selection: &compose.Selection{Scale: map[string]int{"web": 1}}}
	after := translateIn(t, web("scale: 3").write(t), o, running).applied(t)
	if !after.Templates["shop-web"].Container.RequireVolumes {
		t.Error("the only container of a new image may lose the files of a VOLUME")
	}
}

func TestScaleGivesUpNoVolumeOfAnImage(t *testing.T) {
	project := web(`restart: always`, "  db: {image: redis}")
	running := project.translate(t, compose.Facts{}).applied(t)

	o := compose.Options{Selection: &compose.Selection{Scale: map[string]int{"db": 3}}}
	translateIn(t, project.write(t), o, running).expect(t, want{refusal: "several replicas"})
}

func TestWhatTheDriverRefusesNeedsNoCluster(t *testing.T) {
	project := web(`expose: [9200]`, "    x-paceline: {template: {healthCheck: {type: http, path: /, port: 9200}}}")
	project.translate(t, compose.Facts{}).expect(t, want{refusal: "healthCheck.port must be left out"})
}
