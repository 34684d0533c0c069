package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/pacelinehq/paceline/cmd/app/starter"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

const (
	// starterInstances is the size of the group in a starter's paceline.yaml.
	starterInstances = 2
	cartItem         = `"tea"`
)

func namesOfStarters() (names []string) {
	for _, l := range starter.Languages {
		names = append(names, l.Name)
	}
	return names
}

// compareStarters measures the cart of each starter beside the last release's cart, which runs on that release's nodes.
func compareStarters(ctx context.Context, o *durableOptions, r *report) error {
	old, err := lastRelease(ctx, "the section starters", r)
	if old == "" {
		return err
	}

	for _, l := range starter.Languages {
		if !slices.Contains(o.languages, l.Name) {
			continue
		}
		if !canRun(l) {
			note := fmt.Sprintf("the %s starter is skipped, because %s is missing", l.Name, l.Tool)
			r.notes = append(r.notes, note)
			o.log("  %s", note)
			continue
		}

		if err := compareStarter(ctx, o, l.Name, old, r); err != nil {
			return fmt.Errorf("%s: %w", l.Name, err)
		}
	}
	return nil
}

// canRun reports whether this machine has a starter's compiler, or has its interpreter where instances look for it.
func canRun(l starter.Language) bool {
	places := []string{"/usr/local/bin/" + l.Tool, "/usr/bin/" + l.Tool}
	if l.Build != "" {
		places = []string{l.Tool}
	}
	return slices.ContainsFunc(places, func(place string) bool {
		_, err := exec.LookPath(place)
		return err == nil
	})
}

// starterSide is one side of a comparison: a binary, and the folder with a starter that it has written.
type starterSide struct{ name, binary, folder string }

// writeStarter runs "paceline new".
func (o *durableOptions) writeStarter(ctx context.Context, name, binary, language string) (starterSide, error) {
	dir, dirErr := os.MkdirTemp(o.dir, language+"-")
	binary, binaryErr := filepath.Abs(binary)
	if err := errors.Join(dirErr, binaryErr); err != nil {
		return starterSide{}, err
	}

	side := starterSide{name, binary, filepath.Join(dir, counterGroup)}
	return side, side.command(ctx, "new", counterGroup, "--lang", language)
}

// command runs the side's binary in the directory above its folder, without the user's logins.
func (s starterSide) command(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, s.binary, args...)
	cmd.Dir = filepath.Dir(s.folder)
	cmd.Env = append(harness.Environment(), "PACELINE_LOGIN_FILE="+filepath.Join(cmd.Dir, "no-login"))
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("paceline %s: %w: %s", args[0], err, output)
	}
	return nil
}

func (o *durableOptions) writeSides(ctx context.Context, language, oldBinary string) ([]starterSide, error) {
	old, oldErr := o.writeStarter(ctx, baseline, oldBinary, language)
	present, presentErr := o.writeStarter(ctx, stackTurns, o.paceline.path, language)
	return []starterSide{old, present}, errors.Join(oldErr, presentErr)
}

func compareStarter(ctx context.Context, o *durableOptions, language, oldBinary string, r *report) error {
	sides, err := o.writeSides(ctx, language, oldBinary)
	if err != nil {
		return err
	}

	var stacks []*stack
	for _, side := range sides {
		c, err := o.startStarter(ctx, side)
		if err != nil {
			return fmt.Errorf("%s: %w", side.name, err)
		}
		defer c.close()

		if err := c.fill(); err != nil {
			return fmt.Errorf("%s: %w", side.name, err)
		}
		stacks = append(stacks, &c.stack)
	}

	load := counterLoad{clients: saturationConns, keys: readKeys}
	if err := o.alternate(ctx, stacks, comparison{"starters", language + " " + load.String(), load}, r); err != nil {
		return err
	}
	return verifyStacks(stacks)
}

// startStarter starts three nodes of a side's binary, and deploys its starter.
func (o *durableOptions) startStarter(ctx context.Context, side starterSide) (*counterCluster, error) {
	system := &paceline{
		path: side.binary, profiled: o.paceline.profiled, isProxy: true, hasKeysPort: true,
		args: []string{"--allow-artifacts", "--redis-addr", "off", "--redis-cluster-addr", "off"},
	}
	running, err := launch(ctx, system, o.dir)
	if running == nil {
		return nil, err
	}

	c := newCounterCluster(side.name, running)
	c.isCart = true
	if err == nil {
		err = c.deployStarter(ctx, side)
	}
	if err != nil {
		defer c.close()
		return nil, fmt.Errorf("start the carts: %w\n%s", err, running.nodes[0].lastLog())
	}
	return c, nil
}

func (c *counterCluster) deployStarter(ctx context.Context, side starterSide) error {
	if err := await(ctx, "three nodes", func() error { return c.checkNodes(ctx) }); err != nil {
		return err
	}

	// A new cluster refuses features until it has raised its level.
	deploy := func() error {
		return side.command(ctx, "deploy", side.folder, "--endpoint", c.cluster.endpoints[c.api])
	}
	if err := await(ctx, "the deploy", deploy); err != nil {
		return err
	}
	if err := c.awaitSettled(ctx, starterInstances); err != nil {
		return err
	}
	return c.awaitWrites(ctx)
}

// countItems returns the number of items in a cart. A POST first adds one.
func countItems(front *paceConn, method, key string, headers ...headerField) (int64, error) {
	body := ""
	if method == http.MethodPost {
		body = `{"name":` + cartItem + `}`
	}
	text, err := front.send(method, "/carts/"+key+"/items", body, writeDeadline, headers...)
	return int64(bytes.Count(text, []byte(cartItem))), err
}
