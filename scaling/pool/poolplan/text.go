package poolplan

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling"
)

// Bounds of what a decision says, which is replicated.
const (
	maxSentences = 8
	maxSentence  = 256 // bytes
	maxNamed     = 3
)

// demandText is as in "7 instances of web have no capacity (3.5 cores, 7 GiB)".
func demandText(d scaling.Demand) string {
	noun := "instance"
	if d.IsRun {
		noun = "run"
	}
	text := fmt.Sprintf("%s of %s %s no capacity", format.Count(d.Count, noun), d.Group.Name, hasOrHave(d.Count))

	each := d.Template.Resources
	total := resourcesText(fsm.Resources{CPU: each.CPU * float64(d.Count), MemoryMiB: each.MemoryMiB * int64(d.Count)})
	if total == "" {
		return text
	}
	return text + " (" + total + ")"
}

// lackText is demandText without figures.
func lackText(d scaling.Demand) string {
	if d.IsRun {
		return fmt.Sprintf("a run of %s has no capacity", d.Group.Name)
	}
	return fmt.Sprintf("instances of %s have no capacity", d.Group.Name)
}

func resourcesText(r fsm.Resources) string {
	var parts []string
	switch {
	case r.CPU == 1:
		parts = append(parts, "1 core")
	case r.CPU > 0:
		parts = append(parts, decimal(r.CPU, 1000)+" cores")
	}

	switch {
	case r.MemoryMiB >= 1024:
		parts = append(parts, decimal(float64(r.MemoryMiB)/1024, 10)+" GiB")
	case r.MemoryMiB > 0:
		parts = append(parts, fmt.Sprintf("%d MiB", r.MemoryMiB))
	}
	return strings.Join(parts, ", ")
}

// decimal rounds a number to so many parts of 1.
func decimal(x, parts float64) string {
	return strconv.FormatFloat(math.Round(x*parts)/parts, 'f', -1, 64)
}

func joinTimeText(d time.Duration) string {
	if d <= 0 {
		return ""
	}
	return fmt.Sprintf("; nodes take %s to join", format.Duration(max(d.Round(time.Second), time.Second)))
}

func staysText(node, why string) string { return node + " stays: " + why }

func runText(r *fsm.Run) string { return fmt.Sprintf("a run of %s has not finished", r.Group) }

func hasOrHave(n int) string {
	if n == 1 {
		return "has"
	}
	return "have"
}

// listed joins the first few names.
func listed(names []string) string {
	if len(names) <= maxNamed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
}

// bounded returns the first few sentences that differ, each cut to what the state accepts.
func bounded(sentences []string) (list []string) {
	const ellipsis = "…"
	for _, s := range sentences {
		if len(s) > maxSentence {
			s = strings.ToValidUTF8(s[:maxSentence-len(ellipsis)], "") + ellipsis
		}
		if len(list) < maxSentences && !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}

func protectionText(i *fsm.Instance) string {
	return fmt.Sprintf("instance %s of %s is protected", i.ID, i.Group)
}
