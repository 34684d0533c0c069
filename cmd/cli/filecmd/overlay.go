package filecmd

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// An overlay is a file paceline.NAME.yaml beside a [SettingsFile]. It holds what differs in the cluster whose stored name is NAME.
// An apply resets what its files omit, so every command that sends the settings to a cluster adds the overlay.

// OverlayFile returns the file name of a cluster's overlay.
func OverlayFile(cluster string) string { return "paceline." + cluster + ".yaml" }

// IsOverlayName reports whether a file has the name of some cluster's overlay.
func IsOverlayName(file string) bool {
	cluster := strings.TrimSuffix(strings.TrimPrefix(file, "paceline."), ".yaml")
	return fsm.ValidName(cluster) && file == OverlayFile(cluster)
}

func isOverlay(path string) bool {
	return IsOverlayName(filepath.Base(path)) && HasSettings(filepath.Dir(path))
}

// ClusterName returns the name that a cluster has stored, or "". It refuses a login that knows the cluster by another name.
func ClusterName(ctx context.Context, env *command.Env, c *client.Client) (string, error) {
	st, err := c.Cluster(ctx, command.Strong) // a node that is behind may not know the name yet
	if err != nil {
		return "", err
	}

	login, err := env.Cluster.Login()
	if err != nil {
		return "", err
	}
	if login != nil && login.Name != logins.Default && login.Name != st.Name {
		return "", exit.Usagef("the cluster of your login %s is named %q, so it is not clear which settings it gets", login.Name, st.Name).
			WithHint("log out, and log in again under the cluster's name")
	}
	return st.Name, nil
}

// namer returns the name of the cluster for which files are read. It is nil for files that go to no cluster.
type namer func() (string, error)

// namerOf asks the cluster at most once, and only if a file makes its name matter.
func namerOf(ctx context.Context, env *command.Env, c *client.Client) namer {
	return sync.OnceValues(func() (string, error) { return ClusterName(ctx, env, c) })
}

// checkNotOverlay refuses an overlay that is given as a whole file, because it would reset all that it omits.
// A cluster without a name has no overlays, and so accepts a file of any name.
func checkNotOverlay(path string, cluster namer) error {
	if cluster == nil || !isOverlay(path) {
		return nil
	}

	name, err := cluster()
	if err != nil || name == "" {
		return err
	}
	return exit.Usagef("%s holds only one cluster's differences from %s", path, SettingsFile).
		WithHint("pass only " + SettingsFile + ", and choose the cluster with --cluster; or rename this file, if it is complete")
}

// listFilesFor is [listFiles] for a cluster. One without a name has no overlays, so it gets all fleet files of a directory.
func listFilesFor(env *command.Env, path string, cluster namer) (fileList, error) {
	l, err := listFiles(path)
	if err != nil || cluster == nil || len(l.overlays) == 0 {
		return l, err
	}

	name, err := cluster()
	if err != nil || name != "" {
		return l, err
	}

	env.Out.Notef("note: this cluster has no name, so it gets %s in full; to give it one: paceline cluster rename NAME", strings.Join(l.overlays, ", "))
	l.files = slices.Sorted(slices.Values(slices.Concat(l.files, l.overlays)))
	l.overlays = nil
	return l, nil
}

// findOverlay returns the path of the cluster's overlay in a directory, or "". It refuses to go without one if a file seems meant as such.
func findOverlay(env *command.Env, dir string, cluster namer) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", exit.Usagef("cannot look for the cluster's settings: %v", err)
	}

	var candidates []string
	for _, entry := range entries {
		candidates = append(candidates, entry.Name())
	}
	for path := range env.In.Drafts { // they are all in one folder
		candidates = append(candidates, filepath.Base(path))
	}
	candidates = slices.DeleteFunc(candidates, func(file string) bool { return meantCluster(file) == "" && !IsOverlayName(file) })
	if len(candidates) == 0 {
		return "", nil
	}

	name, err := cluster()
	own := filepath.Join(dir, OverlayFile(name))
	near := slices.IndexFunc(candidates, func(file string) bool { return isNear(meantCluster(file), name) })
	switch {
	case err != nil:
		return "", err
	case name == "" && slices.ContainsFunc(candidates, IsOverlayName):
		env.Out.Notef("note: reading no paceline.NAME.yaml, because this cluster has no name; to give it one: paceline cluster rename NAME")
	case name == "": // no file can be meant for it
	case slices.Contains(candidates, OverlayFile(name)):
		env.Out.Notef("adding %s", own)
		return own, nil
	case near >= 0:
		return "", exit.Usagef("cluster %s reads %s, but the folder has %s", name, OverlayFile(name), candidates[near]).
			WithHint("rename that file; or, if it is for another cluster, create an empty " + own)
	case slices.ContainsFunc(candidates, IsOverlayName):
		env.Out.Notef("note: there is no %s, so this cluster gets only the common settings", own)
	}
	return "", nil
}

// meantCluster returns the cluster that a file's name suggests, such as prod for Paceline-prod.yml; "" if it is not named like settings.
func meantCluster(file string) string {
	file = strings.ToLower(file)
	isYAML := strings.Contains(file, ".yaml") || strings.Contains(file, ".yml") || strings.HasSuffix(file, ".json")
	if !isYAML || !strings.Contains(file, "paceline") {
		return ""
	}
	return strings.Trim(strings.NewReplacer("paceline", "", ".yaml", "", ".yml", "", ".json", "").Replace(file), "._- ")
}

// sharedStart is how many first letters make two names alike, as with prod and production, or stage and staging.
const sharedStart = 3

// isNear reports whether a word may be a short or mistyped form of a name.
func isNear(word, name string) bool {
	return word == name || spell.Nearest(word, []string{name}) != "" || (len(name) >= sharedStart && strings.HasPrefix(word, name[:sharedStart]))
}

// addOverlays merges the cluster's overlay of each [SettingsFile] among some files into the fleet.
func (f *fleet) addOverlays(env *command.Env, files []string, cluster namer) error {
	if slices.ContainsFunc(files, isOverlay) { // it was read in full, so the cluster has no name
		return nil
	}

	for _, file := range files {
		if cluster == nil || filepath.Base(file) != SettingsFile {
			continue
		}

		path, err := findOverlay(env, filepath.Dir(file), cluster)
		if err != nil {
			return err
		}
		if path == "" {
			continue
		}

		if err := f.addOverlay(env, path); err != nil {
			return err
		}
	}
	return nil
}

// withOverlay returns a Compose project with the cluster's overlay as its last file, and that overlay's stamp.
// Beside a [SettingsFile], overlays belong to that.
func withOverlay(ctx context.Context, env *command.Env, project *compose.Project, cluster namer) (*compose.Project, overlayStamp, error) {
	dir := filepath.Dir(project.Files()[0])
	if HasSettings(dir) {
		return project, "", nil
	}

	path, err := findOverlay(env, dir, cluster)
	if err != nil || path == "" {
		return project, "", err
	}

	stamp, err := stampOf(env, path)
	isNamed := slices.ContainsFunc(project.Files(), func(file string) bool { return filepath.Base(file) == filepath.Base(path) })
	if err != nil || isNamed {
		return project, stamp, err
	}

	project, err = project.With(ctx, path)
	return project, stamp, errCompose(err)
}

// addOverlay merges each resource of a file into the fleet's resource of that name, and adds those that the fleet lacks.
func (f *fleet) addOverlay(env *command.Env, path string) error {
	overlay := &fleet{sources: map[string]string{}}
	if err := addFile(env, overlay, path); err != nil {
		return err
	}

	for _, patch := range overlay.items {
		k := slices.IndexFunc(f.items, func(i Item) bool { return i.String() == patch.String() })
		if k < 0 {
			f.sources[patch.String()] = patch.source
			f.items = append(f.items, patch)
			continue
		}

		// The other file may be applied alone, and so may the settings, for which the patch would be a whole resource.
		if filepath.Clean(f.items[k].artifactFile) != filepath.Join(filepath.Dir(path), SettingsFile) {
			return exit.Usagef("%s: %s is defined in %s, but this file may change only the %s beside it", patch.source, patch, f.items[k].source, SettingsFile).
				WithHint("move that resource into " + SettingsFile)
		}

		if err := f.items[k].patch(patch); err != nil {
			return err
		}
	}
	return f.stampGroups(env, path)
}

// stampGroups gives an overlay's stamp to the groups of the [SettingsFile] beside it.
func (f *fleet) stampGroups(env *command.Env, overlay string) error {
	stamp, err := stampOf(env, overlay)
	if err != nil {
		return err
	}

	for _, i := range f.items {
		if filepath.Clean(i.artifactFile) == filepath.Join(filepath.Dir(overlay), SettingsFile) {
			stamp.addTo(i.Kind, i.Fields)
		}
	}
	return nil
}

// patch applies the fields of an overlay's item, as a merge patch.
func (i *Item) patch(with Item) error {
	if err := with.Origin.CheckEntries(with.Fields); err != nil {
		return err
	}

	_, extends := i.Fields[fleetfile.ExtendsField]
	if err := i.Origin.CheckEntries(i.Fields); err != nil && !extends {
		return err
	}

	client.DropCheckFields(i.Fields, with.Fields)
	i.Fields = client.MergePatch(i.Fields, with.Fields)
	if i.Fields[fleetfile.ExtendsField] != nil {
		keepNulls(i.Fields, with.Fields)
	}

	if _, hasOwnArtifact := with.Fields[artifactField]; hasOwnArtifact {
		i.artifactFile = with.artifactFile
	}
	with.Origin.Base = i.Origin
	i.Origin = with.Origin
	return nil
}

// keepNulls copies the nulls of a patch into the fields that it was merged into, so that they also remove inherited fields.
func keepNulls(fields, patch map[string]any) {
	for key, value := range patch {
		inner, isObject := value.(map[string]any)
		merged, _ := fields[key].(map[string]any)
		switch {
		case value == nil && key != fleetfile.ExtendsField:
			fields[key] = nil
		case isObject:
			keepNulls(merged, inner)
		}
	}
}
