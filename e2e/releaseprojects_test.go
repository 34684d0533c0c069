//go:build linux

package e2e_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	blogPage    = "a page\x00\xff in a shared volume\n"
	stagingHost = "staging.example.com"
)

// projectGroups are the groups of projectFiles, each with a template of its name.
var projectGroups = []string{"blog-app", "blog-front", "blog-proxy", "staging"}

// projectFiles describe a project and a site. In the project, a guest reads its owner's volume, whose files are in backups.
// The group of containers has size 0, so that no engine is needed.
const projectFiles = `
{kind: template, name: blog-app, artifact: ./blog, command: start, volumes: [{name: html, shared: true}], healthCheck: {type: none}}
---
{kind: group, name: blog-app, template: blog-app, project: blog, aliases: [php], minSize: 1, maxSize: 1, update: {bake: 1ms}, backup: {method: files, maxPause: 1m}}
---
{kind: template, name: blog-front, artifact: ./blog, command: start, volumes: [{name: html, owner: blog-app}], healthCheck: {type: none}}
---
{kind: group, name: blog-front, template: blog-front, project: blog, startAfter: [{group: blog-app}], minSize: 1, maxSize: 1, update: {bake: 1ms}}
---
kind: template
name: blog-proxy
image: blog/proxy@sha256:0000000000000000000000000000000000000000000000000000000000000001
container: {user: "101", hostname: proxy, init: true, ports: [8443], tmpfs: [{path: /cache, sizeMiB: 16}]}
files: [{path: /etc/proxy, artifact: ./conf}]
secrets: {users: {secret: staging-users, as: file, path: /run/secrets/users}}
---
{kind: group, name: blog-proxy, template: blog-proxy, project: blog, minSize: 0, maxSize: 1}
---
{kind: template, name: staging, driver: process, command: '@sample', healthCheck: {type: http, path: /healthz, interval: 500ms, fall: 60, grace: 2m}}
---
kind: group
name: staging
template: staging
minSize: 1
maxSize: 1
update: {bake: 1ms}
service:
  hosts: [` + stagingHost + `, www.` + stagingHost + `]
  canonicalHost: ` + stagingHost + `
  basicAuthSecret: staging-users
  allowFrom: [127.0.0.0/8]
  responseHeaders: {X-Robots-Tag: noindex}
  assetPaths: [/assets]
  compress: true
`

// hasProjects reports whether the release has all that came with the fourth one: projects, mounts, shared
// volumes, the settings of sites, pins of shards, and backups of files.
func (f *releaseFleet) hasProjects() bool { return f.from.Level >= fsm.LevelSafeguards }

func (f *releaseFleet) fillProjects() {
	f.t.Helper()
	f.mustInvoke(invocation{bin: f.old, line: "secret set staging-users", input: "anna:" + secretValue + "\n"})

	const page = `"$PACELINE_VOLUMES/html/page"`
	for name, script := range map[string]string{"start": "exec sleep 100000", "read": "cat " + page, "write": "cat >" + page} {
		f.writeFile("blog/"+name, "#!/bin/sh\n"+script+"\n")
	}
	f.writeFile("conf/proxy.conf", "listen 8443\n")
	f.writeFile("projects.yaml", projectFiles)
	f.mustRun(f.old, "apply -f projects.yaml --wait")

	f.mustInvoke(invocation{bin: f.old, line: "exec -i blog-app -- write", input: blogPage})
}

// pinShard pins one shard. The restore of a snapshot ends pins, so this comes after compactLog.
func (f *releaseFleet) pinShard() {
	f.t.Helper()
	f.mustRun(f.old, "shard pin files 3 "+f.ids("pinned")[0])
}

func (f *releaseFleet) keepsPin() {
	f.t.Helper()
	if pinned := f.mustRun(present(), "shard list files --pinned -o name"); pinned != "3\n" {
		f.t.Errorf("the pinned shards are %q, want shard 3", pinned)
	}
}

// stillServesProjects reads the shared volume through its guest, and visits the site.
func (f *releaseFleet) stillServesProjects() {
	t := f.t
	t.Helper()
	eventually(t, settleDeadline, "the page in the shared volume", func() error {
		page, err := f.invoke(invocation{bin: present(), line: "exec blog-front -- read"})
		if err == nil && page != blogPage {
			t.Errorf("the guest reads %q, want %q", page, blogPage)
		}
		return err
	})

	for _, n := range f.nodes {
		for _, visit := range []struct {
			host, password string
			want           int
		}{
			{stagingHost, secretValue, http.StatusOK},
			{stagingHost, "wrong", http.StatusUnauthorized},
			{"www." + stagingHost, secretValue, http.StatusPermanentRedirect},
		} {
			eventually(t, settleDeadline, fmt.Sprintf("status %d from %s at %s", visit.want, visit.host, n.name), func() error {
				return n.visitSite(visit.host, visit.password, visit.want)
			})
		}
	}
}

// visitSite requests the site as anna, and expects a status and the site's own header.
func (n *node) visitSite(host, password string, want int) error {
	ctx, cancel := n.ctx(settleDeadline)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.traffic(), nil)
	if err != nil {
		return err
	}
	request.Host = host
	request.SetBasicAuth("anna", password)

	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // only read

	body, err := io.ReadAll(response.Body)
	if response.StatusCode != want || response.Header.Get("X-Robots-Tag") != "noindex" {
		return fmt.Errorf("got %s with %v: %s", response.Status, response.Header, strings.TrimSpace(string(body)))
	}
	return err
}

// extractsFiles takes the shared volume out of the backup that was saved by hand.
func (f *releaseFleet) extractsFiles() {
	f.t.Helper()
	f.mustRun(present(), "backup extract full.backup volume/blog-app --recovery-key-file recovery.key --to files")
	if page := f.readFile("files/html/page"); page != blogPage {
		f.t.Errorf("the page in the backup is %q, want %q", page, blogPage)
	}
}
