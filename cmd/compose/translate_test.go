package compose_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

type translationCase struct {
	name  string
	files files
	want  want
}

func runCases(t *testing.T, cases []translationCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) { c.files.translate(t, compose.Facts{}).expect(t, c.want) })
	}
}

const (
	route   = "group/shop-web service"
	volumes = "template/shop-web volumes"
	mounted = "template/shop-web files"
	ports   = "template/shop-web container.ports"
)

func TestPrivatePortsStayPrivate(t *testing.T) {
	const internal = `{"internal":{"port":5432,"protocol":"tcp"}}`
	runCases(t, []translationCase{
		{"all addresses", web(`ports: ["8080:80"]`), want{fields: is(route, `{"listeners":[{"port":8080,"protocol":"tcp"}]}`), note: "compose.yaml:4: port 8080 is PUBLIC"}},
		{"IPv4 and IPv6", web(`ports: ["0.0.0.0:81:80", "[::]:81:80"]`), want{fields: is(route, `{"listeners":[{"port":81,"protocol":"tcp"}]}`)}},
		{"two ports", web(`ports: ["3000:3000", "222:22"]`), want{fields: is(ports, "[22]",
			route, `{"listeners":[{"port":3000,"protocol":"tcp"},{"port":222,"protocol":"tcp","targetPort":22}]}`)}},
		{"loopback", web(`ports: ["127.0.0.1:5432:5432"]`), want{fields: is(route, internal)}},
		{"IPv6 loopback", web(`ports: ["[::1]:5432:5432"]`), want{fields: is(route, internal)}},
		{"a private address", web(`ports: [{host_ip: 10.8.0.1, published: 5432, target: 5432}]`), want{fields: is(route, internal)}},
		{"loopback beside a public port", web(`ports: ["127.0.0.1:9090:9090", "81:80"]`),
			want{fields: is(route, `{"listeners":[{"port":81,"protocol":"tcp"}]}`, ports, "[9090]")}},
		{"no port on the host", web(`ports: ["5432", "9000-9010:80"]`), want{fields: is(route, "null", ports, "[80,5432]")}},
		{"expose", web(`expose: [5432, 70-71/tcp]`), want{fields: is(route, "null", ports, "[70,71,5432]")}},
		{"an internal network", web(`ports: ["5432:5432"]`, "networks: {default: {internal: true}}"), want{fields: is(route, "null")}},
		{"hosts replace the port", web(`ports: ["8080:80"]`, "    x-paceline: {hosts: [Shop.example], https: true}"),
			want{fields: is(route, `{"hosts":["shop.example"],"https":{}}`, "template/shop-web networking", `{"containerPort":80}`)}},
		{"a certificate of the project", web(`expose: [80]`, "    x-paceline: {hosts: [a.example], https: {secret: tls, allowHttp: true}}", "secrets: {tls: {file: tls.pem}}"),
			want{fields: is(route+".https", `{"allowHttp":true,"secret":"shop-tls"}`)}},
		{"a certificate of the cluster", web(`expose: [80]`, "    x-paceline: {hosts: [a.example], https: {secret: tls}}"), want{fields: is(route+".https", `{"secret":"tls"}`)}},
		{"a certificate without .env", web(`expose: [80]`, "    x-paceline: {hosts: [a.example], https: {secret: '${TLS}'}}"), want{refusal: "secret is empty"}},
		{"a misspelled certificate", web(`expose: [80]`, "    x-paceline: {hosts: [a.example], https: {secrt: tls}}"), want{refusal: "compose.yaml:5: x-paceline: "}},
		{"hosts beside SSH", web(`ports: ["3000:3000", "222:22"]`, "    x-paceline: {hosts: [git.example], https: true, port: 3000}"),
			want{fields: is(route+".listeners", `[{},{"port":222,"protocol":"tcp","targetPort":22}]`)}},
		{"hosts guess no port", web(`expose: [80, 9090]`, "    x-paceline: {hosts: [a.example]}"), want{refusal: "compose.yaml:5: service web does not have exactly one port"}},
		{"settings of no service", web(`x-paceline: {group: {service: {bufferRequests: true}}}`), want{refusal: "publishes no port"}},
		{"UDP", web(`ports: ["53:53/udp"]`), want{refusal: "compose.yaml:4: only TCP is supported"}},
		{"the host's network", web(`network_mode: host`), want{refusal: "compose.yaml:4: network_mode: host is not supported; remove it"}},
		{"a port twice", web(`ports: ["81:80"]`, `  api: {image: api, ports: ["81:80"]}`), want{refusal: "cannot publish port 81, which service api needs"}},
		{"ports that others mention", web(`container_name: Shop_Web`,
			`  api: {image: api, environment: {A: "http://shop_web:8000/x", B: "pg://web:1234@db", C_HOST: web, C_PORT: 9000, D: "myweb:77"}}`),
			want{fields: is(route, "null", ports, "[8000,9000]", "group/shop-web aliases", `["shop_web"]`)}},
	})
}

func TestMounts(t *testing.T) {
	runCases(t, []translationCase{
		{"a file", web(`volumes: [./a.conf:/etc/a.conf]`).with("a.conf", "x"),
			want{fields: is(mounted, `[{"artifact":"<a.conf>","file":"a.conf","path":"/etc/a.conf"}]`), note: "mounted read-only"}},
		{"a read-only directory", web(`volumes: ["./site:/srv:ro"]`).with("site/a", "x"), want{fields: is(mounted, `[{"artifact":"<site>","path":"/srv"}]`)}},
		{"an absent directory", web(`volumes: [./data/db:/data]`), want{fields: is(volumes, `[{"mayBeEmpty":true,"name":"dir-data-db","noCopy":true,"path":"/data"}]`)}},
		{"a directory that Git keeps", web(`volumes: [./data:/data]`).with("data/.gitkeep", ""), want{note: "./data becomes the volume dir-data"}},
		{"a writable directory with files", web(`volumes: [./data:/data]`).with("data/a", "x"), want{refusal: "compose.yaml:4: ./data has files"}},
		{"an import", web(`volumes: [./data:/data]`, "x-paceline: {mounts: {./data/: import}}").with("data/a", "x"),
			want{fields: is(volumes, `[{"mayBeEmpty":true,"name":"dir-data","path":"/data","seed":"<data>"}]`)}},
		{"nothing to import", web(`volumes: [./data:/data]`, "x-paceline: {mounts: {./data: import}}"), want{refusal: "is to be imported"}},
		{"a part of a volume", web(`volumes: [./data:/data, ./data/logs:/logs]`), want{refusal: "a part of a volume cannot be mounted"}},
		{"a part where it is anyway", web(`volumes: [./data:/data, ./data/logs:/data/logs]`), want{fields: is(volumes, `[{"mayBeEmpty":true,"name":"dir-data","noCopy":true,"path":"/data"}]`)}},
		{"two names for one volume", web(`volumes: [a_b:/a, a-b:/b]`, "volumes: {a_b: , a-b: }"), want{refusal: "would both be the volume a-b"}},
		{"the time zone", web(`volumes: ["/etc/localtime:/etc/localtime:ro"]`), want{fields: is(volumes, "null", mounted, "null"), note: "set TZ"}},
		{"the first to start owns it", web(`volumes: ["html:/www:ro"]`, "    depends_on: [wp]", "  wp: {image: wp, volumes: [html:/html]}", "volumes: {html: }"),
			want{fields: is(volumes, `[{"name":"html","owner":"shop-wp","path":"/www","readOnly":true}]`,
				"template/shop-wp volumes", `[{"mayBeEmpty":true,"name":"html","path":"/html","shared":true}]`)}},
		{"replicas with a volume", web(`volumes: [/data]`, "    scale: 2"), want{refusal: "several replicas"}},
		{"a database without a volume", files{"compose.yaml": "services: {web: {image: 'postgres:16-alpine'}}"},
			want{fields: is(volumes, `[{"name":"web-at-var-lib-postgresql-data","path":"/var/lib/postgresql/data"}]`)}},
		{"a database with another mount", files{"compose.yaml": "services: {web: {image: 'postgres@sha256:12ab', volumes: [/backups]}}"},
			want{fields: is(volumes, `[{"name":"web-at-backups","path":"/backups"},{"name":"web-at-var-lib-postgresql","path":"/var/lib/postgresql"}]`)}},
		{"a database below a mount", files{"compose.yaml": "services: {web: {image: 'postgres:17', volumes: [pg:/var/lib/postgresql]}}\nvolumes: {pg: }"},
			want{fields: is(volumes, `[{"name":"pg","path":"/var/lib/postgresql"},{"name":"web-at-var-lib-postgresql-data","path":"/var/lib/postgresql/data"}]`)}},
		{"a database above a mount", files{"compose.yaml": "services: {web: {image: mysql, volumes: [/var/lib/mysql/logs]}}"},
			want{fields: is(volumes, `[{"name":"web-at-var-lib-mysql","path":"/var/lib/mysql"},{"name":"web-at-var-lib-mysql-logs","path":"/var/lib/mysql/logs"}]`)}},
		{"a database is never empty", files{"compose.yaml": "services: {web: {image: mysql, volumes: [./db:/var/lib/mysql]}}"},
			want{fields: is(volumes, `[{"name":"dir-db","noCopy":true,"path":"/var/lib/mysql"}]`)}},
		{"a database in one file", web(`volumes: [./app.db:/app.db]`).with("app.db", ""), want{refusal: "mount its directory"}},
		{"an external volume", web(`volumes: [data:/data]`, "volumes: {data: {external: true}}"), want{review: "would start empty"}},
		{"a secret", web(`secrets: [db_pw]`, "secrets: {db_pw: {file: ./pw}}"),
			want{fields: is("template/shop-web secrets", `{"file.db-pw":{"as":"file","path":"/run/secrets/db_pw","secret":"shop-db-pw"}}`)}},
	})
}

func TestTheVolumeOfAnImage(t *testing.T) {
	const required, kept = "template/shop-web container.requireVolumes", `[{"mayBeEmpty":true,"name":"web-at-data","path":"/data"}]`
	unknown := compose.Facts{}
	onNodes := compose.Facts{UnmountedVolumes: map[string][]string{"shop-web": {"/data"}}}
	local := compose.Facts{ImageVolumes: map[string][]string{"app:1": {"data/", "/run", "/sys/fs/cgroup"}}}
	after := func(before files, known compose.Facts) compose.Facts {
		facts := before.translate(t, unknown).applied(t)
		facts.ImageVolumes, facts.UnmountedVolumes = known.ImageVolumes, known.UnmountedVolumes
		return facts
	}
	inner := compose.Facts{UnmountedVolumes: map[string][]string{"shop-web": {"/app/data"}}}
	created := after(web(`volumes: [/app]`), inner)
	created.Created = []string{"shop-web"}
	guest := web(`volumes: [app:/app]`, "    depends_on: [api]", "  api: {image: api, volumes: [app:/app]}", "volumes: {app: }")
	createdGuest := after(guest, inner)
	createdGuest.Created = created.Created

	for _, c := range []struct {
		name  string
		files files
		facts compose.Facts
		want  want
	}{
		{"is left to the nodes", web(`tty: true`), unknown, want{fields: is(required, "true", volumes, "null"), note: "its first start is refused"}},
		{"that they have found", web(`tty: true`), onNodes, want{fields: is(required, "true", volumes, kept), note: "keeps a volume at /data"}},
		{"in the user's Docker", web(`tty: true`), local, want{fields: is(volumes, kept)}},
		{"of which a running group may have another version", web(`tty: true`), after(web(`tty: true`), local), want{fields: is(required, "true", volumes, "null")}},
		{"of a new version", web(`tty: true`), after(web(`tty: true`), onNodes), want{fields: is(volumes, kept)}},
		{"that hides files of a volume", web(`volumes: [/app]`), after(web(`volumes: [/app]`), inner), want{review: `VOLUME "/app/data"`}},
		{"in a volume that was never used", web(`volumes: [/app]`), created, want{note: "keeps a volume at /app/data"}},
		{"that hides files of another's volume", guest, createdGuest, want{review: `VOLUME "/app/data"`}},
		{"that replicas may have used", web(`tty: true`), after(web(`scale: 2`), unknown), want{review: "may have files"}},
		{"that replicas with a migration may have used", web(`tty: true`),
			after(web(`scale: 2`, "    x-paceline: {template: {runFirst: {command: [migrate]}}}"), unknown), want{review: "may have files"}},
		{"that replicas have used", web(`tty: true`), after(web(`scale: 2`), onNodes), want{review: `VOLUME "/data"`}},
		{"that was never pushed", web(`tty: true`), compose.Facts{Unpushed: map[string]bool{"app:1": true}}, want{note: "is NOT uploaded"}},
		{"in memory", web(`tmpfs: [/data]`), local, want{fields: is(volumes, "null")}},
		{"is not given up by requireVolumes", web(`x-paceline: {template: {container: {requireVolumes: false}}}`), onNodes, want{refusal: "container.temporaryPaths"}},
		{"of replicas", web(`scale: 2`), onNodes, want{fields: is(required, "null", volumes, "null")}},
		{"a temporary one", web(`x-paceline: {template: {container: {temporaryPaths: [/data]}}}`), onNodes, want{fields: is(volumes, "null")}},
		{"of a task", web(`x-paceline: {once: true}`), unknown, want{fields: is(required, "null"), note: "lost with each container"}},
		{"of a task that lends it", web(`x-paceline: {once: true}`, "  api: {image: api, volumes_from: ['web:ro']}"), onNodes,
			want{fields: is(required, "true", "template/shop-api volumes", `[{"name":"web-at-data","owner":"shop-web","path":"/data","readOnly":true}]`)}},
	} {
		t.Run(c.name, func(t *testing.T) { c.files.translate(t, c.facts).expect(t, c.want) })
	}
}

func TestReplicasOfABuildLoseNoFilesUnasked(t *testing.T) {
	for keys, refusal := range map[string]string{
		`tty: true`:      `service app has several replicas, and would lose the files in its image's VOLUME "/data"`,
		`tmpfs: [/data]`: "",
		`x-paceline: {template: {container: {temporaryPaths: [/data]}}}`: "",
	} {
		t.Run(keys, func(t *testing.T) {
			dir := web(`tty: true`, "  app: {build: {dockerfile_inline: FROM scratch}, scale: 2, "+keys+"}").write(t)
			built := translateIn(t, dir, compose.Options{}, compose.Facts{}).applied(t).Templates["shop-app"].Artifact

			facts := compose.Facts{ImageVolumes: map[string][]string{built: {"/data/"}}}
			translateIn(t, dir, compose.Options{}, facts).expect(t, want{refusal: refusal})
		})
	}
}

func TestASecondApplyUndoesNothing(t *testing.T) {
	changed := func(kind, name, field string) fsm.PlanItem {
		return fsm.PlanItem{Kind: kind, Name: name, Result: fsm.PlanChanged, Changes: []fsm.Difference{{Field: field}}}
	}

	for name, c := range map[string]struct {
		item fsm.PlanItem
		want bool
	}{
		"no change":            {fsm.PlanItem{Result: fsm.PlanUnchanged}, true},
		"its rollback":         {changed(fsm.KindGroup, "wiki", "version"), true},
		"another's rollback":   {changed(fsm.KindGroup, "db", "version"), false},
		"a change of its size": {changed(fsm.KindGroup, "wiki", "maxSize"), false},
		"a deploy":             {changed(fsm.KindTemplate, "wiki", "version"), false},
		"a deletion":           {fsm.PlanItem{Kind: fsm.KindGroup, Name: "wiki", Result: fsm.PlanCreated}, false},
	} {
		if got := compose.IsAsApplied([]fsm.PlanItem{c.item}, []string{"wiki"}); got != c.want {
			t.Errorf("after %s: got %t", name, got)
		}
	}
}

func TestServices(t *testing.T) {
	runCases(t, []translationCase{
		{"a migration", web(`depends_on: {migrate: {condition: service_completed_successfully}}`, "  migrate: {image: app, command: up}"),
			want{fields: is("group/shop-web startAfter", `[{"group":"shop-migrate","until":"completed"}]`,
				"group/shop-migrate maxSize", "0", "template/shop-migrate runFirst.ownCommand", "true")}},
		{"a migration behind a server", web(`depends_on: [api]`, "  api: {image: api, depends_on: {migrate: {condition: service_completed_successfully}}}", "  migrate: {image: app}"),
			want{fields: is("group/shop-web startAfter", `[{"group":"shop-api","until":"started"},{"group":"shop-migrate","until":"completed"}]`)}},
		{"a user whose variables are not set", web(`user: "${UID}:${GID}"`), want{fields: is("template/shop-web container.user", `"0"`), note: "count as empty: GID, UID"}},
		{"a user without a group", web(`user: "1000:"`), want{fields: is("template/shop-web container.user", `"1000"`)}},
		{"a constraint for Swarm", web(`deploy: {placement: {constraints: [node.role == manager, node.labels.disk == ssd]}}`),
			want{fields: is("group/shop-web nodeLabels", `{"disk":"ssd"}`), note: `"node.role == manager" has no effect`}},
		{"a check", web(`healthcheck: {test: "curl $$URL", start_period: 10m, interval: 10s}`), want{fields: is("template/shop-web healthCheck",
			`{"command":["/bin/sh","-c","curl $URL"],"fall":3,"grace":"10m30s","interval":"10s","timeout":"30s","type":"exec"}`)}},
		{"a member of a set", web(`x-paceline: {set: db, trafficCheck: {type: http, path: /primary}, catchUpCheck: {type: tcp}}`, "  app: {image: app, environment: {URL: 'db:5432'}}"),
			want{fields: is("group/shop-web set", `"db"`, "template/shop-web trafficCheck", `{"path":"/primary","type":"http"}`,
				"template/shop-web catchUpCheck.type", `"tcp"`, "template/shop-web container.ports", "[5432]")}},
		{"a set with a service's name", web(`x-paceline: {set: web}`), want{refusal: "compose.yaml:4: group shop-web: set is also a host name"}},
		{"limits", web(`deploy: {resources: {limits: {cpus: "0.1", memory: 1g}}}`), want{fields: is("template/shop-web resources", `{"cpu":0.1,"memoryMiB":1024}`)}},
		{"another service's build", web(`command: work`, "  app: {image: 'app:1', build: .}").with("Dockerfile", "FROM scratch"),
			want{fields: is("template/shop-web artifact", `"<build>"`, "template/shop-web image", "null")}},
		{"the build of an inactive service", web(`command: work`, "  app: {image: 'app:1', build: ., profiles: [x]}"), want{refusal: "whose profile is off"}},
		{"variables", web(`env_file: [a.env, {path: b.env, required: false}]`, "    environment: {B: own, C: '${C:-c}', D: , E: }").
			with("a.env", "\ufeffA=\"${E} x\"\r\nB=file\r\n").with(".env", "E=e\n"),
			want{fields: is("template/shop-web environment", `{"A":"e x","B":"own","C":"c","E":"e"}`)}},
		{"a .env whose lines end with CR", web(`environment: {A: $A, B: $B}`).with(".env", "A=a\rB=b\r"),
			want{fields: is("template/shop-web environment", `{"A":"a","B":"b"}`)}},
		{"a variable that is not set", web(`command: ${A} ${B:-}`), want{note: "count as empty: A\n"}},
		{"a required variable", web(`user: ${A:?say who}`), want{refusal: "compose.yaml:4: the variable A is required: say who"}},
		{"an env file of the host", web(`env_file: /opt/app/env`), want{refusal: "compose.yaml:4: env_file /opt/app/env is outside"}},
		{"a misspelled key", web(`comand: x`), want{refusal: "compose.yaml:4: "}},
		{"bad YAML", web(`command: [`, "  x: ]]"), want{refusal: "invalid YAML"}},
		{"a misspelled extension", web(`x-paceline:`, "      host: a"), want{refusal: "compose.yaml:5: x-paceline: "}},
		{"a misplaced extension", web(`deploy: {x-paceline: {https: true}}`), want{refusal: "it belongs to a service"}},
		{"volumes behind its back", web(`x-paceline: {template: {volumes: []}}`), want{refusal: "cannot set volumes"}},
		{"an invalid result", web(`stop_signal: SIGRTMIN+3`), want{refusal: "compose.yaml:4: template shop-web: stop.signal must be"}},
		{"what is off", web(`privileged: false`, "  gpu: {image: x, privileged: true, profiles: [gpu]}"), want{}},
		{"an inherited key", web(`extends: {file: sub/base.yaml, service: base}`).with("sub/base.yaml", "services:\n  base:\n    privileged: true"),
			want{refusal: "sub/base.yaml:3: privileged is not supported"}},
		{"two services for one group", web(`tty: true`, "  WEB: {image: x}"), want{refusal: "would both be the group shop-web"}},
		{"x-paceline", web(`x-paceline: {minSize: "${N:-2}", maxSize: 5, policies: {busy: {type: target, metric: cpu, target: 50}},`,
			`      crons: {report: {at: "@daily", command: [report], timeout: 1d}}, group: {priority: 7}}`,
			"x-paceline: {acme: {email: a@example.com}, backups: {nightly: {at: '@daily', dir: shop}}}"),
			want{fields: is("group/shop-web minSize", "2", "group/shop-web priority", "7", "policy/shop-web/busy target", "50",
				"cron/shop-web/report timeout", `"24h0m0s"`, "backup-schedule/shop-nightly dir", `"shop"`, "acme/cluster email", `"a@example.com"`)}},
	})
}

func TestOverrideFilesAndProfiles(t *testing.T) {
	dir := web(`ports: ["81:80"]`, "  debug: {image: x, profiles: [debug]}").
		with("compose.override.yaml", "services:\n  web:\n    ports: !override ['5432:5432']\n    tty: true").write(t)

	translateIn(t, dir, compose.Options{}, compose.Facts{}).expect(t, want{
		fields: is(route, `{"listeners":[{"port":81,"protocol":"tcp"}]}`, "group/shop-debug name", "null"), note: "compose.override.yaml: is not read"})

	o := compose.Options{Files: []string{filepath.Join(dir, "compose.override.yaml")}, Profiles: []string{"debug"}}
	translateIn(t, dir, o, compose.Facts{}).expect(t, want{
		fields: is(route, `{"listeners":[{"port":5432,"protocol":"tcp"}]}`, "group/shop-debug name", `"shop-debug"`), note: "compose.override.yaml:4: tty has no effect"})
}

// The library must open the files that the reader has checked, and not their namesakes in another directory.
func TestANestedIncludeIsRelativeToItsProject(t *testing.T) {
	const service = "services: {db: {image: db, command: $FROM, extends: {file: base.yaml, service: base}}}"

	for name, c := range map[string]struct{ outer, base string }{
		"the file's directory": {"sub/a.yaml", "sub/"},
		"project_directory":    {"{path: sub/a.yaml, project_directory: other}", "other/"},
	} {
		t.Run(name, func(t *testing.T) {
			f := web("tty: true", "include: ["+c.outer+"]").
				with("sub/a.yaml", "include: [{path: b.yaml, env_file: b.env, project_directory: inner}]")
			for _, dir := range []string{"./", "sub/", "other/", "../outside/"} {
				f[dir+"b.yaml"] = service
				f[dir+"b.env"] = "FROM=" + dir
				f[dir+"inner/base.yaml"] = "services: {base: {working_dir: /" + dir + "}}"
			}
			dir := f.write(t)
			t.Chdir(filepath.Join(dir, "../outside"))

			translateIn(t, dir, compose.Options{}, compose.Facts{}).expect(t, want{
				fields: is("template/shop-db args", `["`+c.base+`"]`, "template/shop-db container.workingDir", `"/`+c.base+`"`)})
		})
	}
}

// A command that is split differently is a new version of its template, and needs a line in the changelog.
func TestACommandAsText(t *testing.T) {
	const args = "template/shop-web args"
	runCases(t, []translationCase{
		{"escapes in double quotes", web(`command: echo "a\tb\nc\\n\d"`), want{fields: is(args, `["echo","a\tb\nc\\nd"]`)}},
		{"escapes in single quotes", web(`command: echo 'a\tb\n'`), want{fields: is(args, `["echo","a\\tb\\n"]`)}},
		{"a continued line", web(`command: |`, `      serve \`, `      --fast`), want{fields: is(args, `["serve","--fast"]`)}},
		{"an empty argument", web(`command: serve --save ""`), want{fields: is(args, `["serve","--save",""]`)}},
		{"a number sign", web(`command: "echo #1"`), want{fields: is(args, `["echo","#1"]`)}},
	})
}

func TestNothingOutsideTheProjectIsRead(t *testing.T) {
	const secret, base = "../outside/secret.env", "../outside/compose.yaml"
	including := func(entry string) files {
		return web("tty: true", "include: ["+entry+"]").with("sub/ok.yaml", "services: {}")
	}

	for name, f := range map[string]files{
		"a mount":                     web(`volumes: ["../outside:/x:ro"]`),
		"an absolute mount":           web(`volumes: ["PARENT/outside:/x:ro"]`),
		"a mount in the home":         web(`volumes: ["~/x:/x"]`),
		"a linked mount":              web(`volumes: ["./l:/x:ro"]`).with("l", "-> ../outside"),
		"a mount below a link":        web(`volumes: ["./l/new:/x"]`).with("l", "-> ../outside"),
		"dots after a link":           web(`volumes: ["PARENT/shop/l/../outside:/x:ro"]`).with("l", "-> ../outside"),
		"a dangling link":             web(`volumes: ["./l:/x"]`).with("l", "-> ../none"),
		"an env file":                 web(`env_file: ` + secret),
		"a linked env file":           web(`env_file: l`).with("l", "-> "+secret),
		"a linked .env":               web(`command: $STOLEN`).with(".env", "-> "+secret),
		"a secret":                    web(`secrets: [s]`, "secrets: {s: {file: "+secret+"}}"),
		"a config":                    web(`configs: [c]`, "configs: {c: {file: ./l}}").with("l", "-> "+secret),
		"a context":                   web(`build: ../outside`),
		"a Dockerfile":                web(`build: {dockerfile: ` + secret + `}`),
		"extends":                     web(`extends: {file: ` + base + `, service: base}`),
		"extends in a merge":          web(`<<: {extends: !override {file: ` + base + `, service: base}}`),
		"extends by a variable":       web(`extends: {file: "${F:-` + base + `}", service: base}`),
		"extends in an extended file": web(`extends: {file: sub/a.yaml, service: a}`).with("sub/a.yaml", "services: {a: {extends: {file: ../"+base+", service: base}}}"),
		"an include":                  including(base),
		"an include's second path":    including("{path: [sub/ok.yaml, " + base + "]}"),
		"an include's Env_File":       including("{path: sub/ok.yaml, Env_File: " + secret + "}"),
		"an include's directory":      including("{path: sub/ok.yaml, project_directory: ../outside}"),
		"an include's .env":           including("sub/ok.yaml").with("sub/.env", "-> ../"+secret),
		"an include in an include":    including("sub/a.yaml").with("sub/a.yaml", "include: [../"+base+"]"),
		"a nested env_file":           including("sub/a.yaml").with("sub/a.yaml", "include: [{path: ok.yaml, env_file: l}]").with("sub/l", "-> ../"+secret),
		"a nested directory":          including("sub/a.yaml").with("sub/a.yaml", "include: [{path: ok.yaml, project_directory: l}]").with("sub/l", "-> ../../outside"),
		"a second document":           web("tty: true", "---", "include: ["+base+"]"),
		"an include's mount":          including("sub/a.yaml").with("sub/a.yaml", "services: {a: {image: a, volumes: ['../../outside:/x:ro']}}"),
	} {
		t.Run(name, func(t *testing.T) {
			refusal := f.translate(t, compose.Facts{}).refusal
			isForIt := strings.Contains(refusal, "side the project") || strings.Contains(refusal, "need a relative path")
			if !isForIt || strings.Contains(refusal, "hunter22") {
				t.Errorf("the refusal is %q", refusal)
			}
		})
	}

	t.Run("keys in the home directory", func(t *testing.T) {
		dir := web(`volumes: ["./.ssh/id:/x:ro"]`).with(".ssh/id", "key").write(t)
		translateIn(t, dir, compose.Options{Environment: map[string]string{"HOME": dir}}, compose.Facts{}).expect(t, want{refusal: "outside the project"})
	})
	t.Run("the CLI's token", func(t *testing.T) {
		o := compose.Options{Environment: map[string]string{"PACELINE_TOKEN": "x"}}
		translateIn(t, web(`environment: [PACELINE_TOKEN]`).write(t), o, compose.Facts{}).expect(t, want{fields: is("template/shop-web environment", "null")})
	})
}

func TestMessagesHaveNoPasswords(t *testing.T) {
	for name, f := range map[string]files{
		"an open quote":       web(`env_file: a.env`).with("a.env", "A=\"hunter22\n"),
		"a bad name":          web(`tty: true`).with(".env", "A!hunter22\n"),
		"an include's .env":   web(`tty: true`, "include: [sub/a.yaml]").with("sub/a.yaml", "services: {}").with("sub/.env", "A='hunter22"),
		"a stray dollar":      web(`environment: {A: "hunter22${"}`),
		"an alias":            web(`environment: {A: *hunter22}`),
		"in another key":      web(`ports: ["${DB_PASSWORD}"]`).with(".env", "DB_PASSWORD=hunter22"),
		"a URL in a command":  web(`command: ${URL}`, "    privileged: true").with(".env", "URL=pg://a:hunter22@db"),
		"a note of a command": web(`command: --pass ${DB_PASSWORD}`).with(".env", "DB_PASSWORD=hunter22"),
	} {
		out := f.translate(t, compose.Facts{})
		if strings.Contains(out.notes+out.refusal, "hunter22") || (out.refusal == "" && !strings.Contains(out.notes, "every token of the cluster can read")) {
			t.Errorf("%s: %s%s", name, out.notes, out.refusal)
		}
	}
}

func TestALaterApply(t *testing.T) {
	site := func(keys string) files {
		return web(`x-paceline: {hosts: [shop.example.com], port: 80, group: {service: {` + keys + `}}}`)
	}
	const define = "volumes: {data: }"
	const dirVolume = `[{"mayBeEmpty":true,"name":"dir-data","noCopy":true,"path":"/data"}]`
	renamed := func(keys string, more ...string) files {
		return files{"compose.yaml": "name: shop\nservices:\n  site: {image: 'app:1', volumes: [data:/data], " + keys + "}\n" + define + "\n" + strings.Join(more, "\n")}
	}
	withPassword := func() files { return web(`environment: {DB_PASSWORD: "${PW:-postgres}"}`) }

	for _, c := range []struct {
		name          string
		before, after files
		want          want
	}{
		{"keeps the digest", web(`tty: true`), web(`command: new`), want{fields: is("template/shop-web image", `"app:1@`+pinned+`"`)}},
		{"pulls always", web(`tty: true`), web(`pull_policy: always`), want{fields: is("template/shop-web image", `"app:1"`)}},
		{"keeps the owner", web(`volumes: [data:/data]`, define), web(`volumes: [data:/data]`, "    depends_on: [api]", "  api: {image: api, volumes: [data:/d]}", define),
			want{fields: is("template/shop-api volumes", `[{"name":"data","owner":"shop-web","path":"/d"}]`)}},
		{"a renamed owner", web(`volumes: [data:/data]`, define), renamed("tty: true"), want{refusal: "belongs to group shop-web"}},
		{"a renamed owner keeps its group", web(`volumes: [data:/data]`, define), renamed("x-paceline: {name: web}"),
			want{fields: is(volumes, `[{"name":"data","path":"/data"}]`, "group/shop-web aliases", `["site"]`)}},
		{"a new owner on purpose", web(`volumes: [data:/data]`, define), renamed("tty: true", "x-paceline: {owners: {data: site}}"), want{note: "starts EMPTY"}},
		{"local files replace no volume", web(`volumes: [./data:/data]`), web(`volumes: ["./data:/data"]`).with("data/a", "x"), want{fields: is(volumes, dirVolume)}},
		{"an import is not repeated", web(`volumes: [./data:/data]`), web(`volumes: [./data:/data]`, "x-paceline: {mounts: {data: import}}").with("data/a", "x"),
			want{fields: is(volumes, dirVolume), note: "is NOT imported"}},
		{"a clone without the file", web(`volumes: [./a.conf:/a.conf]`).with("a.conf", "x"), web(`volumes: [./a.conf:/a.conf]`), want{refusal: "the cluster has its files"}},
		{"an anonymous volume stays", web(`volumes: [/data]`), web(`tty: true`), want{fields: is(volumes, `[{"mayBeEmpty":true,"name":"web-at-data","path":"/data"}]`)}},
		{"no guess for a running group", web(`tty: true`), files{"compose.yaml": "services: {web: {image: redis}}"}, want{fields: is(volumes, "null")}},
		{"a new public port", web(`expose: [5432]`), web(`ports: ["5432:5432"]`), want{review: "would get the public port 5432"}},
		{"a public port that leads elsewhere", web(`ports: ["81:80"]`), web(`ports: ["81:5432"]`), want{review: "port 5432 of group shop-web would become public"}},
		{"a default in the place of a value", web(`environment: ["AUTH=${A:-off}"]`).with(".env", "A=on"), web(`environment: ["AUTH=${A:-off}"]`), want{review: "the variable AUTH"}},
		{"a value that vanishes", web(`environment: [AUTH]`).with(".env", "AUTH=on"), web(`environment: [AUTH]`), want{review: "the variable AUTH"}},
		{"an env file that is missing", web(`env_file: [{path: a, required: false}]`).with("a", "A=1"), web(`env_file: [{path: a, required: false}]`), want{review: "the variable A"}},
		{"an env file without .env", web(`env_file: a`).with("a", "A=$B").with(".env", "B=1"), web(`env_file: a`).with("a", "A=$B"), want{review: "the variable A"}},
		{"a task becomes a server", web(`command: work`, "    x-paceline: {once: true}"), web(`command: work`, "    restart: always"), want{fields: is("group/shop-web maxSize", "1")}},
		{"a task stays one", web(`command: work`, "    x-paceline: {once: true}"), web(`command: work`), want{fields: is("group/shop-web maxSize", "0")}},
		{"a server stays one", web(`command: work`), web(`command: work`, `    restart: "no"`), want{fields: is("group/shop-web maxSize", "1")}},
		{"the same public port", web(`ports: ["81:80"]`), web(`ports: ["81:80"]`, "    command: new"), want{}},
		{"a default in the place of a plain password", web(`environment: {DB_PASSWORD: real}`), withPassword(), want{review: "the variable DB_PASSWORD"}},
		{"a command without .env", web(`command: -a "${A}"`).with(".env", "A=real"), web(`command: -a "${A}"`), want{review: "the command of group"}},
		{"a user without .env", web(`user: "${UID}:${GID}"`).with(".env", "UID=7\nGID=7"), web(`user: "${UID}:${GID}"`), want{review: "the user of group"}},
		{"a path without .env", site(`pathPrefix: "${P}"`).with(".env", "P=/shop"), site(`pathPrefix: "${P}"`), want{review: "would lose its service.pathPrefix"}},
		{"blank limits", site(`limits: {maxBodyMiB: 3}`), site(`limits: `), want{review: "would lose its service.limits"}},
		{"blank keys that remove nothing", site(`compress: true`), site(`pathPrefix: , limits: `), want{}},
		{"a rule that is deleted", site(`pathPrefix: /shop`), site(`compress: true`), want{}},
		{"another user", web(`user: "7"`), web(`user: "8"`), want{}},
		{"an image's volume that is given up", web(`volumes: [/data]`), web(`x-paceline: {template: {container: {requireVolumes: false}}}`), want{fields: is(volumes, "null")}},
		{"an ordinary variable", web(`environment: {MODE: a}`), web(`environment: {MODE: b}`), want{}},
		{"a build is not replaced by a registry's image of that name", web(`build: .`).with("Dockerfile", ""), web(`build: .`), want{review: "was built"}},
		{"another project of this name", web(`tty: true`), files{"compose.yaml": "services: {api: {image: api}}"}, want{review: "named only by its directory"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.after.translate(t, c.before.translate(t, compose.Facts{}).applied(t)).expect(t, c.want)
		})
	}
}

func TestOtherProjectsAreLeftAlone(t *testing.T) {
	const other = "name: shop-eu\nservices: {db: {image: db, volumes: [data:/data], secrets: [pw]}, api: {image: api}}\nvolumes: {data: }\nsecrets: {pw: {file: pw}}"
	facts := files{"compose.yaml": other}.translate(t, compose.Facts{}).applied(t)

	files{"compose.yaml": "services: {eu-db: {image: x}}"}.translate(t, facts).expect(t, want{refusal: "does not belong to project shop"})
	web(`secrets: [eu-pw]`, "secrets: {eu-pw: {file: pw}}").translate(t, facts).expect(t, want{review: "may be another project's"})
	web(`x-paceline: {template: {secrets: {KEY: {secret: s3-key}}}}`).translate(t, facts).expect(t, want{review: "the secret s3-key"})
	web(`tty: true`, "x-paceline: {backups: {all: {at: '@daily', dir: x}}}").translate(t, facts).expect(t, want{review: "other projects"})

	delete(facts.Groups, "shop-eu-db") // its volume stays
	out := web(`volumes: [data:/data]`, "volumes: {data: }").translate(t, facts)
	out.expect(t, want{fields: is(volumes, `[{"name":"data","path":"/data"}]`)})
	if len(out.Leftovers) > 0 {
		t.Errorf("--prune would delete %v", out.Leftovers)
	}
}

func TestLeftovers(t *testing.T) {
	facts := web(`x-paceline: {crons: {old: {at: "@daily", command: [x]}}}`, "  gone: {image: x}", "  off: {image: x}").translate(t, compose.Facts{}).applied(t)
	out := web(`tty: true`, "  off: {image: x, profiles: [off]}", "name: shop").translate(t, facts)
	out.expect(t, want{note: "group shop-gone is no longer in these files"})

	var names []string
	for _, ref := range out.Leftovers {
		names = append(names, ref.Kind+"/"+ref.Name)
	}
	if got := strings.Join(names, " "); got != fsm.KindTemplate+"/shop-gone group/shop-gone cron/shop-web/old" {
		t.Errorf("the leftovers are %s", got)
	}
}
