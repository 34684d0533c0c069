//go:build unix

package source_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const linked = `{kind: template, name: web, artifact: ., command: run, links: [{group: api}, {group: db}], secrets: {KEY: {secret: key}}}
---
{kind: group, name: web, template: web, service: {}}
---
{kind: group, name: api, template: web, service: {internal: {}}}
---
{kind: cron, group: web, name: report, at: "*/2 * * * *", command: [job, daily]}
---
{kind: cron, group: web, name: paused, at: "* * * * *", command: [job], paused: true}
`

func TestCronsStartAtTheirTimes(t *testing.T) {
	programs, out := openFolder(t, map[string]string{"paceline.yaml": linked, "run": ""})
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute+time.Second)
		defer cancel()
		programs.Find("web").RunCrons(ctx)
	})

	if text := out.String(); strings.Count(text, "cron report starts") != 2 || strings.Contains(text, "paused") {
		t.Errorf("in five minutes, dev has printed:\n%s", text)
	}
}

func TestACronGetsSecretsAndLinks(t *testing.T) {
	job := "#!/bin/sh\necho \"$1 $PACELINE_CRON $KEY db=$DB_URL $API_URL\"\nexit 3\n"
	programs, out := openFolder(t, map[string]string{"paceline.yaml": linked, "run": "", "job": job, ".env": "KEY=local"})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.Host+r.URL.Path) }))
	defer proxy.Close()

	f, web := folder{t: t}, programs.Find("web")
	stop, err := programs.Find("api").ServeLinks(source.Cluster{Traffic: proxy.Listener.Addr().String()})
	f.must(err)
	defer stop()
	_, err = programs.Driver().Start(t.Context(), driver.Spec{ID: "i1", Group: "web"})
	f.must(err)

	end := web.RunFirstCron(t.Context(), source.Cluster{Scratch: t.TempDir()})
	_, err = programs.Driver().Stop(t.Context(), "i1", driver.StopSpec{})
	f.must(err)
	_, url, isPrinted := strings.Cut(strings.TrimSpace(out.String()), "daily report local db= ")
	if !isPrinted || end.Error() != "cron report has ended with exit status 3" {
		t.Fatalf("the run has ended with %q, and printed %q", end, out)
	}

	f.url = url + "/items"
	if got := f.get(); got != "api.localhost/items" {
		t.Errorf("a request to the link has arrived as %q", got)
	}
}
