// Package permit compares a template with what the owners of nodes allow. It is pure. Drivers enforce the same flags at
// each launch; this package tells users beforehand, and says nothing where only the node could know.
package permit

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"github.com/pacelinehq/paceline/fsm"
)

// All stands for every image, or for every variable.
const All = "*"

// RootDropIn says how a node under systemd becomes root. A node that is not root does not start with another --instance-user.
const RootDropIn = "under systemd, add the drop-in root.conf: paceline docs install"

// PrivateFlags says what a node needs whose instances would listen on a public address.
const PrivateFlags = "a private address (on each machine, run: sudo paceline network setup ADDRESS...), or --allow-public-instances"

// Refusal is why a node may not launch a template.
type Refusal struct {
	// Reason is said of the node, as in "does not allow image nginx".
	Reason string
	// Flags would allow it.
	Flags string
}

// Unlaunchable says why no node may launch a template for a group, and how to change that. Both are empty if one may,
// if one has not reported its flags, and if the group selects no node.
func Unlaunchable(s *fsm.State, g *fsm.Group, t *fsm.Template) (why, remedy string) {
	volumeNode := ""
	if len(t.Volumes) > 0 {
		volumeNode = s.VolumeNode(g.Name)
	}

	for name, n := range s.Nodes.All() {
		if !g.Selects(n) || (volumeNode != "" && name != volumeNode) {
			continue
		}

		r, refuses := refusesLaunch(n, t)
		if !refuses {
			return "", ""
		}
		if why == "" {
			why, remedy = fmt.Sprintf("node %s %s", name, r.Reason), "start the nodes with "+r.Flags
		}
	}

	if why != "" && volumeNode != "" {
		why += ", and has its volumes"
	}
	return why, remedy
}

// RefusesGroup is [Refuses] for the version of a group, unless that is gone or being deleted.
func RefusesGroup(s *fsm.State, n *fsm.Node, group string) (r Refusal, refuses bool) {
	g, exists := s.Groups.Get(group)
	if !exists || g.Deleting {
		return Refusal{}, false
	}
	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil {
		return Refusal{}, false
	}
	return refusesLaunch(n, t)
}

// refusesLaunch is [Refuses] with the rule of [IsPublic].
func refusesLaunch(n *fsm.Node, t *fsm.Template) (r Refusal, refuses bool) {
	if IsPublic(n, t) {
		return Refusal{"would start instances on a public address", PrivateFlags}, true
	}
	return Refuses(n, t)
}

// Refuses reports whether a node's drivers or flags are known to refuse a template.
func Refuses(n *fsm.Node, t *fsm.Template) (r Refusal, refuses bool) {
	switch {
	case n.Allows == nil:
	case !slices.Contains(n.Drivers, t.Driver):
		r = Refusal{"does not have the " + t.Driver + " driver", driverFlags(t.Driver)}
	case t.Artifact != "" && n.ArtifactPlatform == "":
		r = Refusal{"does not allow uploaded programs", "--trust-deployers or --allow-artifacts"}
	case len(t.Artifacts()) > 0 && n.ArtifactPlatform == "":
		r = Refusal{"does not allow uploaded files", "--trust-deployers or --allow-artifacts"}
	case t.Driver == fsm.DriverDocker:
		r = refusesContainer(n, t)
	case t.Driver == "process":
		r = refusesProcess(n.Allows, t)
	}
	return r, r.Reason != ""
}

// IsPublic reports whether a node is known to refuse a template because its instances would listen on a public address.
// The webhook driver's machines have their own addresses.
func IsPublic(n *fsm.Node, t *fsm.Template) bool {
	hasPublicAddress := n.PrivateInstances != nil && !*n.PrivateInstances
	return hasPublicAddress && t.Driver != fsm.DriverWebhook
}

func driverFlags(driver string) string {
	switch driver {
	case fsm.DriverDocker:
		return "--docker, and as root to keep running processes (" + RootDropIn + ")"
	case fsm.DriverWebhook:
		return "--webhook-url"
	case "process":
		return "Linux 5.19 and a --data-dir such as /var/lib/paceline, or with --allow-unconfined; " +
			"beside Docker, also with root as the user, and an --instance-user that cannot open Docker's socket (" + RootDropIn + ")"
	}
	return "a program that has this driver"
}

func refusesContainer(n *fsm.Node, t *fsm.Template) Refusal {
	image, err := fsm.ParseImage(t.Image)
	if err == nil && t.Artifact == "" && !AllowsImage(n.Allows.Images, image.Name) {
		return Refusal{"does not allow image " + image.Name, "--trust-deployers or --docker-allow-image " + image.Name}
	}
	if n.RefusesRoot(t) {
		return Refusal{"does not allow root in containers", "--trust-deployers"}
	}

	if at := t.MountInVolume(); at != "" && !n.Allows.Root {
		return Refusal{"does not allow the mount at " + at + " inside a volume", "--trust-deployers"}
	}

	for _, network := range t.SecurityGroups {
		if !slices.Contains(n.Allows.Networks, network) {
			return Refusal{"does not allow network " + network, "--docker-allow-network " + network}
		}
	}
	return Refusal{}
}

func refusesProcess(allows *fsm.NodeAllows, t *fsm.Template) Refusal {
	mayCover := func(entry string) bool {
		if strings.HasSuffix(entry, "/") {
			return strings.HasPrefix(t.Command, strings.TrimSuffix(path.Clean(entry), "/")+"/")
		}
		return path.Base(entry) == path.Base(t.Command) // links may lead from one to the other
	}
	if path.IsAbs(t.Command) && !slices.ContainsFunc(allows.Programs, mayCover) {
		return Refusal{fmt.Sprintf("does not allow command %.200q", t.Command), fmt.Sprintf("--allow %.200q", t.Command)}
	}

	for _, name := range t.AllowedEnv {
		if !AllowsVariable(allows.Environment, name) {
			return Refusal{"does not allow variable " + name, "--trust-deployers or --allow-env " + name}
		}
	}
	return Refusal{}
}

// AllowsVariable reports whether a list of variables that make programs load code has one.
func AllowsVariable(allowed []string, name string) bool {
	return slices.Contains(allowed, name) || slices.Contains(allowed, All)
}

// AllowsImage reports whether any pattern allows an image's name, however the two spell its repository. A pattern
// is a name without a tag, a prefix that ends in "/", or [All].
func AllowsImage(patterns []string, name string) bool {
	repository, err := reference.ParseNormalizedNamed(name)
	return err == nil && slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, repository.Name()) })
}

func matches(pattern, repository string) bool {
	if pattern == All {
		return true
	}
	if !strings.HasSuffix(pattern, "/") {
		named, err := reference.ParseNormalizedNamed(pattern)
		return err == nil && named.Name() == repository
	}

	// Two components, because a single one would be completed to the name of an official image.
	const rest = "any/any"
	example, err := reference.ParseNormalizedNamed(pattern + rest)
	return err == nil && strings.HasPrefix(repository, strings.TrimSuffix(example.Name(), rest))
}
