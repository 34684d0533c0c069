package deploy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Danger is a change that takes a protection or a route from an existing resource. It is made only once it is confirmed.
type Danger struct {
	// Field is the name by which a request confirms it.
	Field string
	// Verb and Object complete "group web would": "lose" and "its password".
	Verb, Object string
}

// guardedField is a row of the list of dangerous changes.
type guardedField struct {
	kind, field string
	// lost names what a change of the field takes away, or returns "". It is nil if only other facts can show the danger.
	lost func(fsm.Difference) string
}

// The fields that the rules beside the list refer to.
const (
	fieldService   = "service"
	fieldInternal  = "service.internal"
	fieldListeners = "service.listeners"
	fieldPassword  = "service.basicAuthSecret"
	fieldAllowFrom = "service.allowFrom"
	fieldShardKey  = "service.routeByShard.key"
	// FieldTurns belongs to the version that a group runs, so a rollback or another template can remove it too.
	FieldTurns = "template.turns"
)

// guardedFields is the list of dangerous changes. Every new field that guards data or access needs a row.
var guardedFields = []guardedField{
	{fsm.KindGroup, fieldService, nil},
	{fsm.KindGroup, fieldInternal, nil},
	{fsm.KindGroup, fieldPassword, ifRemoved("its password")},
	{fsm.KindGroup, fieldAllowFrom, ifRemoved("its list of allowed addresses")},
	{fsm.KindGroup, fieldListeners, lostListeners},
	{fsm.KindGroup, "service.hosts", ifElementRemoved("the host")},
	{fsm.KindGroup, "service.pathPrefix", ifReplaced("the path prefix")},
	{fsm.KindGroup, "service.stripPathPrefix", ifRemoved("the stripping of its path prefix")},
	{fsm.KindGroup, "service.https", ifRemoved("HTTPS")},
	{fsm.KindGroup, "service.https.secret", ifReplaced("the certificate in secret")},
	{fsm.KindGroup, "service.https.hsts", ifRemoved("HSTS")},
	{fsm.KindGroup, fieldShardKey, ifReplaced("the shard key")},
	{fsm.KindGroup, "service.routeByShard.durable", ifRemoved("its durable keys")},
	{fsm.KindGroup, "service.routeByShard.senders", ifElementRemoved("the sender")},
	{fsm.KindGroup, "service.routeByShard.origins", ifElementRemoved("the origin")},
	{fsm.KindGroup, "service.routeByShard.identityCookies", ifElementRemoved("the identity cookie")},
	{fsm.KindGroup, "service.routeByShard.idempotencyTTL", ifShortened("its idempotencyTTL of")},
	{fsm.KindGroup, FieldTurns, nil},
	{fsm.KindKeyspace, "replicas", ifLowered("copies of its data")},
	{fsm.KindKeyspace, "alarmsPaused", ifRemoved("the pause of its alarms")},
	{fsm.KindBackupSchedule, "keep", ifLowered("backups that it keeps now")},
	{fsm.KindBackupSchedule, "paused", ifRemoved("its pause")},
	{fsm.KindPool, "max", ifLowered("any machines above its lower max")},
	{fsm.KindPool, "suspended", ifRemoved("its suspension")},
	{fsm.KindACME, "eabKeyId", ifRemoved("the key of its external account")},
}

// GuardedFields returns the fields of a kind that have dangerous changes.
func GuardedFields(kind string) (fields []string) {
	for _, g := range guardedFields {
		if g.kind == kind {
			fields = append(fields, g.field)
		}
	}
	return fields
}

// Dangers returns the dangerous changes of a plan's item, whose Drops must be set.
func Dangers(i fsm.PlanItem) []Danger {
	if i.Result != fsm.PlanChanged {
		return nil
	}

	dangers := append(SideEffects(i), lostSecrets(i)...)
	if slices.Contains(i.Drops, fieldService) { // its fields go with it
		return append(dangers, Danger{fieldService, "lose", "its service"})
	}

	for _, g := range guardedFields {
		at := slices.IndexFunc(i.Changes, func(c fsm.Difference) bool { return c.Field == g.field })
		isAccessRule := g.field == fieldPassword || g.field == fieldAllowFrom
		switch {
		case g.kind != i.Kind, g.lost == nil, at < 0, slices.Contains(i.Drops, g.field):
		case isAccessRule && !i.Publishes: // the service becomes internal
		default:
			if lost := g.lost(i.Changes[at]); lost != "" {
				dangers = append(dangers, Danger{g.field, "lose", lost})
			}
		}
	}
	return append(dangers, published(i, dangers)...)
}

// SideEffects returns the dangers that a patch or a rollback does not confirm by itself. A patch names every field of the
// group that it changes, but not the turns of another version, nor the data that is stored under the old shard key.
func SideEffects(i fsm.PlanItem) (dangers []Danger) {
	if slices.Contains(i.Drops, FieldTurns) {
		dangers = append(dangers, Danger{FieldTurns, "lose", "its turns"})
	}
	if slices.Contains(i.Drops, fieldShardKey) {
		dangers = append(dangers, Danger{fieldShardKey, "get", describeNewKey(i) + ", so requests could reach the data of other keys"})
	}
	return dangers
}

// lostSecrets returns the dangers of a secret that is overwritten, and of a group that loses a secret variable.
func lostSecrets(i fsm.PlanItem) (dangers []Danger) {
	for _, field := range i.Drops {
		if name, isVariable := strings.CutPrefix(field, prefixSecretVariable); isVariable {
			dangers = append(dangers, Danger{field, "lose", "the secret variable " + name})
		}
		if field == fsm.FieldSecretValue {
			dangers = append(dangers, Danger{field, "lose", "its value, which differs from yours"})
		}
	}
	return dangers
}

// describeNewKey names the shard key that a group gets. If the group has none, the key of its stored data is unknown.
func describeNewKey(i fsm.PlanItem) string {
	isAdded := func(c fsm.Difference) bool { return c.Field == fieldShardKey && c.From == nil }
	if slices.ContainsFunc(i.Changes, isAdded) {
		return "a shard key that may differ from the one that its data was stored with"
	}
	return "a new shard key"
}

// MayHaveSideEffects reports whether a merge patch of a kind can have [SideEffects].
func MayHaveSideEffects(kind string, patch map[string]any) bool {
	isNamed := func(field string) bool {
		_, has := patch[field]
		return has
	}
	return kind == fsm.KindGroup && slices.ContainsFunc([]string{"template", "version", fieldService}, isNamed)
}

// published returns the danger of a service or port that becomes public, unless a lost access rule explains i.Publishes.
func published(i fsm.PlanItem, known []Danger) []Danger {
	wasInternal := slices.ContainsFunc(i.Changes, func(c fsm.Difference) bool { return strings.HasPrefix(c.Field, fieldInternal) })
	losesAccessRule := slices.ContainsFunc(known, func(d Danger) bool { return d.Field == fieldPassword || d.Field == fieldAllowFrom })
	switch {
	case !i.Publishes, losesAccessRule:
		return nil
	case wasInternal:
		return []Danger{{fieldInternal, "make", "its internal service public"}}
	}
	return []Danger{{fieldListeners, "make", "a private port public"}}
}

func ifRemoved(lost string) func(fsm.Difference) string {
	return func(c fsm.Difference) string { return when(c.From != nil && c.To == nil, lost) }
}

func ifReplaced(noun string) func(fsm.Difference) string {
	return func(c fsm.Difference) string { return when(c.From != nil, fmt.Sprint(noun, " ", c.From)) }
}

func ifLowered(lost string) func(fsm.Difference) string {
	return func(c fsm.Difference) string { return when(number(c.To) < number(c.From), lost) }
}

func ifShortened(noun string) func(fsm.Difference) string {
	return func(c fsm.Difference) string {
		return when(duration(c.To) < duration(c.From), fmt.Sprint(noun, " ", c.From))
	}
}

func ifElementRemoved(noun string) func(fsm.Difference) string {
	return func(c fsm.Difference) string {
		before, _ := c.From.([]any)
		after, _ := c.To.([]any)

		var lost []string
		for _, element := range before {
			if !slices.Contains(after, element) {
				lost = append(lost, fmt.Sprint(noun, " ", element))
			}
		}
		return strings.Join(lost, ", ")
	}
}

// lostListeners names the ports that a change of the listeners closes.
func lostListeners(c fsm.Difference) string {
	const sharedPort = 0

	kept := portsOf(c.To)
	if len(kept) == 0 {
		kept = []int{sharedPort}
	}

	var lost []string
	for _, port := range portsOf(c.From) {
		switch {
		case slices.Contains(kept, port):
		case port == sharedPort:
			lost = append(lost, "the shared listener")
		default:
			lost = append(lost, fmt.Sprint("the listener on port ", port))
		}
	}
	return strings.Join(lost, ", ")
}

func portsOf(listeners any) (ports []int) {
	list, _ := listeners.([]any)
	for _, listener := range list {
		fields, _ := listener.(map[string]any)
		ports = append(ports, int(number(fields["port"])))
	}
	return ports
}

func when(isLost bool, lost string) string {
	if !isLost {
		return ""
	}
	return lost
}

// number returns a value of a difference, which is a float64 only once it has been through the API.
func number(v any) float64 {
	n, _ := strconv.ParseFloat(fmt.Sprint(v), 64) // an absent value is 0
	return n
}

func duration(v any) time.Duration {
	d, _ := time.ParseDuration(fmt.Sprint(v)) // an absent value is 0
	return d
}
