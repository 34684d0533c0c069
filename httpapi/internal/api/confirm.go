package api

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

const confirmParamName = "confirm"

// ConfirmParam returns the parameter that confirms the dangerous changes of a kind.
func ConfirmParam(kind string) Param {
	return Param{Name: confirmParamName, Kind: "string", Repeated: true, Enum: deploy.GuardedFields(kind),
		Doc: "Confirm a dangerous change of this field, as --confirm does. Without it, such a change gets 409."}
}

// DangersOf selects the dangers that a kind of write must confirm: [deploy.Dangers] or [deploy.SideEffects].
type DangersOf func(fsm.PlanItem) []deploy.Danger

// CheckDangers previews a command on a strong state, and refuses it if it has dangers that the request does not confirm.
// It returns the command to propose. A command whose preview fails is refused, because it could succeed a moment later.
func (c *Call) CheckDangers(s *fsm.State, cmd fsm.Command, r fsm.Ref, dangersOf DangersOf) (fsm.Command, error) {
	item, err := s.PreviewWrite(cmd, r, c.Caller.Actor())
	if err != nil {
		return nil, err
	}

	if put, isGroup := cmd.(fsm.PutGroup); isGroup { // the template may get a version that was not checked
		put.Group.Version = item.PlannedGroup().Version
		cmd = put
	}

	item.Drops = deploy.Drops(s, &item)
	return cmd, c.CheckConfirmed(r, dangersOf(item))
}

// CheckConfirmed refuses the dangers that the request does not confirm. A needless confirmation is ignored, so that a
// script can be repeated.
func (c *Call) CheckConfirmed(r fsm.Ref, dangers []deploy.Danger) error {
	var unconfirmed []deploy.Danger
	var fields []string
	for _, d := range dangers {
		if !slices.Contains(c.Query[confirmParamName], d.Field) {
			unconfirmed = append(unconfirmed, d)
			fields = append(fields, d.Field)
		}
	}
	if len(unconfirmed) == 0 {
		return nil
	}

	return fsm.Errorf(fsm.Conflict, "", "", "nothing was changed: %s", deploy.Describe(r, unconfirmed)).
		WithHint("if you mean that, add --confirm %s (in the API, ?confirm=%s)", strings.Join(fields, " --confirm "), strings.Join(fields, "&confirm="))
}
