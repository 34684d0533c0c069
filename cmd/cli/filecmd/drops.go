package filecmd

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// completeDrops adds to a plan the variables, secrets and turns that its groups lose. A node below [fsm.LevelDefaults]
// reports none, and its plan looks like one without losses.
func (f *fleet) completeDrops(ctx context.Context, c *client.Client, plan *fsm.Plan) error {
	for k := range plan.Items {
		item := &plan.Items[k]
		if item.Kind != fsm.KindGroup || item.Result != fsm.PlanChanged || len(item.Drops) > 0 {
			continue
		}
		next, isDescribed := f.nextTemplate(item.Name)
		if !isDescribed {
			continue
		}

		g, err := c.GetGroup(ctx, item.Name, command.Strong)
		if err != nil {
			return err
		}
		running, err := c.GetTemplateVersion(ctx, g.Template, g.Version, command.Strong)
		if err != nil {
			return err
		}
		item.Drops = deploy.TemplateDrops(running, outlineOf(next))
	}
	return nil
}

// nextTemplate returns the template that a group gets from the files. A group that pins a version gets a stored one.
func (f *fleet) nextTemplate(group string) (Item, bool) {
	at := slices.IndexFunc(f.items, func(i Item) bool { return i.Kind == fsm.KindGroup && i.Names[0] == group })
	if at < 0 || f.items[at].Fields["version"] != nil {
		return Item{}, false
	}

	name := f.items[at].Fields["template"]
	at = slices.IndexFunc(f.items, func(i Item) bool { return i.Kind == fsm.KindTemplate && name == i.Names[0] })
	if at < 0 {
		return Item{}, false
	}
	return f.items[at], true
}

// outlineOf returns a template with the names that [deploy.TemplateDrops] compares, and without their values.
func outlineOf(template Item) *fsm.Template {
	t := &fsm.Template{Environment: map[string]string{}, Secrets: map[string]fsm.SecretUse{}}
	t.RegistrySecret, _ = template.Fields["registrySecret"].(string)
	t.Turns, _ = template.Fields["turns"].(bool)

	for name, value := range spec.ObjectAt(template.Fields, "environment") {
		if value != nil {
			t.Environment[name] = ""
		}
	}
	for name, use := range spec.ObjectAt(template.Fields, "secrets") {
		if use != nil {
			t.Secrets[name] = fsm.SecretUse{}
		}
	}
	return t
}
