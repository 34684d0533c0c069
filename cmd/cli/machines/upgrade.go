package machines

import (
	"context"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/fsm"
)

// UpgradeRequest has the flags of `upgrade`.
type UpgradeRequest struct {
	// RollBack returns to the binaries that the machines have kept.
	RollBack bool
	// DiscardMemory is passed on to `paceline upgrade`.
	DiscardMemory bool
}

// Upgrade switches the nodes of a login's cluster to another binary, one at a time. It stops at the first that fails.
func (o *Operator) Upgrade(ctx context.Context, login *logins.Login, r UpgradeRequest) (*Result, error) {
	all, absent := o.inspectMembers(ctx, login, login.Machines)
	if len(absent) > 0 && (!r.RollBack || len(all) == 0) {
		return nil, unchanged(absent[0].reason)
	}

	prepare := o.prepareUpgrade
	if r.RollBack {
		prepare = o.prepareRollback
	}
	version, err := prepare(ctx, login, all)
	if err != nil {
		return nil, unchanged(err)
	}

	// A rollback begins where the upgrade has stopped, because each switch waits for a quorum of the other nodes.
	outdated, verb := filter(all, (*machine).isOutdated), "upgrading"
	if r.RollBack {
		slices.Reverse(outdated)
		verb = "rolling back"
	}

	// Stopped nodes come first, because the others wait for a quorum. None of them can be ready until enough have started.
	stopped := filter(outdated, func(m *machine) bool { return !m.isRunning })
	order := slices.Concat(stopped, filter(outdated, func(m *machine) bool { return m.isRunning }))
	for k, m := range order {
		mustBeHealthy := func(other *machine) bool {
			awaitsRollback := r.RollBack && slices.Contains(order[k+1:], other)
			return other.isRunning && !awaitsRollback
		}

		o.notef("%s: %s node %s from %s to %s", m.target, verb, m.node, m.version, version)
		err := m.switchBinary(ctx, r)
		if err == nil && k >= len(stopped)-1 {
			err = o.awaitHealth(ctx, login, m, filter(all, mustBeHealthy))
		}
		if err != nil {
			return nil, adviseRollback(ctx, err, login.Name, all, r)
		}
	}

	if version == o.Version {
		if err := onEach(all, func(m *machine) error { return m.installUnits(ctx) }); err != nil {
			return nil, unfinished(err)
		}
	}
	if len(absent) > 0 {
		return nil, withAdvice(absent[0].reason, "the other machines were rolled back; run the command again when it is back")
	}
	return &Result{Name: login.Name, Machines: login.Machines, Version: version}, nil
}

// prepareUpgrade checks that the cluster is healthy, stages the new binary, and has the machines keep the old one.
func (o *Operator) prepareUpgrade(ctx context.Context, login *logins.Login, all []*machine) (version string, err error) {
	status, err := o.status(ctx, login)
	if err != nil {
		return "", err
	}
	if err := checkHealth(status, all); err != nil {
		return "", withAdvice(err, "an upgrade needs a healthy cluster; after a failed one, you can pass --roll-back")
	}

	pools := o.api.PoolsOfNodes(ctx)
	for _, member := range status.Members {
		isKnown := slices.ContainsFunc(all, func(m *machine) bool { return m.node == member.Name })
		switch {
		case isKnown:
		case pools[member.Name] != "":
			o.notef("note: node %s belongs to pool %s, and keeps its version until it is replaced", member.Name, pools[member.Name])
		default:
			return "", failure(fsm.Conflict, "the login %s has no machine for node %s", login.Name, member.Name).
				WithHint("add it to the login with: paceline cluster add TARGET --cluster %s", login.Name)
		}
	}

	version, err = o.stage(ctx, all)
	if err != nil {
		return "", err
	}
	for _, m := range all {
		if o.Binary == "" && isOlder(version, m.version) {
			return "", failure(fsm.Conflict, "node %s runs version %.64s, but this program has the older version %s", m.node, m.version, version).
				WithHint("install a newer one on this computer; to downgrade, pass --roll-back or --binary")
		}
	}

	if !runOneBuild(all) || !slices.ContainsFunc(all, func(m *machine) bool { return m.runningSum != m.stagedSum }) {
		return version, nil
	}
	return version, onEach(all, func(m *machine) error {
		m.previousLevel = status.FeatureLevel
		return m.run(ctx, "keep", strconv.Itoa(status.FeatureLevel))
	})
}

// prepareRollback stages the kept binaries. It does not need the API, which the upgrade may have broken.
func (o *Operator) prepareRollback(ctx context.Context, _ *logins.Login, all []*machine) (version string, err error) {
	if err := checkRollback(all); err != nil {
		return "", err
	}

	err = onEach(all, func(m *machine) error {
		output, err := m.shell.Run(ctx, nil, "stage_previous")
		sum, build, _ := strings.Cut(output, "  -\n")
		m.stagedSum, m.stagedVersion = sum, versionIn(build)
		return err
	})
	if err != nil {
		return "", err
	}
	return stagedVersion(all)
}

// checkRollback refuses a rollback that lacks a binary, or that the feature level forbids.
func checkRollback(all []*machine) error {
	level := 0
	for _, m := range all {
		level = max(level, m.identity.Level)
	}

	for _, m := range all {
		switch {
		case m.previousLevel == 0:
			return failure(fsm.NotFound, "%s has no earlier binary", m.target).WithHint("omit --roll-back, and pass that binary with --binary")
		case m.previousLevel < level:
			return failure(fsm.Conflict, "the feature level has risen from %d to %d, so the cluster cannot be rolled back", m.previousLevel, level).
				WithHint("upgrade to a version with a fix, or restore a backup from before the upgrade into a new cluster")
		}
	}
	return nil
}

// versionForm has the numbers of a release, and the suffix of a version before it, such as -dev.120.
var versionForm = regexp.MustCompile(`^v?(\d+)\.(\d+)\.(\d+)(-.*)?`)

// isOlder reports whether a version is known to precede another.
func isOlder(version, other string) bool {
	rank := func(text string) []int {
		parts := versionForm.FindStringSubmatch(text)
		if parts == nil {
			return nil
		}

		build := math.MaxInt
		if parts[4] != "" {
			build = firstNumber(parts[4])
		}
		return []int{firstNumber(parts[1]), firstNumber(parts[2]), firstNumber(parts[3]), build}
	}
	return rank(version) != nil && slices.Compare(rank(version), rank(other)) < 0
}

// runOneBuild reports whether no upgrade is half done. Only then is the running binary the one to roll back to.
func runOneBuild(all []*machine) bool {
	sums := map[string]string{}
	for _, m := range all {
		sum, isSeen := sums[m.platform]
		if m.version != all[0].version || (isSeen && sum != m.runningSum) {
			return false
		}
		sums[m.platform] = m.runningSum
	}
	return true
}

// isOutdated reports whether a machine runs, or would restart with, another binary than the staged one.
func (m *machine) isOutdated() bool {
	return m.runningSum != m.stagedSum || m.installedSum != m.stagedSum
}

func (m *machine) switchBinary(ctx context.Context, r UpgradeRequest) error {
	if err := m.run(ctx, "switch", m.stagedSum, "--discard-memory="+strconv.FormatBool(r.DiscardMemory)); err != nil {
		return err
	}

	m.stagedSum, m.isRunning = "", true
	return nil
}

// awaitHealth waits until an upgraded node is ready, and until the cluster reports some machines' nodes as healthy.
func (o *Operator) awaitHealth(ctx context.Context, login *logins.Login, upgraded *machine, watched []*machine) error {
	return await(ctx, "node "+upgraded.node+" has not come back healthy", func() error {
		if err := upgraded.run(ctx, "ready"); err != nil {
			return err
		}

		status, err := o.status(ctx, login)
		if err != nil {
			return err
		}
		return checkHealth(status, watched)
	})
}

// checkHealth returns the first problem of some machines' nodes.
func checkHealth(status *client.ClusterStatus, all []*machine) error {
	for _, m := range all {
		if !m.isRunning || !isAlive(status, m.node) {
			return failure(fsm.Unavailable, "node %s on %s is down", m.node, m.target)
		}
		for _, member := range status.Members {
			if member.Name == m.node && member.Problem != "" {
				return failure(fsm.Unavailable, "node %s %s", m.node, member.Problem)
			}
		}
	}
	return nil
}

// adviseRollback adds to the error of a node's upgrade whether the cluster can still be rolled back.
func adviseRollback(ctx context.Context, err error, name string, all []*machine, r UpgradeRequest) error {
	if r.RollBack || ctx.Err() != nil {
		return unfinished(err)
	}

	// A machine that does not respond keeps its earlier facts, and the rollback checks the level again.
	_ = onEach(all, func(m *machine) error { return m.readFacts(ctx) })
	if refusal := checkRollback(all); refusal != nil {
		return withAdvice(err, "the upgrade has stopped, and %v; to continue, run the same command again", refusal)
	}
	return withAdvice(err, "the upgrade has stopped; to continue, run the same command again; to roll back, run: paceline cluster upgrade --roll-back --cluster %s", name)
}
