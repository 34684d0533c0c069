//go:build linux

package apps_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	uploadCount  = 40
	savedVersion = "saved"
)

// tarScripts sync nothing. They pause, so that a fault finds them at work.
var tarScripts = map[string]string{
	"start":   `sleep 0.5; exec "${0%/*}/uploads.py"`,
	"dump":    `sleep 0.5; exec tar -C "$PACELINE_VOLUMES/data" -c files`,
	"restore": `tar -C "$PACELINE_VOLUMES/data" -x && sleep 0.5`,
}

// restoreMethod is a way to load the uploads of examples/uploads.
type restoreMethod struct {
	name, group, flags string
	steps              []restoreStep
}

var restoreMethods = []restoreMethod{
	{"dump", "dumped", "", []restoreStep{sending, switched, loadingInInstance, restarting, checkingAfterRestart, succeeded}},
	{"before the start", "dumped", " --load-before-start volume/dumped", []restoreStep{loadingInRun, checking, succeeded}},
	{"files", "copied", "", []restoreStep{switched, created, starting, checking, succeeded}},
}

// restoreView is what the API shows of a restore.
type restoreView struct {
	// isSending is true once the command has read a part of the backup.
	isSending bool
	// volume is nil until the group has a new one.
	volume *client.Volume
	// instances are those on the new volume, and runs are the restore commands.
	instances []fsm.Instance
	runs      []fsm.Run
}

func (v restoreView) count(is func(*fsm.Instance) bool) (count int) {
	for _, i := range v.instances {
		if is(&i) {
			count++
		}
	}
	return count
}

// restoreStep is a moment of a restore. Once reached, it stays so, and the end of the command reaches all.
type restoreStep struct {
	name      string
	isReached func(restoreView) bool
}

func hasStarted(i *fsm.Instance) bool { return i.Serves() || hasLeft(i) }
func hasLeft(i *fsm.Instance) bool {
	return i.State == fsm.Draining || i.State == fsm.Stopping || i.State.Terminal()
}

var (
	sending  = restoreStep{"sending", func(v restoreView) bool { return v.isSending }}
	switched = restoreStep{"switched", func(v restoreView) bool { return v.volume != nil }}
	created  = restoreStep{"created", func(v restoreView) bool { return v.volume != nil && v.volume.State == client.VolumeReady }}
	starting = restoreStep{"starting", func(v restoreView) bool { return len(v.instances) > 0 }}
	checking = restoreStep{"checking", func(v restoreView) bool { return v.count(hasStarted) > 0 }}

	loadingInInstance    = restoreStep{"loading", checking.isReached}
	restarting           = restoreStep{"restarting", func(v restoreView) bool { return v.count(hasLeft) > 0 }}
	checkingAfterRestart = restoreStep{"checking", func(v restoreView) bool { return v.count(hasStarted) > 1 }}
	loadingInRun         = restoreStep{"loading", func(v restoreView) bool { return len(v.runs) > 0 && v.runs[0].State != fsm.RunPending }}

	succeeded = restoreStep{"succeeded", func(restoreView) bool { return false }}
)

// roles are three different nodes, except in the fault leadingRestorerFails.
type roles struct {
	holder, restorer, leader *node
	// awaitService waits until the holder's proxy serves the group.
	awaitService func()
}

const leadingRestorerFails = "the restorer leads, and stays down"

// restoreFault interrupts nodes, and starts them again.
type restoreFault struct {
	name string
	do   func(*diskCluster, roles)
}

var restoreFaults = []restoreFault{
	{"the holder loses power", func(c *diskCluster, r roles) { c.interrupt(c.loseUnsynced, nil, r.holder) }},
	{"the holder's agent dies", func(c *diskCluster, r roles) { c.interrupt(c.crash, nil, r.holder) }},
	{"the restorer loses power", func(c *diskCluster, r roles) { c.interrupt(c.loseUnsynced, nil, r.restorer) }},
	{"the leader loses power", func(c *diskCluster, r roles) { c.interrupt(c.loseUnsynced, nil, r.leader) }},
	{leadingRestorerFails, func(c *diskCluster, r roles) { c.interrupt(c.loseUnsynced, r.awaitService, r.restorer) }},
	{"all lose power", func(c *diskCluster, _ roles) { c.cutAll() }},
}

// TestRestoresUnderFaults kills a node at each step of a restore. Either the old or the restored uploads must serve,
// all of them, and the same ones after a power cut.
func TestRestoresUnderFaults(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipUnlessSelected(t, "restore")
	c := startDiskCluster(t)

	for name, line := range tarScripts {
		must(t, os.WriteFile(filepath.Join(c.dir, "examples/uploads", name), []byte("#!/bin/sh\n"+line+"\n"), 0o755))
	}
	const flags = " examples/uploads --command start --volume data --internal --check tcp"
	c.paceline("deploy dumped" + flags + " --backup-dump dump --backup-restore restore")
	c.paceline("deploy copied" + flags)

	groups := map[string]*uploads{"dumped": c.openUploads("dumped"), "copied": c.openUploads("copied")}
	for _, u := range groups {
		u.write(savedVersion)
	}
	c.sh("paceline cluster recovery-key recovery.key; paceline backup save uploads.backup")

	for _, method := range restoreMethods {
		for _, step := range method.steps {
			for k, fault := range restoreFaults {
				if step.name == succeeded.name && k > 0 { // only the holder still matters
					break
				}

				isPassed := t.Run(method.name+"/"+step.name+"/"+fault.name, func(own *testing.T) {
					c.t = own
					defer func() { c.t = t }()
					for range 3 {
						if isLate := groups[method.group].restoreUnderFault(method, step, fault); !isLate || step.name == succeeded.name {
							return
						}
					}
					own.Fatal("each restore has ended before the step was seen")
				})
				if !isPassed {
					return
				}
			}
		}
	}
}

// uploads is a group whose files all have one version.
type uploads struct {
	*database
	disks *diskCluster
	port  int
	round int
}

func (c *diskCluster) openUploads(group string) *uploads {
	g, err := c.api.GetGroup(c.ctx, group, strong)
	must(c.t, err)
	return &uploads{database: &database{shop: c.shop, group: group}, disks: c, port: g.Service.Internal.Port}
}

// restoreUnderFault reports whether the restore has ended before the fault.
func (u *uploads) restoreUnderFault(method restoreMethod, step restoreStep, fault restoreFault) (isLate bool) {
	u.round++
	liveVersion := fmt.Sprint("live", u.round)
	u.write(liveVersion)

	nodes := u.assignRoles()
	if fault.name == leadingRestorerFails {
		nodes.restorer = nodes.leader
	}
	isReached := u.watchFor(step, nodes.holder)
	var hasServedSaved atomic.Bool
	stopReading := u.keepReading(liveVersion, &hasServedSaved)
	defer stopReading()

	command := "paceline backup restore - --recovery-key-file recovery.key --again --yes --only volume/" + u.group + method.flags + " --endpoint " + nodes.restorer.api()
	if step.name == sending.name {
		command = "{ head -c 300000; touch sending; sleep 1; cat; } <uploads.backup | " + command
	} else {
		command += " <uploads.backup"
	}

	ended := make(chan struct{})
	var failure error
	go func() {
		defer close(ended)
		_, failure = u.shell(command)
	}()

	must(u.t, harness.Poll(u.ctx, patience, 5*time.Millisecond, func() error {
		select {
		case <-ended:
			isLate = true
			return nil
		default:
			return isReached()
		}
	}))
	if isLate {
		must(u.t, failure)
	}

	fault.do(u.disks, nodes)
	<-ended
	served := u.version()
	u.t.Logf("%s serves; the fault came after the end: %t; the restore: %v", served, isLate, failure)

	switch {
	case served != savedVersion && served != liveVersion:
		u.t.Fatalf("the uploads are those of %s", served)
	case failure == nil && served != savedVersion:
		u.t.Fatal("the restore has succeeded, but the old uploads serve")
	case failure != nil && strings.Contains(failure.Error(), "was not restored") && served != liveVersion:
		u.t.Fatal("the restore has failed, but its uploads serve")
	}

	u.interrupt(u.disks.loseUnsynced, nil, u.holder())
	if after := u.version(); after != served {
		u.t.Fatalf("a power cut has replaced the uploads of %s by those of %s", served, after)
	}
	if stopReading(); hasServedSaved.Load() && served != savedVersion {
		u.t.Fatal("the restored uploads were served, and then the old ones again")
	}

	u.deleteCopies()
	return isLate
}

// assignRoles chooses the leader and the restorer beside the volume's node.
func (u *uploads) assignRoles() roles {
	holder := u.holder()
	others := u.nodesBut(holder)
	u.eventually(others[0].name+" to lead", func() error {
		if u.leader() == others[0] {
			return nil
		}
		_, err := u.api.TransferLeadership(u.ctx, others[0].name)
		return errors.Join(errors.New("another node leads"), err)
	})

	awaitService := func() {
		u.eventually("the group to serve", func() error {
			_, err := u.read(u.ctx, holder, 0)
			return err
		})
	}
	return roles{holder: holder, leader: others[0], restorer: others[1], awaitService: awaitService}
}

// watchFor returns a function that fails until the next restore has reached a step on a node.
func (u *uploads) watchFor(step restoreStep, on *node) func() error {
	api := u.clientOf(on)
	look := func(opts ...client.Option) (v restoreView, err error) {
		volume, errVolume := api.GetVolume(u.ctx, u.group, "data", opts...)
		instances, errInstances := api.GroupInstances(u.ctx, u.group, opts...)
		runs, errRuns := api.Runs(u.ctx, u.group, opts...)
		if err := errors.Join(errVolume, errInstances, errRuns); err != nil {
			return v, err
		}
		return restoreView{volume: volume, instances: instances.Items, runs: runs.Items}, nil
	}

	before, err := look(strong)
	must(u.t, err)
	return func() error {
		now, err := look()
		if err != nil {
			return err
		}

		if now.volume.ID == before.volume.ID {
			now.volume = nil
		}
		now.instances = slices.DeleteFunc(now.instances, func(i fsm.Instance) bool {
			return slices.ContainsFunc(before.instances, func(old fsm.Instance) bool { return old.ID == i.ID })
		})
		now.runs = slices.DeleteFunc(now.runs, func(r fsm.Run) bool {
			return slices.ContainsFunc(before.runs, func(old fsm.Run) bool { return old.ID == r.ID })
		})

		now.isSending = os.Remove(filepath.Join(u.dir, "sending")) == nil
		if !step.isReached(now) {
			return fmt.Errorf("the restore is not at the step %q", step.name)
		}
		return nil
	}
}

// deleteCopies keeps the retired copies below their limit.
func (u *uploads) deleteCopies() {
	u.eventually("the retired copies to be deleted", func() error {
		copies := u.volume().Copies
		for _, c := range copies {
			if c.State == client.CopyRetired {
				_, _ = u.shell(fmt.Sprintf("paceline volume delete %s/data --copy %s --yes", u.group, c.Node)) // the next round tries again
			}
		}

		if len(copies) > 0 {
			return fmt.Errorf("there are %+v", copies)
		}
		return nil
	})
}

func uploadContent(version string, file int) string {
	return strings.Repeat(fmt.Sprintf("%s %d\n", version, file), 2000)
}

var errUnserved = errors.New("no instance has responded")

// call sends a request for a file to a node's proxy, and returns the server's response.
func (u *uploads) call(ctx context.Context, n *node, method string, file int, content string) (status int, body string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%s:%d/%d", n.ip, u.port, file), strings.NewReader(content))
	if err != nil {
		return 0, "", err
	}
	req.Close = true

	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		return 0, "", fmt.Errorf("%w: %w", errUnserved, err)
	}
	defer res.Body.Close() //nolint:errcheck // only read

	raw, err := io.ReadAll(res.Body)
	if err != nil || !strings.Contains(res.Header.Get("Server"), "Python") {
		return 0, "", fmt.Errorf("%w: %s, %v", errUnserved, res.Status, err)
	}
	return res.StatusCode, string(raw), nil
}

// write replaces all files. The server syncs them.
func (u *uploads) write(version string) {
	for file := range uploadCount {
		u.eventually("an upload", func() error {
			status, _, err := u.call(u.ctx, u.nodes[0], http.MethodPut, file, uploadContent(version, file))
			if err == nil && status != http.StatusNoContent {
				return fmt.Errorf("its status is %d", status)
			}
			return err
		})
	}
}

// read returns the version of a file, or says what is served in its place.
func (u *uploads) read(ctx context.Context, n *node, file int) (version string, err error) {
	status, body, err := u.call(ctx, n, http.MethodGet, file, "")
	version, _, _ = strings.Cut(body, " ")
	if err == nil && (status != http.StatusOK || body != uploadContent(version, file)) {
		return "", fmt.Errorf("file %d is missing or damaged: status %d, %d bytes", file, status, len(body))
	}
	return version, err
}

// version waits until the group serves, and returns the version that all its files must have.
func (u *uploads) version() string {
	u.t.Helper()
	versions := make([]string, uploadCount)
	for file := range versions {
		u.eventually("the group to serve", func() (err error) {
			versions[file], err = u.read(u.ctx, u.nodes[file%len(u.nodes)], file)
			if !errors.Is(err, errUnserved) {
				must(u.t, err)
			}
			return err
		})
	}

	if versions = slices.Compact(versions); len(versions) > 1 {
		u.t.Fatalf("the files have the versions %v", versions)
	}
	return versions[0]
}

// keepReading reads through every node until stop, and reports any response with neither the live nor the saved version.
func (u *uploads) keepReading(liveVersion string, hasServedSaved *atomic.Bool) (stop func()) {
	t := u.t
	ctx, cancel := context.WithCancel(u.ctx)

	var wg sync.WaitGroup
	for _, n := range u.nodes {
		wg.Go(func() {
			for file := 0; async.Sleep(ctx, 100*time.Millisecond); file++ {
				version, err := u.read(ctx, n, file%uploadCount)
				switch {
				case version == savedVersion:
					hasServedSaved.Store(true)
				case version != liveVersion && !errors.Is(err, errUnserved):
					t.Errorf("%s has served the version %q: %v", n.name, version, err)
					return
				}
			}
		})
	}

	return func() {
		cancel()
		wg.Wait()
	}
}
