package compose_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/compose"
)

const (
	mayComplete  = "group/shop-web mayComplete"
	dockerChecks = "group/shop-web dockerChecks"
)

func TestWhichServicesMayComplete(t *testing.T) {
	const replaced = "is replaced after any exit"
	runCases(t, []translationCase{
		{"no policy", web(`command: seed`), want{fields: is(mayComplete, "true", "group/shop-web maxSize", "1"), note: "only exit status 0 is final"}},
		{"no", web(`command: seed`, `    restart: "no"`), want{fields: is(mayComplete, "true", "group/shop-web maxSize", "1")}},
		{"on failure", web(`restart: on-failure:3`), want{fields: is(mayComplete, "true"), note: "compose.yaml:4: the number of restarts is not limited"}},
		{"always", web(`restart: always`), want{fields: is(mayComplete, "null")}},
		{"unless stopped", web(`restart: unless-stopped`), want{fields: is(mayComplete, "null")}},
		{"a condition goes first", web(`restart: always`, "    deploy: {restart_policy: {condition: none}}"), want{fields: is(mayComplete, "true")}},
		{"a task", web(`restart: always`, "    x-paceline: {once: true}"), want{fields: is(mayComplete, "true"), note: "a one-off service also runs again"}},
		{"a published port", web(`ports: ["81:80"]`), want{fields: is(mayComplete, "true")}},
		{"global", web(`deploy: {mode: global}`), want{fields: is(mayComplete, "null"), note: replaced}},
		{"scaled", web(`x-paceline: {maxSize: 3}`), want{fields: is(mayComplete, "null"), note: replaced}},
		{"in a set", web(`x-paceline: {set: site}`), want{fields: is(mayComplete, "null"), note: replaced}},
	})
}

func TestDefaultsAreNamed(t *testing.T) {
	runCases(t, []translationCase{
		{"the image's check", web(`tty: true`), want{fields: is(dockerChecks, "{}"), note: "the image's HEALTHCHECK or else"}},
		{"a start period for it", web(`healthcheck: {start_period: 2h, start_interval: 1s}`),
			want{fields: is(dockerChecks, `{"startInterval":"1s","startPeriod":"1h0m0s"}`, "template/shop-web healthCheck", "null"), note: "start_period is limited"}},
		{"the check of a port", web(`ports: ["81:80"]`), want{note: "a published port is checked"}},
		{"the wait for requests", web(`ports: ["81:80"]`, "    healthcheck: {test: ok}"), want{note: "set start_period"}},
		{"an internal network", web(`tty: true`, "networks: {default: {internal: true}}"), want{note: "service web is NOT isolated"}},
		{"trust", web(`environment: {POSTGRES_HOST_AUTH_METHOD: trust}`), want{note: "service web has POSTGRES_HOST_AUTH_METHOD, so ANYONE"}},
		{"no password", web(`environment: {MARIADB_ALLOW_EMPTY_ROOT_PASSWORD: "yes"}`), want{note: "so ANYONE"}},
		{"a variable without a value", web(`environment: [NOWHERE]`), want{note: "compose.yaml:4: a variable without a value keeps"}},
		{"a host name in upper case", web(`hostname: Box`), want{note: "the host name is box"}},
		{"the host name with a volume", web(`volumes: [/data]`), want{note: "has its group's name as its host name"}},
		{"an anonymous volume", web(`volumes: [/data]`), want{note: "outlasts compose down"}},
		{"replicas", web(`scale: 2`), want{note: "with replicas has one address"}},
		{"a failing check", web(`healthcheck: {test: ok, start_period: 10s}`), want{note: "and gets no requests"}},
		{"the engine's address", web(`environment: {API: "http://172.17.0.1:8001"}`), want{note: "172.17.0.1 does NOT lead to your machine"}},
		{"the engine's name", web(`command: call host.docker.internal`), want{note: "host.docker.internal does NOT lead"}},
		{"a command with an operator", web(`command: migrate && serve`), want{note: "compose.yaml:4: command ENDS at its first"}},
		{"a service's own name", web(`command: --seeds=web`), want{note: "own name is 0.0.0.0"}},
		{"a memory limit", web(`mem_limit: 64m`), want{note: "gets no swap"}},
		{"a plain dependency on a task", web(`depends_on: [seed]`, "  seed: {image: seed, x-paceline: {once: true}}"), want{note: "service web starts only after seed has completed"}},
	})

	notes := web(`environment: {ALLOW_EMPTY_PASSWORD: "no"}`, "    healthcheck: {disable: true}", `    ports: ["81:80"]`,
		`    command: sh -c "migrate && serve"`, `    entrypoint: [a, "&&"]`).translate(t, compose.Facts{}).notes
	if strings.Contains(notes, "ANYONE") || strings.Contains(notes, "ENDS") || strings.Contains(notes, "HEALTHCHECK") {
		t.Errorf("some notes do not apply:\n%s", notes)
	}
}

func TestALostRootIsNamed(t *testing.T) {
	const note = "runs as ANOTHER USER on nodes without --trust-deployers, such as n2"
	rootless := compose.Facts{RootlessNode: "n2"}
	web(`tty: true`).translate(t, rootless).expect(t, want{note: note})

	if notes := web(`user: "1000"`).translate(t, rootless).notes; strings.Contains(notes, note) {
		t.Errorf("a service with a user of its own has the note:\n%s", notes)
	}
}

func TestABuildThatComposeWouldPullIsNamed(t *testing.T) {
	const note = "is built and NOT pulled"
	for keys, isNamed := range map[string]bool{
		"image: shop/web":                      true,
		"image: shop/web, pull_policy: always": true,
		"image: shop/web, pull_policy: build":  false,
		"tty: true":                            false,
	} {
		out := files{"compose.yaml": "services: {web: {build: ., " + keys + "}}\n", "Dockerfile": "FROM scratch\n"}.translate(t, compose.Facts{})
		if out.refusal != "" || strings.Contains(out.notes, note) != isNamed {
			t.Errorf("%s: want the note: %t, got %s%s", keys, isNamed, out.refusal, out.notes)
		}
	}
}

func TestMountedCodeIsNeverSilentlyOld(t *testing.T) {
	project := files{"compose.yaml": "services: {web: {build: ., volumes: ['.:/app']}}\n", "Dockerfile": "FROM scratch\n"}
	if refusal := project.translate(t, compose.Facts{}).refusal; !strings.Contains(refusal, "remove the mount") {
		t.Errorf("the refusal lacks the usual remedy: %s", refusal)
	}

	project["compose.yaml"] += "x-paceline: {mounts: {.: import}}\n"
	first := project.translate(t, compose.Facts{})
	first.expect(t, want{note: "do NOT reach the container"})
	project.translate(t, first.applied(t)).expect(t, want{note: "NOT your present files"})
}
