package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy"
	"github.com/pacelinehq/paceline/internal/deploy/permit"
)

var templateAPI = kindAPI{
	name: fsm.KindTemplate, routes: templateRoutes,
	add: func(b *batch, c *call, d client.Description) error {
		return appendPut(&b.command.Templates, templateResource, c, b, d)
	},
	events: oneEvent(templateEvent),
}

func templateRoutes() []*route {
	const tag = "templates"
	return []*route{
		{id: "list-templates", method: http.MethodGet, path: "/v1/templates", tag: tag, summary: "List the templates",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Template]{}, labelled: true, handle: listTemplates},
		{id: "get-template", method: http.MethodGet, path: "/v1/templates/{template}", tag: tag, summary: "Read a template's current version",
			access: Viewer, read: true, answer: fsm.Template{}, etag: etagOfRow, handle: getTemplate},
		{id: "put-template", method: http.MethodPut, path: "/v1/templates/{template}", tag: tag, summary: "Create a template or a new version of it",
			access: Deployer, write: true, conditional: true, body: fsm.Template{}, answer: fsm.Template{}, etag: etagOfRow, handle: templateResource.put},
		{id: "patch-template", method: http.MethodPatch, path: "/v1/templates/{template}", tag: tag, summary: "Create a new template version by updating fields (JSON merge patch)",
			access: Deployer, write: true, conditional: true, body: fsm.Template{}, media: mergePatch, answer: fsm.Template{}, etag: etagOfRow, handle: templateResource.patch},
		{id: "delete-template", method: http.MethodDelete, path: "/v1/templates/{template}", tag: tag, summary: "Delete a template that no group uses",
			access: Deployer, write: true, conditional: true, status: http.StatusNoContent, handle: deleteTemplate},
	}
}

func templates(s *fsm.State) *fsm.Table[fsm.Template] { return &s.Templates }

func listTemplates(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	return list(c, p, each(s.Templates.From(p.from()), c.viewTemplate), nil, nil)
}

// getTemplate answers with the row's own JSON, unless that has values to hide, or
// escapes such as \u0026 for &, which no answer has.
func getTemplate(c *call) error {
	name := c.param("template")
	find := func(s *fsm.State) (*fsm.EncodedRow, error) { return s.Templates.LookupEncoded(name) }
	return showAs(c, find, func(row *fsm.EncodedRow) error {
		hasValues := strings.Contains(row.JSON, `"environment":`) || strings.Contains(row.JSON, `"headers":`)
		hides := hasValues && !c.reveals(fsm.KindTemplate, name)
		if !hides && !strings.Contains(row.JSON, `\u`) {
			c.send(http.StatusOK, typeJSON, []byte(row.JSON+"\n"))
			return nil
		}
		var t fsm.Template
		if err := jsonv2.Unmarshal([]byte(row.JSON), &t); err != nil {
			return err
		}
		return c.json(http.StatusOK, c.viewTemplate(&t))
	})
}

// viewTemplate hides the values of the environment and of the checks' headers, which
// may be passwords, from those who may not change the template's groups.
func (c *call) viewTemplate(t *fsm.Template) *client.TemplateView {
	v := client.ViewTemplate(t)
	if c.reveals(fsm.KindTemplate, t.Name) {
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

// hideValues does to the exported fields of a resource what viewTemplate does to a template.
func hideValues(fields map[string]any) {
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

// templateResource is how templates are written. It is never changed.
var templateResource = resource[fsm.Template]{
	noun: "template", command: fsm.PutTemplate{}.Name(), table: templates,
	key: func(c *call) string { return c.param("template") },
	read: func(c *call, body decoder) (func(*uint64) fsm.Command, error) {
		var cmd fsm.PutTemplate
		t := &cmd.Template
		name := c.param("template")
		var sent string
		// What the server sets is ignored, so that a row that was read can be
		// edited and put back.
		err := body(t, func() {
			sent, t.Name = t.Name, name
			t.Driver = cmp.Or(t.Driver, deploy.DefaultDriver(t.Image != ""))
			t.Version, t.Revision, t.CreatedAt, t.AllowedEnv = 0, 0, time.Time{}, nil
		})
		if err := sameName("template", "name", name, sent, err); err != nil {
			return nil, err
		}
		if err := c.checkPrice(t); err != nil {
			return nil, err
		}
		if err := c.checkArtifacts(t); err != nil {
			return nil, err
		}
		if err := c.prepareForDriver(t); err != nil {
			return nil, err
		}
		return func(revision *uint64) fsm.Command {
			cmd.IfRevision = revision
			return cmd
		}, c.judgeLoaders(&cmd)
	},
	keep: func(row, patch map[string]any) {
		client.DropCheckFields(row, patch)
		dropProgram(row, patch)
	},
	inherit:           inheritTemplate,
	dependsOnRowAlone: templateDependsOnRowAlone,
}

// checkPrice refuses a price whose sums could overflow. One that a version has already passes.
func (c *call) checkPrice(t *fsm.Template) error {
	if t.PricePerHour <= maxPrice {
		return nil
	}

	return c.confirmRefusal(func(s *fsm.State) error {
		if current, exists := s.Templates.Get(t.Name); exists && current.PricePerHour == t.PricePerHour {
			return nil
		}
		for _, earlier := range s.TemplateVersions.Prefix(t.Name + "/") {
			if earlier.PricePerHour == t.PricePerHour {
				return nil
			}
		}
		return invalidField("template", t.Name, "pricePerHour", fmt.Sprintf("must be between 0 and %.0f", maxPrice))
	})
}

// judgeLoaders notes in a command which of the template's variables that make
// programs load code this node allows in a new version, and which it refuses.
func (c *call) judgeLoaders(cmd *fsm.PutTemplate) error {
	loaders := fsm.Loaders(cmd.Template.Environment)
	if len(loaders) == 0 {
		return nil
	}
	s, err := c.fresh(c.s.cfg.Cluster.StrongState) // a node that is behind may know an old level
	if err != nil || s.Level() < fsm.LevelTruth {
		return err
	}
	for _, name := range loaders {
		if permit.AllowsVariable(c.s.cfg.AllowEnv, name) {
			cmd.Template.AllowedEnv = append(cmd.Template.AllowedEnv, name)
		} else {
			cmd.RefusedEnv = append(cmd.RefusedEnv, name)
		}
	}
	return nil
}

func deleteTemplate(c *call) error {
	revision, err := c.condition(nil)
	if err != nil {
		return err
	}
	return c.remove(fsm.DeleteTemplate{Template: c.param("template"), IfRevision: revision})
}

// sameName adds to err, the outcome of decoding a body, that the body names
// another thing than the path.
func sameName(noun, field, inPath, inBody string, err error) error {
	if inBody == "" || inBody == inPath {
		return err
	}
	bad := invalidField(noun, inPath, field, "is \""+inBody+"\", but the path says \""+inPath+"\"")
	f := &faults{list: bad.Fields}
	f.merge(err)
	bad.Fields = f.list
	bad.Hint = f.hint
	return bad
}
