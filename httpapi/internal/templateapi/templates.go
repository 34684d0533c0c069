package templateapi

import (
	"cmp"
	jsonv2 "encoding/json/v2"
	"fmt"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/scaling/deploy"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
)

// Kind returns the API of templates.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{
		Name: fsm.KindTemplate, Routes: h.templateRoutes,
		Add: func(b *api.Batch, c *api.Call, d client.Description) error {
			return api.AppendPut(&b.Command.Templates, h.templateResource, c, b, d)
		},
		Events: api.OneEvent(templateEvent),
	}
}

func (h *Handlers) templateRoutes() []*api.Route {
	const tag = "templates"
	return []*api.Route{
		{ID: "list-templates", Method: http.MethodGet, Path: "/v1/templates", Tag: tag, Summary: "List the templates",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Template]{}, Labelled: true, Handle: listTemplates},
		{ID: "get-template", Method: http.MethodGet, Path: "/v1/templates/{template}", Tag: tag, Summary: "Read a template's current version",
			Access: api.Viewer, Read: true, Answer: fsm.Template{}, ETag: api.ETagOfRow, Handle: getTemplate},
		{ID: "put-template", Method: http.MethodPut, Path: "/v1/templates/{template}", Tag: tag, Summary: "Create a template or a new version of it",
			Access: api.Deployer, Write: true, Conditional: true, Body: fsm.Template{}, Answer: fsm.Template{}, ETag: api.ETagOfRow, Handle: h.templateResource.Put},
		{ID: "patch-template", Method: http.MethodPatch, Path: "/v1/templates/{template}", Tag: tag, Summary: "Create a new template version by updating fields (JSON merge patch)",
			Access: api.Deployer, Write: true, Conditional: true, Body: fsm.Template{}, Media: api.MergePatch, Answer: fsm.Template{}, ETag: api.ETagOfRow, Handle: h.templateResource.Patch},
		{ID: "delete-template", Method: http.MethodDelete, Path: "/v1/templates/{template}", Tag: tag, Summary: "Delete a template that no group uses",
			Access: api.Deployer, Write: true, Conditional: true, Status: http.StatusNoContent, Handle: deleteTemplate},
	}
}

func templates(s *fsm.State) *fsm.Table[fsm.Template] { return &s.Templates }

func listTemplates(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	view := func(t *fsm.Template) *client.TemplateView { return viewTemplate(c, t) }
	return api.ListPage(c, p, api.MapRows(s.Templates.From(p.FirstKey()), view), nil, nil)
}

// getTemplate responds with the row's own JSON, unless that has values to hide, or
// escapes such as \u0026 for &, which no response has.
func getTemplate(c *api.Call) error {
	name := c.Param("template")
	find := func(c *api.Call, s *fsm.State) (*fsm.EncodedRow, error) { return s.Templates.LookupEncoded(name) }
	return api.ShowAs(c, find, func(row *fsm.EncodedRow) error {
		hasValues := strings.Contains(row.JSON, `"environment":`) || strings.Contains(row.JSON, `"headers":`)
		hides := hasValues && !c.Reveals(fsm.KindTemplate, name)
		if !hides && !strings.Contains(row.JSON, `\u`) {
			c.Send(http.StatusOK, api.TypeJSON, []byte(row.JSON+"\n"))
			return nil
		}
		var t fsm.Template
		if err := jsonv2.Unmarshal([]byte(row.JSON), &t); err != nil {
			return err
		}
		return c.JSON(http.StatusOK, viewTemplate(c, &t))
	})
}

// viewTemplate hides the values of the environment and of the checks' headers, which
// may be passwords, from those who may not change the template's groups.
func viewTemplate(c *api.Call, t *fsm.Template) *client.TemplateView {
	v := client.ViewTemplate(t)
	if c.Reveals(fsm.KindTemplate, t.Name) {
		return v
	}

	for name := range v.Environment {
		v.Environment[name] = nil
	}
	v.HealthCheck = maskHeaders(t.HealthCheck)
	v.TrafficCheck = maskHeaders(t.TrafficCheck)
	v.CatchUpCheck = maskHeaders(t.CatchUpCheck)
	return v
}

// maskHeaders returns a copy of a check without the values of its headers.
func maskHeaders(c *fsm.HealthCheck) *fsm.HealthCheck {
	if c == nil {
		return nil
	}

	check := *c // the row is shared
	check.Headers = map[string]string{}
	for name := range c.Headers {
		check.Headers[name] = client.Masked
	}
	return &check
}

// HideValues does to the exported fields of a resource what viewTemplate does to a template.
func HideValues(fields map[string]any) {
	hidden := []any{fields["environment"]}
	for _, name := range fsm.CheckFields() {
		check, _ := fields[name].(map[string]any)
		hidden = append(hidden, check["headers"])
	}

	for _, field := range hidden {
		values, _ := field.(map[string]any)
		for name := range values {
			values[name] = nil
		}
	}
}

// newTemplateResource is how templates are written. It is never changed.
func (h *Handlers) newTemplateResource() api.Resource[fsm.Template] {
	return api.Resource[fsm.Template]{
		Noun: "template", Command: fsm.PutTemplate{}.Name(), Table: templates,
		Key: func(c *api.Call) string { return c.Param("template") },
		Read: func(c *api.Call, body api.Decoder) (func(*uint64) fsm.Command, error) {
			var cmd fsm.PutTemplate
			t := &cmd.Template
			name := c.Param("template")
			var sent string
			// What the server sets is ignored, so that a row that was read can be
			// edited and put back.
			err := body(t, func() {
				sent, t.Name = t.Name, name
				t.Driver = cmp.Or(t.Driver, deploy.DefaultDriver(t.Image != ""))
				*t = t.Settings()
			})
			if err := api.SameName("template", "name", name, sent, err); err != nil {
				return nil, err
			}
			if err := checkPrice(c, t); err != nil {
				return nil, err
			}
			if err := h.prepareForDriver(c, t); err != nil {
				return nil, err
			}
			h.judgeLoaders(&cmd)
			return func(revision *uint64) fsm.Command {
				cmd.IfRevision = revision
				return cmd
			}, nil
		},
		Keep: func(row, patch map[string]any) {
			client.DropCheckFields(row, patch)
			dropProgram(row, patch)
		},
	}
}

// checkPrice refuses a price whose sums could overflow. One that a version has already passes.
func checkPrice(c *api.Call, t *fsm.Template) error {
	if t.PricePerHour <= limits.MaxPrice {
		return nil
	}

	return c.ConfirmRefusal(func(s *fsm.State) error {
		if current, exists := s.Templates.Get(t.Name); exists && current.PricePerHour == t.PricePerHour {
			return nil
		}
		for _, earlier := range s.TemplateVersions.Prefix(t.Name + "/") {
			if earlier.PricePerHour == t.PricePerHour {
				return nil
			}
		}
		return api.InvalidField("template", t.Name, "pricePerHour", fmt.Sprintf("must be between 0 and %.0f", limits.MaxPrice))
	})
}

// judgeLoaders notes in a command which of the template's variables that make
// programs load code this node allows in a new version, and which it refuses.
func (h *Handlers) judgeLoaders(cmd *fsm.PutTemplate) {
	for _, name := range fsm.Loaders(cmd.Template.Environment) {
		if permit.AllowsVariable(h.deps.AllowEnv, name) {
			cmd.Template.AllowedEnv = append(cmd.Template.AllowedEnv, name)
		} else {
			cmd.RefusedEnv = append(cmd.RefusedEnv, name)
		}
	}
}

func deleteTemplate(c *api.Call) error {
	revision, err := c.Condition()
	if err != nil {
		return err
	}
	return c.Remove(fsm.DeleteTemplate{Template: c.Param("template"), IfRevision: revision})
}

func templateEvent(c fsm.Change, t *fsm.Template) (client.Event, bool) {
	e := client.Event{Template: t.Name}
	switch {
	case c.Removed():
		e.Type, e.Message = "template.deleted", fmt.Sprintf("template %s was deleted", t.Name)
	case c.Created():
		e.Type, e.Message = "template.created", fmt.Sprintf("template %s was created", t.Name)
	default:
		e.Type, e.Message = "template.updated", fmt.Sprintf("template %s was updated to version %d", t.Name, t.Version)
	}
	return e, true
}
