package compose

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
)

func deployOf(s *service) *types.DeployConfig { return cmp.Or(s.Deploy, &types.DeployConfig{}) }

// scaleOf returns the size that --scale gives a service.
func (t *translation) scaleOf(s *service) (size int, isScaled bool) {
	size, isScaled = cmp.Or(t.selection, &Selection{}).Scale[s.Name]
	return size, isScaled
}

func (t *translation) setSize(s *service) {
	t.setResources(s)
	t.setConstraints(s)

	g, own := &s.group, s.extension
	g.MinSize = *cmp.Or(own.MinSize, new(s.GetScale()))
	g.MaxSize = *cmp.Or(own.MaxSize, &g.MinSize)

	scale, isScaled := t.scaleOf(s)
	isAutoscaled := g.MinSize != g.MaxSize
	if isScaled {
		g.MinSize, g.MaxSize = scale, scale
	}

	mode := deployOf(s).Mode
	switch {
	case isScaled && mode == "global":
		t.refuse(t.at(s, "deploy", "mode"), "omit --scale", "service %s runs on every node", s.Name)
	case isScaled && isAutoscaled:
		t.refuse(t.at(s, extensionKey), "change those, or run: paceline group scale "+g.Name+" "+strconv.Itoa(scale), "--scale would replace the minSize and maxSize of service %s", s.Name)
	case mode != "" && mode != "replicated" && mode != "global" && mode != "replicated-job":
		t.refuse(t.at(s, "deploy", "mode"), "write replicated, global or replicated-job", "deploy.mode: %s is not supported", mode)
	case s.isTask && (g.MaxSize != 1 || mode == "global"):
		t.refuse(t.at(s), "remove its size", "service %s runs once, so it must have one replica", s.Name)
	case s.isTask:
		g.MinSize, g.MaxSize = 0, 0
		s.template.RunFirst = &fsm.RunSpec{OwnCommand: true}
		t.introduce(!t.knownTemplate(s).IsJob(), t.at(s),
			"service "+s.Name+" is one-off: it runs once for each of its versions, for at most an hour; if it is a server, set x-paceline.once to false")
	case mode == "global":
		g.MinSize, g.MaxSize, g.EveryNode = 0, 0, true
	}
}

func (t *translation) setResources(s *service) {
	limits := cmp.Or(deployOf(s).Resources.Limits, &types.Resource{})
	cores := cmp.Or(s.CPUS, limits.NanoCPUs.Value())

	// Converted directly, 0.1 would become 0.10000000149.
	s.template.Resources.CPU, _ = strconv.ParseFloat(strconv.FormatFloat(float64(cores), 'f', -1, 32), 64)
	s.template.Resources.MemoryMiB = mebibytes(cmp.Or(s.MemLimit, limits.MemoryBytes))

	known := t.knownTemplate(s).Resources
	if s.template.Resources != (fsm.Resources{}) {
		t.introduce(known == fsm.Resources{}, t.at(s), "a limit of CPU or memory also reserves that much: the container starts only on a node that has it free")
	}
	if s.template.Resources.MemoryMiB > 0 {
		t.introduce(known.MemoryMiB == 0, t.at(s), "a container with a memory limit gets no swap")
	}
}

func (t *translation) setConstraints(s *service) {
	for _, constraint := range deployOf(s).Placement.Constraints {
		left, value, isEqual := strings.Cut(constraint, "==")
		label, isLabel := strings.CutPrefix(strings.TrimSpace(left), "node.labels.")
		if !isEqual || !isLabel {
			t.note(t.at(s, "deploy", "placement", "constraints", constraint),
				"the constraint %q has no effect, as under Docker Compose; label the nodes, and write node.labels.NAME == VALUE", constraint)
			continue
		}

		if s.group.NodeLabels == nil {
			s.group.NodeLabels = map[string]string{}
		}
		s.group.NodeLabels[label] = strings.TrimSpace(value)
	}
}

// setUpdate keeps Docker Compose's order for a single private container, which may be a scheduler or a cache.
func (t *translation) setUpdate(s *service) {
	order := cmp.Or(deployOf(s).UpdateConfig, &types.UpdateConfig{}).Order
	isPublic := s.group.Service != nil && !s.group.Service.IsInternal()
	staysSingle := order == "" && !isPublic && s.group.MaxSize == 1 && !s.extension.Overlap

	if order == "stop-first" || staysSingle {
		s.group.Update.MaxSurge = new(0)
		s.group.Update.MaxUnavailable = 1
	}
}
