package policy

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// noticeable is the share of the load below which a learned allowance is not worth a sentence.
const noticeable = 0.02

// learned says what the policies remember from earlier load, and how it changes the size.
// Policies that track the same metric usually have learned the same; it is said once.
func (d *decider) learned() (list []string) {
	if text := d.windowText(); text != "" {
		list = append(list, text)
	}

	for _, p := range d.basis.Policies {
		f := d.Finding(p.Name)
		if !p.TracksLoad() || !f.Proposes() {
			continue
		}

		texts := []string{fixedPartText(p, &f.Growth)}
		if f.Load > 0 {
			texts = append(texts, d.swingText(p, f), d.shortfallText(p, f))
		}
		for _, text := range texts {
			if text != "" && !slices.Contains(list, text) {
				list = append(list, text)
			}
		}
	}

	if text := d.capacityText(); text != "" {
		list = append(list, text)
	}
	return list
}

func (d *decider) swingText(p *fsm.Policy, f fsm.Finding) string {
	peak := 0.0
	for _, total := range d.basis.Memory.Totals(p.Metric) {
		peak = max(peak, total)
	}

	swing := f.Carry[carrySwing]
	added := swingHeadroom(swing, peak)
	if added < noticeable*f.Load {
		return ""
	}
	return fmt.Sprintf("the load usually changes by %s within a minute, which adds %s of headroom; this fades within hours of steady load",
		amount(p.Metric, rounded(swing)), amount(p.Metric, rounded(added)))
}

func (d *decider) shortfallText(p *fsm.Policy, f fsm.Finding) string {
	shortfall := f.Carry[carryShortfall]
	if shortfall < noticeable {
		return ""
	}
	return fmt.Sprintf("while requests queued, an instance handled %.0f%% less than its target, so it counts as %s, not %s; this fades within hours, or once it handles more",
		100*shortfall, amount(p.Metric, rounded(d.capacity(p)*(1-shortfall))), number(rounded(d.capacity(p))))
}
