package deploy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// ReasonToReview says why a change may only be applied with the hash of its plan, or "". An old file can ask
// for each of these changes without anybody meaning it.
func ReasonToReview(i fsm.PlanItem) string {
	switch {
	case i.Retries:
		return "group " + i.Name + " would get a version that was rolled back; fix its template, or pin the group with the version field"
	case i.Publishes && slices.ContainsFunc(i.Changes, dropsAccessRule):
		return "the service of group " + i.Name + " would lose an access rule; to keep it, add its allowFrom or basicAuthSecret"
	case i.Publishes && !slices.ContainsFunc(i.Changes, dropsInternal):
		return "a port of group " + i.Name + " that is private now would become public"
	case i.Publishes:
		return "the internal service of group " + i.Name + " would become public; to keep it internal, replace its listeners with service.internal"
	case i.Kind == fsm.KindBackupSchedule && slices.ContainsFunc(i.Changes, keepsFewer):
		return "backup schedule " + i.Name + " would keep fewer backups, and delete the others"
	case i.Kind == fsm.KindACME && slices.ContainsFunc(i.Changes, dropsExternalAccount):
		return "the key of the ACME external account would be deleted; to keep it, add its eabKeyId"
	}
	return ""
}

// DroppedRoutes names the hosts, the HTTPS and the shard key that the changes of a group remove. They are those of a plan from the API.
func DroppedRoutes(changes []fsm.Difference) (lost []string) {
	for _, c := range changes {
		switch {
		case c.Field == "service.https" && c.To == nil:
			lost = append(lost, "HTTPS")
		case c.Field == "service.https.secret" && c.From != nil:
			lost = append(lost, fmt.Sprint("the certificate in secret ", c.From))
		case c.Field == "service.routeByShard.key" && c.From != nil:
			lost = append(lost, fmt.Sprint("the shard key ", c.From))
		case c.Field == "service.routeByShard.durable" && c.From == true:
			lost = append(lost, "its durable keys")
		case c.Field == "service.hosts":
			before, _ := c.From.([]any)
			after, _ := c.To.([]any)
			for _, host := range before {
				if !slices.Contains(after, host) {
					lost = append(lost, fmt.Sprint("the host ", host))
				}
			}
		}
	}
	return lost
}

func dropsAccessRule(c fsm.Difference) bool {
	return c.To == nil && (c.Field == "service.allowFrom" || c.Field == "service.basicAuthSecret")
}

func dropsInternal(c fsm.Difference) bool { return strings.HasPrefix(c.Field, "service.internal") }

func keepsFewer(c fsm.Difference) bool { return c.Field == "keep" && number(c.To) < number(c.From) }

// number returns a value of a difference, which is a float64 only once it has been through the API.
func number(v any) float64 {
	n, _ := strconv.ParseFloat(fmt.Sprint(v), 64) // an absent value is 0
	return n
}

func dropsExternalAccount(c fsm.Difference) bool { return c.Field == "eabKeyId" && c.To == nil }
