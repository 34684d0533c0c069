package fsm

import (
	"strings"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// AdoptDataField is the field of the error that refuses a new group because a deleted one has left data.
const AdoptDataField = "adoptData"

// maxListedVolumes is how many kept volumes that error names.
const maxListedVolumes = 3

// keptData is what a deleted group has left, in the words of an error.
type keptData struct {
	parts []string
	// deletions are the commands that delete the parts.
	deletions []string
}

// keptDataOf lists the data that a new group of a name would get. An empty keyspace counts, because only its stores know
// that it is empty. Retired copies of volumes do not, because no group mounts them.
func (s *State) keptDataOf(group string) (kept keptData) {
	if k, exists := s.DurableData(group); exists {
		kept.parts = append(kept.parts, "durable keys and tasks in keyspace "+k.Name)
		kept.deletions = append(kept.deletions, "paceline keyspace delete "+k.Name)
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
	if tx.Level() < LevelDefaults || c.AdoptData || tx.Groups.Has(g.Name) {
		return nil
	}

	kept := tx.keptDataOf(g.Name)
	returnsToSet := g.Set != "" && tx.setOf(g.Name) == g.setName()
	if len(kept.parts) == 0 || returnsToSet {
		return nil
	}

	err := Errorf(Conflict, "group", g.Name, "was not created, because a deleted group of that name has left data: %s", strings.Join(kept.parts, ", ")).
		WithHint("to use that data, add --adopt-data; to start empty, first run: %s", strings.Join(kept.deletions, "; "))
	err.Fields = []FieldError{{Field: AdoptDataField, Message: "is required to use that data"}}
	return err
}
