package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// AdoptDataField is the field of the error that refuses a new group because a deleted one has left data.
const AdoptDataField = "adoptData"

// maxListedVolumes is how many kept volumes that error names.
const maxListedVolumes = 3

// noProject is the former project of data whose group was in none. No project can have this name.
const noProject = "-"

// keptData is what a deleted group has left.
type keptData struct {
	// parts name the data in the words of an error.
	parts []string
	// deletions are the commands that delete the parts.
	deletions []string
	// projects are the former projects of the parts.
	projects []string
}

// belongsTo reports whether all of the data may be a project's. Data that was left below [LevelDefaults] has no record,
// so only its group's name speaks for it.
func (k keptData) belongsTo(project string) bool {
	isForeign := func(former string) bool { return former != "" && former != project }
	return !slices.ContainsFunc(k.projects, isForeign)
}

// rememberProject records the project and the shard key of a removed group with the data that it leaves.
func (tx *Tx) rememberProject(g *Group) {
	if tx.Level() < LevelDefaults {
		return
	}

	project := cmp.Or(g.Project, noProject)
	if k, exists := tx.DurableData(g.Name); exists {
		tx.edit(&tx.State.Keyspaces, k, func(k *Keyspace) {
			k.FormerProject = project
			k.FormerShardKey = cmp.Or(g.durableShardKey(), k.FormerShardKey)
		})
	}
	if vs, exists := tx.VolumeSets.Get(g.Name); exists {
		tx.edit(&tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.FormerProject = project })
	}
}

// durableShardKey returns the shard key of a group's durable keys; "" if it has none.
func (g *Group) durableShardKey() string {
	if !g.Service.IsDurable() {
		return ""
	}
	return g.EffectiveShardKey()
}

// EffectiveShardKey describes everything that decides which part of a request is its key; "" for a group without a shard
// key. The text is stored, and compared with that of later groups.
func (g *Group) EffectiveShardKey() string {
	s := g.Service
	if s == nil || s.RouteByShard == nil {
		return ""
	}

	key := s.RouteByShard.Key
	depth := strings.Count(strings.TrimRight(s.PathPrefix, "/"), "/")
	if s.StripPathPrefix && depth > 0 && strings.HasPrefix(key, "path:") {
		return frozen.Sprintf("%s after a stripped prefix of depth %d", key, depth)
	}
	return key
}

// rememberProjects is rememberProject for the groups of the live state that a restore has removed.
func (tx *Tx) rememberProjects(live *State) {
	for name, g := range live.Groups.All() {
		if !tx.Groups.Has(name) {
			tx.rememberProject(g)
		}
	}
}

// isComposeService reports whether a group comes from a Compose file, all of whose containers leave $PORT alone.
func (s *State) isComposeService(g *Group) bool {
	t, err := s.TemplateAt(g.Template, g.Version)
	return err == nil && g.Project != "" && t.ContainerOrDefault().NoPortVariable
}

// keptDataOf lists the data that a new group of a name would get. An empty keyspace counts, because only its stores know
// that it is empty. Retired copies of volumes do not, because no group mounts them.
func (s *State) keptDataOf(group string) (kept keptData) {
	if k, exists := s.DurableData(group); exists {
		kept.parts = append(kept.parts, "durable keys and tasks in keyspace "+k.Name)
		kept.deletions = append(kept.deletions, "paceline keyspace delete "+k.Name)
		kept.projects = append(kept.projects, k.FormerProject)
	}

	vs, exists := s.VolumeSets.Get(group)
	if !exists {
		return kept
	}

	var titles []string
	for _, v := range vs.Volumes {
		if v.MayHaveData() {
			titles = append(titles, vs.Title(v.Name))
		}
	}
	if len(titles) > 0 {
		kept.projects = append(kept.projects, vs.FormerProject)
	}

	for _, title := range titles[:min(len(titles), maxListedVolumes)] {
		kept.parts = append(kept.parts, "volume "+title)
		kept.deletions = append(kept.deletions, "paceline volume delete "+title)
	}
	if more := len(titles) - maxListedVolumes; more > 0 {
		kept.parts = append(kept.parts, frozen.Sprintf("and %d more in `paceline volume list --group %s`", more, group))
	}
	return kept
}

// checkKeptData refuses to create a group over the data of a deleted one, unless the user adopts it. That holds also for a
// group without volumes and durable keys, because its next version could use them.
func (c PutGroup) checkKeptData(tx *Tx, g *Group) error {
	if tx.Level() < LevelDefaults || tx.Groups.Has(g.Name) {
		return nil
	}

	kept := tx.keptDataOf(g.Name)
	returnsToSet := g.Set != "" && tx.setOf(g.Name) == g.setName()
	returnsToProject := tx.isComposeService(g) && kept.belongsTo(g.Project) // as `up` after `down` does in Docker Compose
	if len(kept.parts) == 0 || c.AdoptData || returnsToSet || returnsToProject {
		return tx.checkKeptShardKey(g)
	}

	err := Errorf(Conflict, "group", g.Name, "was not created, because a deleted group of that name has left data: %s", strings.Join(kept.parts, ", ")).
		WithHint("to use that data, add --adopt-data; to start empty, first run: %s", strings.Join(kept.deletions, "; "))
	err.Fields = []FieldError{{Field: AdoptDataField, Message: "is required to use that data"}}
	return err
}

// checkKeptShardKey refuses a new group whose requests would reach the kept data of other keys.
func (s *State) checkKeptShardKey(g *Group) error {
	k, exists := s.DurableData(g.Name)
	key := g.durableShardKey()
	if !exists || key == "" || k.FormerShardKey == "" || k.FormerShardKey == key {
		return nil
	}

	return Errorf(Conflict, "group", g.Name, "was not created, because its kept data was stored with the shard key %s, not %s", k.FormerShardKey, key).
		WithHint("create it with that shard key, which you can change afterwards; to start empty, first run: paceline keyspace delete %s", k.Name)
}
