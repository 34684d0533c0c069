package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
)

// group is a group with its instances.
type group struct {
	*fsm.Group
	instances []*fsm.Instance
	active    int
	healthy   int
	unhealthy int
	// completed counts the instances that Desired leaves out, because they have completed.
	completed int
	// unreachable counts the healthy instances on nodes that do not respond.
	unreachable int
	// unreached counts those of [Evidence.Unreached]. They do not count as healthy.
	unreached int
	// stranded is an instance that waits for its node, which is down. Such instances never count as healthy.
	stranded    *fsm.Instance
	explanation *Explanation         // nil until it is needed
	shortfall   *shortfall.Shortfall // likewise
	lacksRoom   bool                 // reported as no_capacity or no_private_node
	isBlocked   bool                 // reported as waiting for a volume or a node
	isShort     bool                 // reported as too_few_healthy
	failingAt   []*node              // have nearly all errors of its requests_failing
	isUnreached bool                 // nearly all of those errors are no responses of its instances
	slow        slowRun              // its steps that are far slower than its past, if they last
	slowOnes    []slowInstance       // far slower than their peers, the slowest first
	verdict     verdict              // of the first finding about its requests that has one
	judgedBy    string               // the code of that finding
	serverFault string               // the error of Prometheus in its metric_missing
}

func (d *diagnosis) collectGroups() {
	d.groupNamed = map[string]*group{}
	for name, row := range d.State.Groups.All() {
		d.groupNamed[name] = newGroup(row)
		d.groups = append(d.groups, d.groupNamed[name])
	}

	for _, i := range d.State.Instances.All() {
		n := d.nodeNamed[i.Node]
		if n != nil && !i.State.Terminal() {
			n.instances++
		}

		g := d.groupNamed[i.Group]
		if g != nil && !i.IsControl() {
			if d.Unreached[i.ID] {
				g.unreached++
				i = WithUnknownHealth(i)
			}

			isRetained := d.State.IsRetained(i)
			g.add(i, isRetained || (n != nil && n.isUnreachable()), d.State.IsOnDownNode(i) && !isRetained)
		}
	}
}

// WithUnknownHealth returns a copy of an instance that does not count as healthy.
func WithUnknownHealth(i *fsm.Instance) *fsm.Instance {
	unknown := *i
	unknown.Health = fsm.Unknown
	return &unknown
}

func (g *group) add(i *fsm.Instance, isUnreachable, isStranded bool) {
	g.instances = append(g.instances, i)
	if i.State.Active() {
		g.active++
	}
	if isStranded {
		g.stranded = i
		return
	}

	if i.State == fsm.Running && i.Health == fsm.Unhealthy {
		g.unhealthy++
	}
	if i.Serves() {
		g.healthy++
	}
	if i.Serves() && isUnreachable {
		g.unreachable++
	}
}

// explain says what a group waits for. It is empty without a leader, which alone could act on a plan,
// and once maxExplained groups have been planned.
func (d *diagnosis) explain(g *group) Explanation {
	if g.explanation != nil {
		return *g.explanation
	}
	if d.Explain == nil || d.Cluster.Leader == "" || d.explained == maxExplained {
		return Explanation{}
	}

	e := d.Explain(g.Name)
	e.Sentence = fsm.WithoutOutput(e.Sentence)
	d.explained++
	g.explanation = &e
	d.result.Explanations[g.Name] = e.Sentence
	return e
}

// noCapacity does not count from the last change of size, which an autoscaler may renew for ever.
func noCapacity(d *diagnosis) {
	for _, g := range d.groups {
		if g.Deleting || g.lacksRoom || g.isBlocked || g.active >= g.Desired {
			continue
		}

		since, hasLasted := d.lasted(unlaunched, g.Name, usualLaunch)
		if !hasLasted {
			continue
		}

		e := d.explain(g)
		if g.explanation == nil {
			d.markUnknown(g.Name)
		}
		if e.Unplaced == 0 {
			continue
		}

		g.lacksRoom = true
		hint := cmp.Or(d.zoneHint(g), d.freeNodeHint(g), capacityHint(g.Group))
		d.report(g.Name, since, d.failureHint(g, hint+d.priorityHint(g)+d.poolHint()+"; see: paceline group status "+g.Name),
			"group %s has %d of %d instances healthy: %s", g.Name, g.healthy, g.Desired, e.Sentence)
	}
}

// priorityHint says how a group below its minimum can get the capacity that others have above theirs, or "".
func (d *diagnosis) priorityHint(g *group) string {
	outranks := func(other *group) bool { return other.active > other.MinSize && other.Priority >= g.Priority }
	if g.active >= g.MinSize || !slices.ContainsFunc(d.groups, outranks) {
		return ""
	}
	return "; with a higher --priority, it may displace instances of other groups"
}

// tooFewHealthy reports a group that has been short for longer than a launch takes, or that has never worked.
func tooFewHealthy(d *diagnosis) {
	hasWorked := func(i *fsm.Instance) bool {
		return i.Health == fsm.Healthy || (!i.StableAt.IsZero() && !i.StableAt.After(d.Now))
	}

	for _, g := range d.groups {
		if g.Deleting || g.healthy >= g.Desired {
			continue
		}
		if g.lacksRoom || g.isBlocked {
			d.markUnknown(g.Name) // it has not ended, but another finding names its cause
			continue
		}

		if g.unreached > 0 {
			g.isShort = true
			d.report(g.Name, time.Time{}, "instances are started again once there is a leader; bring a majority of the voters back",
				"group %s has %d of %d instances healthy: node %s cannot reach %d that ran before it started", g.Name, g.healthy, g.Desired, d.Node, g.unreached)
			continue
		}

		since, failure := g.shortage(d.Now)
		usual := usualLaunch
		template, err := d.State.TemplateAt(g.Template, g.Version)
		if err == nil && failure == "" {
			usual = max(usual, g.Check(template).Grace.Std())
		}
		if d.awaitsItsTurn(g) {
			usual = max(usual, usualStartOrder)
		}
		if d.Now.Sub(since) < usual && (failure == "" || slices.ContainsFunc(g.instances, hasWorked)) {
			continue
		}

		failure = cmp.Or(failure, g.unhealthyReason())
		hint := cmp.Or(g.portsHint(failure), "see what it is waiting for: paceline group status "+g.Name)
		if failure != "" && !g.isNodeFault(failure) {
			hint = d.crashHint(g, g.newestWithReason(failure))
		}

		g.isShort = true
		d.report(g.Name, d.onset(tooFew, g.Name, since), hint, "group %s has %d of %d instances healthy%s",
			g.Name, g.healthy, g.Desired, because(cmp.Or(failure, d.explain(g).Sentence)))
	}
}

// groupDegraded reports a fault that has cost a group instances, before that is a problem. It also reports some faults for a
// while after their repair.
func groupDegraded(d *diagnosis) {
	for _, g := range d.groups {
		serving := g.healthy - g.unreachable
		if g.Deleting || g.lacksRoom || g.isBlocked || g.isShort {
			continue
		}
		if serving >= g.Desired {
			d.reportRecovery(g)
			continue
		}

		_, cause := g.shortage(d.Now)
		switch {
		case g.unreachable > 0:
			cause = format.Count(g.unreachable, "instance") + " on unreachable nodes"
		case g.unhealthy > 0:
			cause = fmt.Sprintf("%d unhealthy", g.unhealthy)
		case cause == "":
			d.reportRecovery(g)
			continue
		}

		hint := cmp.Or(g.portsHint(cause), d.absentHolderHint(g), d.freeNodeHint(g), "instances are replaced automatically")
		if d.Cluster.Leader == "" {
			hint = "instances are replaced once there is a leader"
		}
		d.report(g.Name, time.Time{}, hint+"; see: paceline group status "+g.Name,
			"group %s has %d of %d instances healthy: %s", g.Name, serving, g.Desired, cause)
	}
}

// shortage returns since when a group has had too few healthy instances, and how the newest of them
// has failed since; "" if none has. Both follow from the rows, so that all nodes agree:
//
//	whole ──an instance fails, is lost or gets unhealthy──► short ──one is healthy for 30 s──► whole
//	  └──the size is set, or an instance is stopped first─► short
func (g *group) shortage(now time.Time) (since time.Time, failure string) {
	sized := latest(g.CreatedAt, g.LastScaledAt)
	whole := sized
	for _, i := range g.instances {
		if !i.StableAt.After(now) {
			whole = latest(whole, i.StableAt)
		}
	}

	var lastFailure, lastStop time.Time
	for _, i := range g.instances {
		switch {
		case i.State == fsm.Failed || i.State == fsm.Lost:
			if !i.Since.After(whole) {
				continue
			}

			since = earliest(since, i.Since)
			if !i.Since.Before(lastFailure) {
				lastFailure = i.Since
				failure = cmp.Or(i.Reason, "an instance is "+string(i.State))
			}
		case !i.State.Active():
			lastStop = latest(lastStop, i.Since)
		case i.Health != fsm.Healthy:
			since = earliest(since, latest(i.LaunchedAt, i.HealthSince))
		}
	}

	if since.IsZero() {
		since = latest(sized, lastStop)
	}
	return since, failure
}

// isNodeFault reports whether a failure is that of a node, about which the group's logs say nothing.
func (g *group) isNodeFault(failure string) bool {
	return slices.ContainsFunc(g.instances, func(i *fsm.Instance) bool {
		return i.Reason == failure && (i.State == fsm.Lost || i.NodeFault)
	})
}

// portsHint is the remedy for a failure that a node's lack of instance ports has caused; "" for any other.
func (g *group) portsHint(failure string) string {
	i := g.newestWithReason(failure)
	if i == nil || !strings.Contains(failure, phrase.NoFreePort) {
		return ""
	}
	return "restart node " + i.Node + " with a larger range in --instance-ports, or add a node"
}

// newestWithReason returns the instance that was launched last of those with a reason, or nil.
func (g *group) newestWithReason(reason string) (newest *fsm.Instance) {
	for _, i := range g.instances {
		if i.Reason == reason && (newest == nil || i.LaunchedAt.After(newest.LaunchedAt)) {
			newest = i
		}
	}
	return newest
}

// unhealthyReason is why the newest running instance that is not healthy fails its check.
func (g *group) unhealthyReason() (reason string) {
	for _, i := range g.instances {
		if i.State == fsm.Running && i.Health != fsm.Healthy {
			reason = cmp.Or(i.Reason, reason)
		}
	}
	return reason
}

// UploadAgain is the remedy for a lost artifact.
const UploadAgain = "upload the same files again (paceline artifact upload FILE), or deploy another version"

// IsLostArtifact reports whether no node that is up has an artifact. After a restore it may have no row.
func IsLostArtifact(s *fsm.State, digest string) bool {
	a, has := s.Artifacts.Get(digest)
	return !has || !slices.ContainsFunc(a.Nodes, func(name string) bool {
		n, has := s.Nodes.Get(name)
		return has && n.State != fsm.NodeStateDown
	})
}

// artifactLost reports groups whose instances may still run, but cannot be replaced.
func artifactLost(d *diagnosis) {
	for _, g := range d.groups {
		t, err := d.State.TemplateAt(g.Template, g.Version)
		if err != nil {
			continue
		}

		digests := t.LaunchArtifacts()
		if k := slices.IndexFunc(digests, func(digest string) bool { return IsLostArtifact(d.State, digest) }); k >= 0 {
			d.report(g.Name, time.Time{}, UploadAgain, "group %s needs artifact %s, which is not on any live node", g.Name, fsm.ShortDigest(digests[k]))
		}
	}
}

// artifactAtRisk reports groups that one node's failure would leave without their program, although another node could have
// a copy. That lasts from the growth of a single node until the leader has had the copies made.
func artifactAtRisk(d *diagnosis) {
	for _, g := range d.groups {
		t, err := d.State.TemplateAt(g.Template, g.Version)
		if err != nil {
			continue
		}

		for _, digest := range t.LaunchArtifacts() {
			if holder := d.onlyHolder(digest); holder != "" {
				d.report(g.Name, time.Time{}, "keep node "+holder+" running until the leader has copied it; if that takes long, check the leader's log and the nodes' free disk space",
					"group %s needs artifact %s, which only node %s has", g.Name, fsm.ShortDigest(digest), holder)
			}
		}
	}
}

// onlyHolder returns the one live node that has an artifact, if a ready node lacks it; otherwise "".
func (d *diagnosis) onlyHolder(digest string) string {
	a, exists := d.State.Artifacts.Get(digest)
	if !exists {
		return ""
	}

	var holders []string
	for _, name := range a.Nodes {
		if n, exists := d.State.Nodes.Get(name); exists && n.State != fsm.NodeStateDown {
			holders = append(holders, name)
		}
	}
	if len(holders) != 1 {
		return ""
	}

	for name, n := range d.State.Nodes.All() {
		if name != holders[0] && n.State == fsm.NodeStateReady {
			return holders[0]
		}
	}
	return ""
}

// DescribeRollout says in a sentence how a rollout stands.
func DescribeRollout(r *fsm.Rollout) string {
	state := strings.ReplaceAll(string(r.State), "_", " ")
	return fmt.Sprintf("rollout %d of group %s (%s) %s%s", r.ID, r.Group, r.Title(), state, because(cmp.Or(r.Stuck, errtext.Outcome(r.Outcome))))
}

// lastUpdate returns a group's last rollout, or nil. A first version that fails is left to tooFewHealthy.
func (d *diagnosis) lastUpdate(g *group) *fsm.Rollout {
	r := d.State.LastRollout(g.Name)
	if r == nil || g.Deleting || (r.From.IsZero() && r.AsksAbout == 0) {
		return nil
	}
	return r
}

func rolloutStuck(d *diagnosis) {
	for _, g := range d.groups {
		r := d.lastUpdate(g)
		if r != nil && r.NeedsPerson() {
			d.report(g.Name, r.ProgressAt, "see: paceline rollout status "+g.Name, "%s", DescribeRollout(r))
		}
	}
}

func secretRolledBack(d *diagnosis) {
	for _, g := range d.groups {
		r := d.lastUpdate(g)
		if r == nil || r.NeedsPerson() {
			continue
		}

		held := d.State.HeldSecrets(g.Group)
		if len(held) > 0 {
			d.report(g.Name, r.StartedAt, "set a working value, or try again: paceline group restart "+g.Name,
				"group %s still uses an earlier value of secret %s because the rollout of the new value was rolled back", g.Name, strings.Join(held, ", "))
		}
	}
}

func instanceUserDiffers(d *diagnosis) {
	for _, g := range d.groups {
		var differing []UserChange
		for _, i := range g.instances {
			if i.State != fsm.Running || g.Deleting {
				continue
			}

			r, has := d.Reports[i.Node]
			if !has {
				d.markUnknown(g.Name)
			}

			change, differs := r.Users[i.ID]
			if differs {
				differing = append(differing, change)
			}
		}

		if len(differing) > 0 {
			c := differing[0]
			d.report(g.Name, time.Time{},
				fmt.Sprintf("give uid %d access to the program's files, or change the --instance-user of nodes that run as root; then: paceline group restart %s", c.Next, g.Name),
				"group %s has %s running as uid %d, but its next launch will run as uid %d", g.Name, format.Count(len(differing), "instance"), c.Current, c.Next)
		}
	}
}
