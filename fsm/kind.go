package fsm

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// The kinds of resources that files describe.
const (
	KindTemplate = "template"
	KindGroup    = "group"
	KindPolicy   = "policy"
	KindCron     = "cron"
	KindKeyspace = "keyspace"
	KindNotifier = "notifier"
	KindPool     = "pool"

	KindBackupSchedule = "backup-schedule"
	// KindACME has one resource, the ACME settings, whose name is "cluster".
	KindACME = "acme"
)

// KindSecret appears in plans, although no file describes a secret.
const KindSecret = "secret"

// kinds is the table of all kinds of resources (ADR 67), in the order in which they need each other.
// Plans are hashed in this order, so a new kind goes to the end.
var kinds = []*kind{
	templateKind,
	groupKind,
	policyKind,
	cronKind,
	keyspaceKind,
	notifierKind,
	poolKind,
	backupScheduleKind,
	acmeKind,
	secretKind,
	volumeKind,
}

// ResourceKind is what all resources of one kind have in common.
type ResourceKind struct {
	// Name is the kind's name in files, plans and event types.
	Name string
	// Table is the name of its table in a [Change], and Type is the type of a row.
	Table string
	Type  reflect.Type
	// Path is where the API has one resource. Its parameters are the parts of the resource's name.
	Path string
	// Role is the least role that changes one.
	Role string
	// Status lists the fields that descriptions omit, because the cluster writes them.
	Status []string
	// Level is the feature level from which files describe the kind; 0 if they do not.
	Level int
	// Prunable is true if an apply can delete one.
	Prunable bool
}

// ResourceKinds lists all kinds, in the order in which they need each other.
func ResourceKinds() (list []ResourceKind) {
	for _, k := range kinds {
		public := k.ResourceKind
		public.Status = slices.Clone(k.Status)
		list = append(list, public)
	}
	return list
}

// HasUserData reports whether users have stored a resource of any kind or an artifact, or have begun a restore.
// Tokens and invitations do not count.
func (s *State) HasUserData() bool {
	hasRows := func(k *kind) bool { return k.rows(s).Len() > 0 }
	return slices.ContainsFunc(kinds, hasRows) || s.Artifacts.Len() > 0 || s.restore.staged() != nil
}

// kindSpec declares a kind whose rows are of type T. Its first fields are those of [ResourceKind].
type kindSpec[T any] struct {
	name, path, role string
	status           []string
	level            int

	// volatile are the fields of status that change while the settings stay. A conditional write ignores them.
	volatile []string

	table *tableSpec[T]
	rows  func(*State) *Table[T]
	// commands write and delete a resource. They are always audited.
	commands []commandEntry
	restore  restoreRule

	// The rest is for kinds that files describe. All but puts may be nil.

	// puts returns the kind's writes in an apply; see [putsOf].
	puts func(*ApplyDescriptions) []applyStep
	// deletion returns the command that prunes a resource; nil if none is ever pruned.
	deletion func(name string) Command
	// isHidden says that a row is neither exported nor pruned; nil for none.
	isHidden func(*State, *T) bool
	// export returns the description for an export; nil for what describe returns.
	export func(s *State, row *T, describe func(*T) map[string]any) map[string]any
	// explainWrite adds the consequences of a write to a plan; old is nil for a new resource.
	explainWrite func(i *PlanItem, old, row *T)
	// explainDeletion says what is lost with a row, and adds the facts that tell it from a later row of the same name.
	explainDeletion func(i *PlanItem, s *State, row *T)
}

// kind is a [kindSpec] whatever the type of its rows. Its functions take pointers to rows, and only deletion and puts may be nil.
type kind struct {
	ResourceKind
	noun string
	// volatile has the indexes in Type of the volatile fields.
	volatile []int
	commands []commandEntry
	restore  restoreRule
	puts     func(*ApplyDescriptions) []applyStep
	deletion func(name string) Command

	makeTable       func(*State)
	rows            func(*State) *table.Rows
	isHidden        func(s *State, name string) bool
	export          func(s *State, row any) map[string]any
	explainWrite    func(i *PlanItem, old, row any)
	explainDeletion func(i *PlanItem, s *State, row any)
}

// declare makes a row of the table of kinds.
func declare[T any](spec kindSpec[T]) *kind {
	k := &kind{commands: spec.commands, restore: spec.restore, puts: spec.puts, deletion: spec.deletion}
	k.ResourceKind = ResourceKind{
		Name: spec.name, Table: spec.table.Name, Type: reflect.TypeFor[T](), Path: spec.path, Role: spec.role,
		Status: spec.status, Level: spec.level, Prunable: spec.deletion != nil,
	}
	k.noun, k.volatile = spec.table.Noun, fieldIndexes(k.Type, spec.volatile)

	k.makeTable = func(s *State) { *spec.rows(s) = newTable(spec.table) }
	k.rows = func(s *State) *table.Rows { return table.Of(spec.rows(s)) }
	k.isHidden = func(s *State, name string) bool {
		return spec.isHidden != nil && spec.isHidden(s, k.rows(s).Get(name).(*T))
	}
	k.export = func(s *State, row any) map[string]any {
		if spec.export == nil {
			return k.describe(row)
		}
		return spec.export(s, row.(*T), func(row *T) map[string]any { return k.describe(row) })
	}
	k.explainWrite = func(i *PlanItem, old, row any) {
		if spec.explainWrite != nil {
			before, _ := old.(*T)
			spec.explainWrite(i, before, row.(*T))
		}
	}
	k.explainDeletion = func(i *PlanItem, s *State, row any) {
		if spec.explainDeletion != nil {
			spec.explainDeletion(i, s, row.(*T))
		}
	}
	return k
}

// fieldIndexes returns the indexes of the fields of a struct that have some names in JSON.
func fieldIndexes(t reflect.Type, names []string) (indexes []int) {
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if slices.Contains(names, name) {
			indexes = append(indexes, field.Index[0])
		}
	}
	return indexes
}

// putsOf makes the steps of a kind's writes; name returns the name of the resource that one writes.
func putsOf[C Command](list []C, name func(C) string) (steps []applyStep) {
	for _, put := range list {
		steps = append(steps, applyStep{Name: name(put), put: put})
	}
	return steps
}

// describedKind returns the kind with a name, or nil unless files describe it.
func describedKind(name string) *kind {
	for _, k := range kinds {
		if k.Name == name && k.isDescribed() {
			return k
		}
	}
	return nil
}

func (k *kind) isDescribed() bool { return k.Level != 0 }

// isOfGroup reports whether the kind's resources are named GROUP/NAME, and end with their group.
func (k *kind) isOfGroup() bool {
	return k.isDescribed() && strings.HasPrefix(k.Path, "/v1/groups/{group}/")
}

// isForAdmins reports whether only admins describe the kind.
func (k *kind) isForAdmins() bool { return k.isDescribed() && k.Role == RoleAdmin }

// deleteResources removes the rows of some kinds whose keys begin with prefix.
func (tx *Tx) deleteResources(selects func(*kind) bool, prefix string) {
	for _, k := range kinds {
		if selects(k) {
			k.rows(tx.State).DeletePrefix(tx.journal(), prefix)
		}
	}
}

// describe returns the fields of a row without its status; nil for no row.
func (k *kind) describe(row any) (d map[string]any) {
	raw, _ := json.Marshal(row) // a row is an object in JSON
	_ = decodeJSON(raw, &d)
	for _, field := range k.Status {
		delete(d, field)
	}
	return d
}
